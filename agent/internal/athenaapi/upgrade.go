package athenaapi

import (
	"context"
	"time"

	"backhand/agent/internal/listeners"
	"backhand/agent/internal/upgrade"
	"backhand/gossip/node"
)

// HandOver passes this node's pushed statistics to the new process.
func (e *Engine) HandOver(h *upgrade.Handover) { h.Put("pushed", e.PushedStats(time.Now())) }

// TakeOver merges the statistics from the old process, keeping newer local values.
func (e *Engine) TakeOver(h *upgrade.Handover) {
	var stats []node.Stat
	h.Get("pushed", &stats)
	h.RecordError("pushed", e.pushed.update(stats, time.Now(), nil))
}

// HandOver implements [component.Component].
func (ss *Servers) HandOver(e *upgrade.Handover) (resume func()) {
	ss.Engine.HandOver(e)
	return nil
}

// TakeOver implements [component.Component].
func (ss *Servers) TakeOver(e *upgrade.Handover) { ss.Engine.TakeOver(e) }

// Retire stops accepting and returns once this process can receive no more updates.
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
