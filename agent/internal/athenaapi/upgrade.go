package athenaapi

import (
	"context"
	"time"

	"backhand/agent/internal/listeners"
	"backhand/agent/internal/upgrade"
	"backhand/gossip/node"
)

// HandOver leaves to a successor what was pushed of this node.
func (e *Engine) HandOver(left *upgrade.Estate) { left.Put("pushed", e.Pushed(time.Now())) }

// TakeOver takes that in, as far as nothing newer is known.
func (e *Engine) TakeOver(left *upgrade.Estate) {
	var stats []node.Stat
	left.Get("pushed", &stats)
	left.Note("pushed", e.pushed.update(stats, time.Now(), nil))
}

// HandOver implements [part.Part].
func (ss *Servers) HandOver(e *upgrade.Estate) (resume func()) {
	ss.Engine.HandOver(e)
	return nil
}

// TakeOver implements [part.Part].
func (ss *Servers) TakeOver(e *upgrade.Estate) { ss.Engine.TakeOver(e) }

// Retire accepts no more, and returns when no program can tell this process anything any more.
func (ss *Servers) Retire(ctx context.Context) (stays bool) {
	for _, s := range ss.all {
		s.port.Yield()
	}
	ss.retired.Store(true)
	listeners.Linger(ctx, func() (open bool) {
		for _, s := range ss.all {
			open = open || s.conns.Load() > 0
		}
		return open
	})
	ss.Drain(ctx)
	return false
}
