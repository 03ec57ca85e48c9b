//go:build linux

package lab

import (
	"path/filepath"
	"testing"
)

func TestLockIsExclusive(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	first, err := lockFile(path, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	waits, got := make(chan bool), make(chan error)
	go func() {
		second, err := lockFile(path, func(string, ...any) { close(waits) })
		if err == nil {
			second.Close()
		}
		got <- err
	}()
	select {
	case <-waits:
	case err := <-got:
		t.Fatalf("the second lock did not wait: %v", err)
	}
	first.Close()
	if err := <-got; err != nil {
		t.Error(err)
	}
}

func TestLockBelongsToTheTestWithItsSubtests(t *testing.T) {
	Lock(t)
	t.Run("subtest locks again", func(t *testing.T) { Lock(t) })
	h := machineLocks.held["TestLockBelongsToTheTestWithItsSubtests"]
	if h.refCount != 1 {
		t.Fatalf("held %d times after the subtest, want 1", h.refCount)
	}
	Lock(t)
	if h.refCount != 2 {
		t.Errorf("held %d times, want 2", h.refCount)
	}
}
