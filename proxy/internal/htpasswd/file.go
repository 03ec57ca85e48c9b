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
	mostBytes    = 16 << 20    // of a file, as in package config
	mostPassword = 256         // bytes; htpasswd takes no more, and some hashes cost by the square of it
	readEvery    = time.Second // at most, and only while it is asked
)

// Why somebody is not let in.
var (
	ErrWrong = errors.New("unknown user or wrong password")
	ErrBusy  = errors.New("too many passwords are waiting to be checked")
)

// File is a file of users, which is read again when it has changed. While it cannot be read, nobody is let in. Any number of
// goroutines may use it.
type File struct {
	path  string
	turns *Turns
	salt  string

	reading sync.Mutex
	state   atomic.Pointer[state]
}

type state struct {
	*users
	data []byte
	err  error
	read time.Time
}

// Open reads a file. Hashes are computed in those turns.
func Open(path string, turns *Turns, now time.Time) *File {
	f := &File{path: path, turns: turns, salt: rand.Text()}
	f.Read(now)
	return f
}

// Read reads the file again at once.
func (f *File) Read(now time.Time) {
	f.reading.Lock()
	defer f.reading.Unlock()
	f.read(now)
}

func (f *File) read(now time.Time) {
	data, err := readFile(f.path)
	next := &state{users: &users{}, data: data, err: err, read: now}
	switch old := f.state.Load(); {
	case err != nil:
	case old != nil && len(data) > 0 && bytes.Equal(data, old.data):
		next.users, next.err = old.users, old.err // with what is remembered
	default:
		var mistakes []error
		if next.users, mistakes = parse(data); mistakes != nil {
			next.err = mistakes[0]
		}
	}
	f.state.Store(next)
}

func readFile(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > mostBytes) {
		return nil, fmt.Errorf("want a regular file of at most %d MiB", mostBytes>>20)
	}
	return os.ReadFile(path)
}

// present returns what the file holds. One caller reads it if it is time; the others do not wait for the disk.
func (f *File) present(now time.Time) *state {
	if now.Sub(f.state.Load().read) >= readEvery && f.reading.TryLock() {
		defer f.reading.Unlock()
		f.read(now)
	}
	return f.state.Load()
}

// Err returns why the file, or a line of it, cannot be used.
func (f *File) Err(now time.Time) error { return f.present(now).err }

// Check returns nil if that is the user's password, else [ErrWrong] or [ErrBusy]. client tells apart those who ask.
func (f *File) Check(name, password string, client uint64, now time.Time) error {
	s := f.present(now)
	if s.first == nil || len(password) > mostPassword {
		return ErrWrong
	}
	u, sum := s.byName[name], sha256.Sum256([]byte(f.salt+password))
	// Who has all the hashes under way that it may have could else try passwords against the remembered one, as fast as it is refused.
	if f.turns.full(client) {
		return ErrBusy
	}
	err := ErrBusy
	settled := func() bool {
		if u.remembers(&sum) {
			err = nil
		}
		return err == nil
	}
	if settled() {
		return nil
	}
	f.turns.do(client, settled, func() {
		switch err = ErrWrong; {
		case u == nil:
			s.first.hash.MatchesPassword(password)
		case u.hash.MatchesPassword(password):
			u.right.Store(new(sum))
			err = nil
		}
	})
	return err
}

func (u *user) remembers(sum *[sha256.Size]byte) bool {
	if u == nil {
		return false
	}
	right := u.right.Load()
	return right != nil && subtle.ConstantTimeCompare(right[:], sum[:]) == 1
}
