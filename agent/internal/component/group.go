package component

import (
	"context"
	"sync"
	"time"
)

// Group tracks the goroutines of one component.
type Group struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

func newGroup() *Group {
	g := &Group{}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g
}

// Context returns a context that is canceled when the component stops.
func (g *Group) Context() context.Context { return g.ctx }

// Go runs f in a goroutine. Stopping the component cancels f's context and waits for f. Calling
// stop cancels it earlier, without waiting.
func (g *Group) Go(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(g.ctx)
	g.wg.Go(func() {
		defer cancel()
		f(ctx)
	})
	return cancel
}

func (g *Group) stop() {
	g.cancel()
	g.wg.Wait()
}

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

// UntilTick returns the time until the next multiple of period on the wall clock. Periodic work
// that waits for it shares one wakeup with the rest, which is most of the cost of an idle agent.
func UntilTick(period time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(period).Add(period).Sub(now)
}

// Tick sleeps for [UntilTick]. It reports whether ctx is still active.
func Tick(ctx context.Context, period time.Duration) bool { return Sleep(ctx, UntilTick(period)) }
