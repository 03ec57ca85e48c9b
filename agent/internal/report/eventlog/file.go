package eventlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/google/renameio/v2"
)

// FileName is the name of the event file in state_dir.
const FileName = "events.jsonl"

// maxFileBytes is the size at which the file is rewritten without its outdated lines.
const maxFileBytes = 2 * maxStoredBytes

// ReadFile reads the event file at path. With an error it returns the readable part.
func ReadFile(path string) (Contents, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a named pipe must not block
	if err != nil {
		return Contents{}, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return Contents{}, errors.New("it is not a regular file")
	}
	return Read(f)
}

// Read is like [Parse], but reads a bounded amount of text from r.
func Read(r io.Reader) (Contents, error) {
	const limit = 2 * maxFileBytes
	text, readErr := io.ReadAll(io.LimitReader(r, limit))
	if len(text) == limit {
		readErr = fmt.Errorf("it is larger than %d MiB", limit>>20)
	}
	c, err := Parse(text)
	if err == nil {
		err = readErr
	}
	return c, err
}

// file writes the event file. Unlike package statedir, it leaves the disk space that is reserved
// for the agent's state alone.
type file struct {
	path    string
	written fs.FileInfo // after the last successful write; nil before the first
}

// canAppend reports whether the file is as this process left it and has space for n more bytes.
func (f *file) canAppend(n int) bool {
	if f.written == nil || f.written.Size()+int64(n) > maxFileBytes {
		return false
	}
	info, err := os.Stat(f.path)
	return err == nil && os.SameFile(info, f.written) && info.Size() == f.written.Size()
}

func (f *file) appendLines(text []byte) error {
	w, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		f.written = nil // replacing the file may still work
		return err
	}
	defer w.Close()
	if _, err := w.Write(text); err != nil {
		_ = w.Truncate(f.written.Size()) // if this fails, canAppend notices
		return err
	}
	if err := w.Sync(); err != nil {
		return err
	}
	f.written, err = w.Stat()
	return err
}

// replace writes a new file and, unless beforeRename fails, puts it in place atomically.
func (f *file) replace(text []byte, beforeRename func() error) error {
	w, err := renameio.NewPendingFile(f.path,
		renameio.WithTempDir(filepath.Dir(f.path)), renameio.WithPermissions(0o640))
	if err != nil {
		return err
	}
	defer func() { _ = w.Cleanup() }()
	if _, err := w.Write(text); err != nil {
		return err
	}
	if err := w.Sync(); err != nil {
		return err
	}
	info, err := w.Stat()
	if err != nil {
		return err
	}
	if err := beforeRename(); err != nil {
		return err
	}
	if err := w.CloseAtomicallyReplace(); err != nil {
		return err
	}
	f.written = info
	return nil
}
