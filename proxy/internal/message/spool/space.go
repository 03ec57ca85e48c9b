package spool

import (
	"errors"
	"math"
	"os"
	"syscall"
)

// Errors for a write that would exceed a limit.
var (
	ErrBodyLimit  = errors.New("the body is larger than proxy.buffer_max")
	ErrTotalLimit = errors.New("a client has used its share of proxy.buffer_total")
	ErrDiskLimit  = errors.New("a client has used its share of the free disk space")
)

// freeSpace returns the bytes that users other than root can still write to the file's disk. Tests
// replace it.
var freeSpace = func(file *os.File) int64 {
	var disk syscall.Statfs_t
	if syscall.Fstatfs(int(file.Fd()), &disk) != nil || disk.Blocks == 0 { // it has no fixed size
		return math.MaxInt64 / 2
	}
	return int64(disk.Bavail) * int64(disk.Bsize)
}

// reserve accounts for n more bytes of f, if they fit. The caller writes them and calls endWrite.
//
// All files together take at most half of the space that would be free without them. That also
// lets an application on the same disk store what it receives. The disk is measured for each write,
// so the two processes of an upgrade, which do not know each other's files, still leave a quarter.
//
// A client takes at most three quarters of the space that the other clients leave.
func (s *Store) reserve(f *File, n int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	space, err := f.cfg.MaxTotal, ErrTotalLimit
	if half := (freeSpace(f.file) - s.unwritten + s.used) / 2; half < space {
		space, err = half, ErrDiskLimit
	}
	own := s.byClient[f.cfg.Client]
	share := space - (s.used - own)
	// Settings that give one body more than a share apply to a client's only file.
	if own > f.size || f.cfg.MaxBody <= f.cfg.MaxTotal-f.cfg.MaxTotal/4 {
		share -= share / 4
	}
	if own+n > share {
		return err
	}
	if s.byClient == nil {
		s.byClient = map[uint64]int64{}
	}
	s.byClient[f.cfg.Client] += n
	s.used += n
	s.unwritten += n
	return nil
}

func (s *Store) endWrite(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unwritten -= n
}

// release returns n reserved bytes of f.
func (s *Store) release(f *File, n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used -= n
	if own := s.byClient[f.cfg.Client] - n; own > 0 {
		s.byClient[f.cfg.Client] = own
	} else {
		delete(s.byClient, f.cfg.Client)
	}
}
