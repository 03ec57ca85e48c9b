package lab

import (
	"context"
	"fmt"
	"testing"
	"time"
)

const pollInterval = 20 * time.Millisecond

// Until calls cond every 20 ms until it returns nil. If ctx ends first, it returns the last error.
func Until(ctx context.Context, cond func() error) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := cond()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w (%w)", err, context.Cause(ctx))
		case <-tick.C:
		}
	}
}

// Eventually is like [Until] but takes a timeout, which should be generous, and fails the test.
func Eventually(t testing.TB, within time.Duration, cond func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	if err := Until(ctx, cond); err != nil {
		t.Fatalf("condition not met within %v: %v", within, err)
	}
}
