package gossip

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
)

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
