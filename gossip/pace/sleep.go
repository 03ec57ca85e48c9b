package pace

import (
	"context"
	"time"
)

// Sleep waits for d or until ctx is done. It reports whether ctx is still active.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Tick sleeps for [UntilTick]. It reports whether ctx is still active.
func Tick(ctx context.Context, period time.Duration) bool {
	return Sleep(ctx, UntilTick(period))
}

// UntilTick returns the time until the next multiple of period on the wall clock. Periodic work
// that waits for it shares one wakeup with the rest, which is most of the cost of an idle agent.
func UntilTick(period time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(period).Add(period).Sub(now)
}
