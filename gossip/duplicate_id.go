package gossip

import (
	"fmt"
	"net/netip"
	"slices"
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

// Two agents with one id, since the disk of one host was copied to the other, are one node to everybody else: that with the greater boot.
// What the other one says is dropped as old, and he looks dead, though he is not. So who hears both says so.

const (
	rivalBeats = 3 // that many beats of the other must come: a few may just be late
	mostRivals = 64
)

// rivalKey tells rivals apart: a disk may have been copied many times.
type rivalKey struct {
	id   node.ID
	from netip.Addr
}

// rival is another agent with the id of a node that is listed.
type rival struct {
	since, last time.Time
	latest      latest
	beats       int
	name        string
}

// compete notes a beat that was not taken since that of another start is the last one.
func (t *Table) compete(e *entry, n *node.Node, from netip.Addr, at time.Time) {
	if n.Boot == e.last.boot || from == e.from || at.Sub(e.heard) > node.Beats(e.interval, node.SilentBeats) {
		return
	}
	key := rivalKey{n.ID, from}
	r := t.rivals[key]
	if r == nil || at.Sub(r.last) > twinFor {
		if len(t.rivals) >= mostRivals {
			t.forgetRivals(at)
		}
		if len(t.rivals) >= mostRivals {
			return
		}
		if t.rivals == nil {
			t.rivals = map[rivalKey]*rival{}
		}
		r = &rival{since: at}
		t.rivals[key] = r
	}
	if r.latest.before(n) { // else it may be one that is played again
		r.latest, r.last, r.name = latest{n.Boot, n.Sequence}, at, n.Name
		r.beats++
	}
}

func (t *Table) forgetRivals(now time.Time) {
	for key, r := range t.rivals {
		if now.Sub(r.last) > twinFor || t.nodes[key.id] == nil {
			delete(t.rivals, key)
		}
	}
}

// rivalFindings tells of pairs of agents that have one id.
func (t *Table) rivalFindings(now time.Time) (all []Finding) {
	if len(t.rivals) == 0 {
		return nil
	}
	t.forgetRivals(now)
	for key, r := range t.rivals {
		e := t.nodes[key.id]
		if r.beats < rivalBeats || key.from == e.from || now.Sub(r.last) > node.Beats(e.interval, node.SilentBeats) {
			continue // it is the one that is listed now, or was repaired
		}
		name := "a node"
		if e.detail != nil {
			name = fmt.Sprintf("%q", e.detail.Name)
		}
		problem := fmt.Sprintf("two agents have the node id %s, so only one of them gets requests: "+
			"%s at %v, and %q, sending beats from %v", key.id.Short(), name, e.addr, r.name, key.from)
		all = append(all, newFinding(FindingClone, problem, cloneRemedy, r.since))
	}
	slices.SortFunc(all, func(a, b Finding) int { return a.Since.Compare(b.Since) })
	return all
}
