package athenaapi

import (
	"context"
	"time"

	"backhand/agent/internal/listeners"
	"backhand/agent/internal/upgrade"
	"backhand/gossip/node"
)

// HandOver leaves to a successor what was pushed of this node.
func (e *Engine) HandOver(h *upgrade.Handover) { h.Put("pushed", e.PushedStats(time.Now())) }

// TakeOver takes that in, as far as nothing newer is known.
func (e *Engine) TakeOver(h *upgrade.Handover) {
	var stats []node.Stat
	h.Get("pushed", &stats)
	h.RecordError("pushed", e.pushed.update(stats, time.Now(), nil))
}

// HandOver implements [part.Part].
func (ss *Servers) HandOver(e *upgrade.Handover) (resume func()) {
	ss.Engine.HandOver(e)
	return nil
}

// TakeOver implements [part.Part].
func (ss *Servers) TakeOver(e *upgrade.Handover) { ss.Engine.TakeOver(e) }

// Retire accepts no more, and returns when no program can tell this process anything any more.
func (ss *Servers) Retire(ctx context.Context) (keepRunning bool) {
	for _, s := range ss.byListener {
		s.port.StopAccepting()
	}
	ss.retired.Store(true)
	listeners.Linger(ctx, func() (open bool) {
		for _, s := range ss.byListener {
			open = open || s.conns.Load() > 0
		}
		return open
	})
	ss.Drain(ctx)
	return false
}
