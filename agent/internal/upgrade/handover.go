package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Handover is values and open files by name. A nil one has none. What goes wrong with any of them is kept for Err.
type Handover struct {
	values map[string]json.RawMessage
	files  map[string]*os.File
	err    error
}

// NewHandover returns an empty one.
func NewHandover() *Handover {
	return &Handover{values: map[string]json.RawMessage{}, files: map[string]*os.File{}}
}

// Put adds a value, as JSON, and returns e.
func (h *Handover) Put(name string, v any) *Handover {
	text, err := json.Marshal(v)
	h.PutRaw(name, text, err)
	return h
}

// PutRaw adds a value that is JSON already, or why there is none.
func (h *Handover) PutRaw(name string, text []byte, err error) {
	h.values[name] = text
	h.RecordError(name, err)
}

// Get reads a value, and reports whether there is one.
func (h *Handover) Get(name string, v any) bool {
	return h.GetRaw(name, func(text []byte) error { return json.Unmarshal(text, v) })
}

// GetRaw calls take with a value, if there is one, and reports whether there is.
func (h *Handover) GetRaw(name string, decode func([]byte) error) bool {
	if h == nil || h.values[name] == nil {
		return false
	}
	h.RecordError(name, decode(h.values[name]))
	return true
}

// PutFile adds a copy of a file or socket.
func (h *Handover) PutFile(name string, c syscall.Conn) {
	// Not by the File method of package net: the socket would become a blocking one, for all who have it.
	raw, err := c.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			dup, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
			if h.RecordError(name, err); err == nil {
				h.files[name] = os.NewFile(uintptr(dup), name)
			}
		})
	}
	h.RecordError(name, err)
}

// TakeFile takes a file out; nil if there is none.
func (h *Handover) TakeFile(name string) *os.File {
	if h == nil {
		return nil
	}
	defer delete(h.files, name)
	return h.files[name]
}

// TakeListener takes a listening socket out; nil if there is none.
func (h *Handover) TakeListener(name string) net.Listener {
	f := h.TakeFile(name)
	if f == nil {
		return nil
	}
	defer f.Close()
	ln, err := net.FileListener(f)
	h.RecordError(name, err)
	return ln
}

// RecordError keeps an error, if there is one.
func (h *Handover) RecordError(name string, err error) {
	if err != nil {
		h.err = errors.Join(h.err, fmt.Errorf("%s: %w", name, err))
	}
}

// Err returns all that went wrong.
func (h *Handover) Err() error {
	if h == nil {
		return nil
	}
	return h.err
}

// Close forgets the values, and closes the files that nobody has taken out.
func (h *Handover) Close() {
	if h == nil {
		return
	}
	for _, f := range h.files {
		_ = f.Close()
	}
	clear(h.files)
	clear(h.values)
}
