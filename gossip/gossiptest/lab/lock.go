//go:build linux

package lab

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// machineLocks records this process's holds on the machine-wide lock, by top-level test. It is
// global because the lock is.
var machineLocks = struct {
	sync.Mutex
	held map[string]*testLock
}{held: map[string]*testLock{}}

// testLock is the machine-wide lock as held by one test and its subtests.
type testLock struct {
	sync.Mutex
	file     *os.File
	refCount int
}

// Lock acquires a machine-wide lock until the test ends. All processes with the same [os.TempDir]
// share it. Integration tests use it to avoid slowing each other down; [New] calls it. It is
// reentrant within a test and its subtests.
func Lock(t testing.TB) {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	machineLocks.Lock()
	h := machineLocks.held[test]
	if h == nil {
		h = &testLock{}
		machineLocks.held[test] = h
	}
	machineLocks.Unlock()

	h.Lock()
	defer h.Unlock()
	if h.refCount == 0 {
		f, err := lockFile(filepath.Join(os.TempDir(), "backhand-test.lock"), t.Logf)
		if err != nil {
			t.Fatalf("acquire the integration test lock: %v", err)
		}
		h.file = f
	}
	h.refCount++
	t.Cleanup(h.release)
}

func (h *testLock) release() {
	h.Lock()
	defer h.Unlock()
	h.refCount--
	if h.refCount == 0 {
		h.file.Close() // releases the flock
	}
}

// lockFile locks a file, creating it if needed. It is never removed, which could allow two holders.
func lockFile(path string, logf func(string, ...any)) (*os.File, error) {
	f, err := openLock(path)
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		logf("another integration test is running: waiting for %s", path)
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
	}
	for errors.Is(err, unix.EINTR) {
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
	}
	if err != nil {
		f.Close()
		return nil, &fs.PathError{Op: "flock", Path: path, Err: err}
	}
	return f, nil
}

// openLock opens the file read-only, which suffices for flock. Many kernels reject O_CREAT on
// another user's file in a sticky directory, even for root (fs.protected_regular).
func openLock(path string) (*os.File, error) {
	for {
		f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW, 0)
		if !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
		f, err = os.OpenFile(path, os.O_RDONLY|os.O_CREATE|os.O_EXCL, 0o444)
		if !errors.Is(err, fs.ErrExist) {
			return f, err
		}
	}
}
