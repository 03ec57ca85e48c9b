// Package spool stores message bodies in unlinked temporary files, within a shared disk budget.
package spool

import (
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Config says where files are created and how large they may grow.
type Config struct {
	Dir      string // "" means the system's temporary directory
	MaxBody  int64  // bytes per file
	MaxTotal int64  // bytes of all files of a Store
	Client   uint64 // the files of one client share a limit
}

// Store accounts for the disk space of its files. The zero value is ready to use.
type Store struct {
	mu        sync.Mutex
	used      int64
	unwritten int64            // the part of used that the disk may still report as free
	byClient  map[uint64]int64 // the parts of used, without zeros

	failure atomic.Pointer[Failure]
}

// Failure records a write that failed for a reason other than the per-body limit.
type Failure struct {
	Err  error
	Time time.Time
}

// Used returns the total size of the open files.
func (s *Store) Used() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

// LastFailure returns the most recent failure, or nil.
func (s *Store) LastFailure() *Failure { return s.failure.Load() }

// File is a temporary file that is created by the first write. It is not safe for concurrent use.
// A nil File is empty.
type File struct {
	store *Store
	cfg   Config
	file  *os.File
	size  int64
}

// NewFile returns an empty file, which the caller must close.
func (s *Store) NewFile(cfg Config) *File { return &File{store: s, cfg: cfg} }

// Size returns the number of bytes in the file.
func (f *File) Size() int64 {
	if f == nil {
		return 0
	}
	return f.size
}

// Append adds all of p to the file or, if it fails, nothing.
func (f *File) Append(p []byte) error {
	n := int64(len(p))
	if f.size+n > f.cfg.MaxBody {
		return ErrBodyLimit
	}
	err := f.grow(p)
	if err != nil {
		f.store.failure.Store(&Failure{err, time.Now()})
	}
	return err
}

func (f *File) grow(p []byte) (err error) {
	if f.file == nil {
		f.file, err = os.CreateTemp(f.cfg.Dir, ".buffer-")
		if err != nil {
			return err
		}
		if err := os.Remove(f.file.Name()); err != nil {
			return err
		}
	}
	n := int64(len(p))
	if err := f.store.reserve(f, n); err != nil {
		return err
	}
	_, err = f.file.WriteAt(p, f.size)
	f.store.endWrite(n)
	if err != nil {
		f.store.release(f, n)
		return err
	}
	f.size += n
	return nil
}

// ReadAt implements io.ReaderAt for offsets below Size.
func (f *File) ReadAt(p []byte, offset int64) (int, error) { return f.file.ReadAt(p, offset) }

// Close deletes the file and returns its space to the store. The File is then empty.
func (f *File) Close() {
	if f != nil && f.file != nil {
		_ = f.file.Close()
		f.store.release(f, f.size)
		f.file, f.size = nil, 0
	}
}
