package gossip

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// cloneTracker is another agent that has our node id, as it was heard last.
type cloneTracker struct {
	firstSeen, lastSeen time.Time
	name                string
	addr                netip.AddrPort
	from                netip.Addr

	// Of several twins, the one that all others listen to.
	boot      uint64
	expiresAt time.Time // when it is gone, unless it is heard again
}

// cloneExpiry is for how long after its last beat a twin is told of.
const cloneExpiry = time.Minute

func (t *cloneTracker) recordBeat(n *node.Node, from netip.Addr, now time.Time) {
	if now.Sub(t.lastSeen) > cloneExpiry {
		t.firstSeen = now
	}
	t.lastSeen, t.name, t.addr, t.from = now, n.Name, n.Addr, from
	if n.Boot < t.boot {
		return
	}
	t.boot, t.expiresAt = n.Boot, now.Add(node.Beats(n.Interval, quietAfterBeats))
	if n.State == node.Leaving {
		t.expiresAt = now
	}
}

// hasDisappeared reports whether the twin has left or fallen silent, and to all others it was the node that goes by our id.
func (t *cloneTracker) hasDisappeared(boot uint64, now time.Time) bool {
	return !t.lastSeen.IsZero() && t.boot >= boot && now.After(t.expiresAt)
}

// recoverFromClone comes back at once when a twin of ours has gone: its host was repaired, most likely.
func (g *Gossiper) recoverFromClone(now time.Time) {
	g.mu.Lock()
	t, boot := g.clone, g.boot.Load()
	g.mu.Unlock()
	if !t.hasDisappeared(boot, now) {
		return
	}
	if g.raiseBoot(t.boot); g.boot.Load() == boot { // there is no way to, so do not ask again
		g.mu.Lock()
		g.clone.boot = 0
		g.mu.Unlock()
	}
}

// raiseBoot goes on with a greater boot than a clone's.
func (g *Gossiper) raiseBoot(cloneBoot uint64) {
	if cloneBoot < g.boot.Load() || g.cfg.Raise == nil {
		return
	}
	boot := g.cfg.Raise(cloneBoot)
	if boot <= cloneBoot || boot >= wire.MaxCounter {
		return
	}
	g.mu.Lock()
	g.boot.Store(boot)
	g.table.SetBoot(boot)
	g.mu.Unlock()
	g.Beat()
}

// finding tells of the twin, if it was heard lately.
func (t *cloneTracker) finding(id node.ID, now time.Time) (Finding, bool) {
	if t.lastSeen.IsZero() || now.Sub(t.lastSeen) > cloneExpiry {
		return Finding{}, false
	}
	problem := fmt.Sprintf("another agent has this node's id %s: %q at %v, sending beats from %v; "+
		"other agents treat the two as one node", id.Short(), t.name, t.addr, t.from)
	return newFinding(FindingClone, problem, cloneRemedy, t.firstSeen), true
}

const cloneRemedy = "if one host is a disk copy of the other, stop the agent on one of them, " +
	"remove its state_dir and start it again"

// Two agents with one id, since the disk of one host was copied to the other, are one node to everybody else: that with the greater boot.
// What the other one says is dropped as old, and he looks dead, though he is not. So who hears both says so.

const (
	minDuplicateBeats = 3 // that many beats of the other must come: a few may just be late
	maxDuplicates     = 64
)

// duplicateKey tells rivals apart: a disk may have been copied many times.
type duplicateKey struct {
	id   node.ID
	from netip.Addr
}

// duplicateAgent is another agent with the id of a node that is listed.
type duplicateAgent struct {
	firstSeen, lastSeen time.Time
	lastBeat            beatID
	beats               int
	name                string
}

// recordDuplicate notes a beat that was not taken since that of another start is the last one.
func (t *Table) recordDuplicate(e *tableEntry, n *node.Node, from netip.Addr, at time.Time) {
	if n.Boot == e.lastBeat.boot || from == e.from || at.Sub(e.receivedAt) > node.Beats(e.interval, node.SilentBeats) {
		return
	}
	key := duplicateKey{n.ID, from}
	r := t.duplicates[key]
	if r == nil || at.Sub(r.lastSeen) > cloneExpiry {
		if len(t.duplicates) >= maxDuplicates {
			t.expireDuplicates(at)
		}
		if len(t.duplicates) >= maxDuplicates {
			return
		}
		if t.duplicates == nil {
			t.duplicates = map[duplicateKey]*duplicateAgent{}
		}
		r = &duplicateAgent{firstSeen: at}
		t.duplicates[key] = r
	}
	if r.lastBeat.precedes(n) { // else it may be one that is played again
		r.lastBeat, r.lastSeen, r.name = beatID{n.Boot, n.Sequence}, at, n.Name
		r.beats++
	}
}

func (t *Table) expireDuplicates(now time.Time) {
	for key, r := range t.duplicates {
		if now.Sub(r.lastSeen) > cloneExpiry || t.nodes[key.id] == nil {
			delete(t.duplicates, key)
		}
	}
}

// duplicateFindings tells of pairs of agents that have one id.
func (t *Table) duplicateFindings(now time.Time) (all []Finding) {
	if len(t.duplicates) == 0 {
		return nil
	}
	t.expireDuplicates(now)
	for key, r := range t.duplicates {
		e := t.nodes[key.id]
		if r.beats < minDuplicateBeats || key.from == e.from || now.Sub(r.lastSeen) > node.Beats(e.interval, node.SilentBeats) {
			continue // it is the one that is listed now, or was repaired
		}
		name := "a node"
		if e.detail != nil {
			name = fmt.Sprintf("%q", e.detail.Name)
		}
		problem := fmt.Sprintf("two agents have the node id %s, so only one of them gets requests: "+
			"%s at %v, and %q, sending beats from %v", key.id.Short(), name, e.addr, r.name, key.from)
		all = append(all, newFinding(FindingClone, problem, cloneRemedy, r.firstSeen))
	}
	slices.SortFunc(all, func(a, b Finding) int { return a.Since.Compare(b.Since) })
	return all
}
