package component

import (
	"context"
	"sync"
	"time"
)

// Group is the goroutines of one part.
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

// Context ends with the part.
func (g *Group) Context() context.Context { return g.ctx }

// Go starts f. Its context ends with the part, which waits for it, or sooner by stop, which does not.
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

// Sleep waits that long, or until the context ends. It reports whether the context goes on.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
