package htpasswd

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxFileSize    = 16 << 20    // of a file, as in package config
	maxPasswordLen = 256         // bytes; htpasswd takes no more, and some hashes cost by the square of it
	reloadInterval = time.Second // at most, and only while it is asked
)

// Why somebody is not let in.
var (
	ErrWrong = errors.New("unknown user or wrong password")
	ErrBusy  = errors.New("too many passwords are waiting to be checked")
)

// File is a file of users, which is read again when it has changed. While it cannot be read, nobody is let in. Any number of
// goroutines may use it.
type File struct {
	path    string
	limiter *Turns
	salt    string

	reloadMu sync.Mutex
	state    atomic.Pointer[snapshot]
}

type snapshot struct {
	*userTable
	data     []byte
	err      error
	loadedAt time.Time
}

// Open reads a file. Hashes are computed in those turns.
func Open(path string, limiter *Turns, now time.Time) *File {
	f := &File{path: path, limiter: limiter, salt: rand.Text()}
	f.Read(now)
	return f
}

// Read reads the file again at once.
func (f *File) Read(now time.Time) {
	f.reloadMu.Lock()
	defer f.reloadMu.Unlock()
	f.reloadLocked(now)
}

func (f *File) reloadLocked(now time.Time) {
	data, err := readFile(f.path)
	next := &snapshot{userTable: &userTable{}, data: data, err: err, loadedAt: now}
	switch old := f.state.Load(); {
	case err != nil:
	case old != nil && len(data) > 0 && bytes.Equal(data, old.data):
		next.userTable, next.err = old.userTable, old.err // with what is remembered
	default:
		var errs []error
		if next.userTable, errs = parse(data); errs != nil {
			next.err = errs[0]
		}
	}
	f.state.Store(next)
}

func readFile(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > maxFileSize) {
		return nil, fmt.Errorf("want a regular file of at most %d MiB", maxFileSize>>20)
	}
	return os.ReadFile(path)
}

// currentSnapshot returns what the file holds. One caller reads it if it is time; the others do not wait for the disk.
func (f *File) currentSnapshot(now time.Time) *snapshot {
	if now.Sub(f.state.Load().loadedAt) >= reloadInterval && f.reloadMu.TryLock() {
		defer f.reloadMu.Unlock()
		f.reloadLocked(now)
	}
	return f.state.Load()
}

// Err returns why the file, or a line of it, cannot be used.
func (f *File) Err(now time.Time) error { return f.currentSnapshot(now).err }

// Check returns nil if that is the user's password, else [ErrWrong] or [ErrBusy]. client tells apart those who ask.
func (f *File) Check(name, password string, client uint64, now time.Time) error {
	s := f.currentSnapshot(now)
	if s.decoy == nil || len(password) > maxPasswordLen {
		return ErrWrong
	}
	u, sum := s.byName[name], sha256.Sum256([]byte(f.salt+password))
	// Who has all the hashes under way that it may have could else try passwords against the remembered one, as fast as it is refused.
	if f.limiter.isQueueFull(client) {
		return ErrBusy
	}
	err := ErrBusy
	cached := func() bool {
		if u.matchesCached(&sum) {
			err = nil
		}
		return err == nil
	}
	if cached() {
		return nil
	}
	f.limiter.do(client, cached, func() {
		switch err = ErrWrong; {
		case u == nil:
			s.decoy.hash.MatchesPassword(password)
		case u.hash.MatchesPassword(password):
			u.cachedSum.Store(new(sum))
			err = nil
		}
	})
	return err
}

func (u *user) matchesCached(sum *[sha256.Size]byte) bool {
	if u == nil {
		return false
	}
	cached := u.cachedSum.Load()
	return cached != nil && subtle.ConstantTimeCompare(cached[:], sum[:]) == 1
}
