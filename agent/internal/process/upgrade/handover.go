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

// Handover is a set of named values and open files for another process. A nil Handover is empty.
// Errors are accumulated and returned by Err.
type Handover struct {
	values map[string]json.RawMessage
	files  map[string]*os.File
	err    error
}

// NewHandover returns an empty Handover.
func NewHandover() *Handover {
	return &Handover{values: map[string]json.RawMessage{}, files: map[string]*os.File{}}
}

// Put adds v encoded as JSON and returns e.
func (h *Handover) Put(name string, v any) *Handover {
	text, err := json.Marshal(v)
	h.PutRaw(name, text, err)
	return h
}

// PutRaw adds a value that is already JSON, and records err if it is not nil.
func (h *Handover) PutRaw(name string, text []byte, err error) {
	h.values[name] = text
	h.RecordError(name, err)
}

// Get decodes the named value into v and reports whether it exists.
func (h *Handover) Get(name string, v any) bool {
	return h.GetRaw(name, func(text []byte) error { return json.Unmarshal(text, v) })
}

// GetRaw passes the named value to decode, if it exists, and reports whether it does.
func (h *Handover) GetRaw(name string, decode func([]byte) error) bool {
	if h == nil || h.values[name] == nil {
		return false
	}
	h.RecordError(name, decode(h.values[name]))
	return true
}

// PutFile adds a duplicate of a file or socket descriptor.
func (h *Handover) PutFile(name string, c syscall.Conn) {
	// The File methods of package net would put the shared socket into blocking mode.
	raw, err := c.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			dup, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
			h.RecordError(name, err)
			if err == nil {
				h.files[name] = os.NewFile(uintptr(dup), name)
			}
		})
	}
	h.RecordError(name, err)
}

// TakeFile removes and returns the named file, or nil.
func (h *Handover) TakeFile(name string) *os.File {
	if h == nil {
		return nil
	}
	defer delete(h.files, name)
	return h.files[name]
}

// TakeListener removes and returns the named listener, or nil.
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

// TakeUDPConn removes and returns the named UDP socket, or nil.
func (h *Handover) TakeUDPConn(name string) *net.UDPConn {
	f := h.TakeFile(name)
	if f == nil {
		return nil
	}
	defer f.Close()
	conn, err := net.FilePacketConn(f)
	h.RecordError(name, err)
	udp, _ := conn.(*net.UDPConn)
	return udp
}

// RecordError records err for Err, unless it is nil.
func (h *Handover) RecordError(name string, err error) {
	if err != nil {
		h.err = errors.Join(h.err, fmt.Errorf("%s: %w", name, err))
	}
}

// Err returns all recorded errors.
func (h *Handover) Err() error {
	if h == nil {
		return nil
	}
	return h.err
}

// Close discards the values and closes the files that were not taken.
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
