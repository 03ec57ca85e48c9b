package component

import (
	"context"
	"sync"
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
