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
	maxFileSize    = 16 << 20    // the same limit as in package config
	maxPasswordLen = 256         // the limit of htpasswd; some hashes cost quadratic time
	reloadInterval = time.Second // minimum; the file is reloaded only on use
)

var (
	ErrBadCredentials = errors.New("unknown user or wrong password")
	ErrBusy           = errors.New("too many passwords are waiting to be checked")
	ErrUnusable       = errors.New("the password file is unusable")
)

// File is an htpasswd file that is reloaded when it changes. While it is unreadable, all logins
// fail. It is safe for concurrent use.
type File struct {
	path    string
	limiter *HashLimiter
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

// Open loads the file at path. limiter bounds its hash computations.
func Open(path string, limiter *HashLimiter, now time.Time) *File {
	f := &File{path: path, limiter: limiter, salt: rand.Text()}
	f.Reload(now)
	return f
}

// Reload reloads the file immediately.
func (f *File) Reload(now time.Time) {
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
		next.userTable, next.err = old.userTable, old.err // unchanged, so keep the cached passwords
	default:
		var errs []error
		next.userTable, errs = parse(data)
		if errs != nil {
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

// currentSnapshot reloads the file if due. Concurrent callers get the old contents meanwhile.
func (f *File) currentSnapshot(now time.Time) *snapshot {
	if now.Sub(f.state.Load().loadedAt) >= reloadInterval && f.reloadMu.TryLock() {
		defer f.reloadMu.Unlock()
		f.reloadLocked(now)
	}
	return f.state.Load()
}

// Err returns the error that makes the file or one of its lines unusable, or nil.
func (f *File) Err(now time.Time) error { return f.currentSnapshot(now).err }

// Check returns nil, [ErrBadCredentials], [ErrBusy], or an error that wraps [ErrUnusable] if the
// file is unreadable or has no valid line. client selects a queue.
func (f *File) Check(name, password string, client uint64, now time.Time) error {
	s := f.currentSnapshot(now)
	if s.decoy == nil {
		return fmt.Errorf("%w: %w", ErrUnusable, s.err)
	}
	if len(password) > maxPasswordLen {
		return ErrBadCredentials
	}
	u, sum := s.byName[name], sha256.Sum256([]byte(f.salt+password))
	// Otherwise a client with a full queue could test guesses against the cache at full speed.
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
		err = ErrBadCredentials
		switch {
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
