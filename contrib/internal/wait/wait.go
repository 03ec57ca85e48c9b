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
