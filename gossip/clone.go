package gossip

import (
	"fmt"
	"net/netip"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// twin is another agent that has our node id, as it was heard last.
type twin struct {
	since, last time.Time
	name        string
	addr        netip.AddrPort
	from        netip.Addr

	// Of several twins, the one that all others listen to.
	boot  uint64
	until time.Time // when it is gone, unless it is heard again
}

// twinFor is for how long after its last beat a twin is told of.
const twinFor = time.Minute

func (t *twin) heard(n *node.Node, from netip.Addr, now time.Time) {
	if now.Sub(t.last) > twinFor {
		t.since = now
	}
	t.last, t.name, t.addr, t.from = now, n.Name, n.Addr, from
	if n.Boot < t.boot {
		return
	}
	t.boot, t.until = n.Boot, now.Add(node.Beats(n.Interval, quietAfter))
	if n.State == node.Leaving {
		t.until = now
	}
}

// gone reports whether the twin has left or fallen silent, and to all others it was the node that goes by our id.
func (t *twin) gone(boot uint64, now time.Time) bool {
	return !t.last.IsZero() && t.boot >= boot && now.After(t.until)
}

// outlive comes back at once when a twin of ours has gone: its host was repaired, most likely.
func (g *Gossiper) outlive(now time.Time) {
	g.mu.Lock()
	t, boot := g.twin, g.boot.Load()
	g.mu.Unlock()
	if !t.gone(boot, now) {
		return
	}
	if g.raise(t.boot); g.boot.Load() == boot { // there is no way to, so do not ask again
		g.mu.Lock()
		g.twin.boot = 0
		g.mu.Unlock()
	}
}

// raise goes on with a greater boot than a clone's.
func (g *Gossiper) raise(heard uint64) {
	if heard < g.boot.Load() || g.cfg.Raise == nil {
		return
	}
	boot := g.cfg.Raise(heard)
	if boot <= heard || boot >= wire.MaxCounter {
		return
	}
	g.mu.Lock()
	g.boot.Store(boot)
	g.table.SetBoot(boot)
	g.mu.Unlock()
	g.Beat()
}

// finding tells of the twin, if it was heard lately.
func (t *twin) finding(id node.ID, now time.Time) (Finding, bool) {
	if t.last.IsZero() || now.Sub(t.last) > twinFor {
		return Finding{}, false
	}
	problem := fmt.Sprintf("another agent has this node's id %s: %q at %v, sending beats from %v; "+
		"other agents treat the two as one node", id.Short(), t.name, t.addr, t.from)
	return newFinding(FindingClone, problem, cloneRemedy, t.since), true
}

const cloneRemedy = "if one host is a disk copy of the other, stop the agent on one of them, " +
	"remove its state_dir and start it again"
