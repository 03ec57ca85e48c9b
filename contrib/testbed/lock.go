package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"backhand/contrib/internal/wait"
)

// acquireMachineLock waits until no other measurement or integration test is running; backhand's
// package lab takes the same lock. Closing the result, or exiting, releases it.
func acquireMachineLock(ctx context.Context, progress io.Writer) (io.Closer, error) {
	path := filepath.Join(os.TempDir(), "backhand-test.lock")
	// Try without O_CREAT first: many kernels reject it for another user's file in a sticky
	// directory. Read access is enough for flock.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
	if errors.Is(err, os.ErrNotExist) {
		f, err = os.OpenFile(path, os.O_RDONLY|os.O_CREATE|syscall.O_NOFOLLOW, 0o444)
	}
	if err != nil {
		return nil, fmt.Errorf("acquire the measurement lock: %w", err)
	}
	for waits := false; ; waits = true {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return f, nil
		}
		if errors.Is(err, syscall.EWOULDBLOCK) && !waits {
			fmt.Fprintln(progress, "another measurement or integration test is running: waiting for", path)
		}
		if wait.Sleep(ctx, lockRetryInterval) != nil {
			err = ctx.Err()
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR) {
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
	}
}

const lockRetryInterval = 200 * time.Millisecond
