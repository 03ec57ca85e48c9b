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

// Estate is values and open files by name. A nil one has none. What goes wrong with any of them is kept for Err.
type Estate struct {
	values map[string]json.RawMessage
	files  map[string]*os.File
	err    error
}

// NewEstate returns an empty one.
func NewEstate() *Estate {
	return &Estate{values: map[string]json.RawMessage{}, files: map[string]*os.File{}}
}

// Put adds a value, as JSON, and returns e.
func (e *Estate) Put(name string, v any) *Estate {
	text, err := json.Marshal(v)
	e.PutText(name, text, err)
	return e
}

// PutText adds a value that is JSON already, or why there is none.
func (e *Estate) PutText(name string, text []byte, err error) {
	e.values[name] = text
	e.Note(name, err)
}

// Get reads a value, and reports whether there is one.
func (e *Estate) Get(name string, v any) bool {
	return e.GetText(name, func(text []byte) error { return json.Unmarshal(text, v) })
}

// GetText calls take with a value, if there is one, and reports whether there is.
func (e *Estate) GetText(name string, take func([]byte) error) bool {
	if e == nil || e.values[name] == nil {
		return false
	}
	e.Note(name, take(e.values[name]))
	return true
}

// PutFile adds a copy of a file or socket.
func (e *Estate) PutFile(name string, c syscall.Conn) {
	// Not by the File method of package net: the socket would become a blocking one, for all who have it.
	raw, err := c.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			again, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
			if e.Note(name, err); err == nil {
				e.files[name] = os.NewFile(uintptr(again), name)
			}
		})
	}
	e.Note(name, err)
}

// File takes a file out; nil if there is none.
func (e *Estate) File(name string) *os.File {
	if e == nil {
		return nil
	}
	defer delete(e.files, name)
	return e.files[name]
}

// Listener takes a listening socket out; nil if there is none.
func (e *Estate) Listener(name string) net.Listener {
	f := e.File(name)
	if f == nil {
		return nil
	}
	defer f.Close()
	ln, err := net.FileListener(f)
	e.Note(name, err)
	return ln
}

// Note keeps an error, if there is one.
func (e *Estate) Note(name string, err error) {
	if err != nil {
		e.err = errors.Join(e.err, fmt.Errorf("%s: %w", name, err))
	}
}

// Err returns all that went wrong.
func (e *Estate) Err() error {
	if e == nil {
		return nil
	}
	return e.err
}

// Close forgets the values, and closes the files that nobody has taken out.
func (e *Estate) Close() {
	if e == nil {
		return
	}
	for _, f := range e.files {
		_ = f.Close()
	}
	clear(e.files)
	clear(e.values)
}
