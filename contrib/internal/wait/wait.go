// Package wait pauses a benchmark without delaying its cancellation. It uses the runtime's timers,
// which are too coarse for pacing requests.
package wait

import (
	"context"
	"time"
)

// Sleep waits for d, or returns ctx's error if it is done first.
func Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Until calls check at the given interval until it succeeds. If ctx is done first, Until returns
// the error of the last complete check, because an interrupted check reports only the interruption.
func Until(ctx context.Context, interval time.Duration, check func() error) error {
	err := check()
	for err != nil && Sleep(ctx, interval) == nil {
		if next := check(); next == nil || ctx.Err() == nil {
			err = next
		}
	}
	return err
}
