package gossip

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// cloneTracker holds the last known state of a clone: another agent with this node's ID.
type cloneTracker struct {
	firstSeen, lastSeen time.Time
	name                string
	addr                netip.AddrPort
	from                netip.Addr

	// These fields describe the clone with the highest boot number, which is the one peers accept.
	boot      uint64
	expiresAt time.Time // when it counts as gone, unless another beat arrives
}

// cloneExpiry is how long a clone is reported after its last beat.
const cloneExpiry = time.Minute

func (t *cloneTracker) recordBeat(n *node.Node, from netip.Addr, now time.Time) {
	if now.Sub(t.lastSeen) > cloneExpiry {
		t.firstSeen = now
	}
	t.lastSeen = now
	t.name = n.Name
	t.addr = n.Addr
	t.from = from
	if n.Boot < t.boot {
		return
	}
	t.boot, t.expiresAt = n.Boot, now.Add(node.Beats(n.Interval, quietAfterBeats))
	if n.State == node.Leaving {
		t.expiresAt = now
	}
}

// hasDisappeared reports whether a clone that peers preferred to us has left or gone silent.
func (t *cloneTracker) hasDisappeared(boot uint64, now time.Time) bool {
	return !t.lastSeen.IsZero() && t.boot >= boot && now.After(t.expiresAt)
}

// recoverFromClone reclaims the node ID as soon as a clone disappears, usually by being repaired.
func (g *Gossiper) recoverFromClone(now time.Time) {
	g.mu.Lock()
	t, boot := g.clone, g.boot.Load()
	g.mu.Unlock()
	if !t.hasDisappeared(boot, now) {
		return
	}
	g.raiseBoot(t.boot)
	if g.boot.Load() == boot { // it cannot be raised, so do not retry
		g.mu.Lock()
		g.clone.boot = 0
		g.mu.Unlock()
	}
}

// raiseBoot switches to a boot number higher than the clone's.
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

// answerIdentityQuery tells a starting agent with this node's ID that the ID is in use. size is that
// of its query.
func (g *Gossiper) answerIdentityQuery(from netip.Addr, via *link, size int) {
	g.mu.Lock()
	links, beat := g.links, slices.Clone(g.lastDatagram)
	g.mu.Unlock()
	if len(beat) > 0 && len(beat) <= newcomerReplyFactor*size {
		g.sendDirect(links, beat, directRoute{to: from, via: via, ttl: g.groups.Load().ttl})
	}
	g.Beat() // for transports that cannot send to one host
}

// finding returns a finding for the clone if it was seen recently.
func (t *cloneTracker) finding(id node.ID, now time.Time) (finding.Finding, bool) {
	if t.lastSeen.IsZero() || now.Sub(t.lastSeen) > cloneExpiry {
		return finding.Finding{}, false
	}
	problem := fmt.Sprintf("another agent has this node's id %s: %q at %v, sending beats from %v; "+
		"other agents treat the two as one node", id.Short(), t.name, t.addr, t.from)
	return finding.New(finding.Clone, problem, cloneRemedy, t.firstSeen), true
}

const cloneRemedy = "if one host is a disk copy of the other, restart the agent on the copy; " +
	"if it keeps its id, stop it, remove its state_dir and start it again"

// A clone takes a new ID when it starts, unless it cannot reach the original then. Peers keep
// accepting the agent that they heard first. The other's beats are dropped as replays, so it looks
// dead. Nodes that see both report it.

const (
	minDuplicateBeats = 3 // required to report a duplicate; fewer may just be delayed
	maxDuplicates     = 64
)

// duplicateKey includes the source address because a disk may have been copied many times.
type duplicateKey struct {
	id   node.ID
	from netip.Addr
}

// duplicateAgent is a second agent that uses the ID of a node in the table.
type duplicateAgent struct {
	firstSeen, lastSeen time.Time
	lastBeat            beatID
	beats               int
	name                string
}

// recordDuplicate tracks a rejected beat whose boot number and source differ from the entry's.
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
	if r.lastBeat.precedes(n) { // otherwise it may be a replay
		r.lastBeat = beatID{n.Boot, n.Sequence}
		r.lastSeen = at
		r.name = n.Name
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

// duplicateFindings returns a finding for each pair of agents that share an ID.
func (t *Table) duplicateFindings(now time.Time) (all []finding.Finding) {
	if len(t.duplicates) == 0 {
		return nil
	}
	t.expireDuplicates(now)
	for key, r := range t.duplicates {
		e := t.nodes[key.id]
		if r.beats < minDuplicateBeats || key.from == e.from || now.Sub(r.lastSeen) > node.Beats(e.interval, node.SilentBeats) {
			continue // it is now the node in the table, or was repaired
		}
		name := "a node"
		if e.detail != nil {
			name = fmt.Sprintf("%q", e.detail.Name)
		}
		problem := fmt.Sprintf("two agents have the node id %s, so only one of them gets requests: "+
			"%s at %v, and %q, sending beats from %v", key.id.Short(), name, e.addr, r.name, key.from)
		all = append(all, finding.New(finding.Clone, problem, cloneRemedy, r.firstSeen))
	}
	slices.SortFunc(all, func(a, b finding.Finding) int { return a.Since.Compare(b.Since) })
	return all
}
