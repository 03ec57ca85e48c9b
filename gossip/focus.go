package gossip

import (
	"math"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
)

// Focus says which nodes are listed one by one where there are more than FocusFrom. The others are known as sums.
type Focus struct {
	// Front is node.FrontOf our own id.
	Front uint64
	// Farms has for each farm that we choose members of how many are wanted: the first ones in our order (node.Distance), of
	// those that may be chosen. A farm that is missing is none of ours.
	Farms map[string]int
	// All says that every node is wanted.
	All bool
	// Addrs has addresses whose nodes are wanted, since somebody who is no agent announces himself from there, too.
	Addrs map[netip.Addr]bool
}

const (
	// FocusFrom is up to how many nodes all are listed.
	FocusFrom = 1024
	// lookupFocusDuration is for how long a node is listed that somebody asked for by its id.
	lookupFocusDuration = 10 * time.Minute
)

// Survey returns the peers as Nodes does, but for those that the focus leaves out, which are added up.
func (g *Gossiper) Survey(now time.Time, f Focus) ([]*node.Node, *node.Others) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.table.Expire(now)
	return g.table.Survey(now, f)
}

// Find returns the peer with that id, or nil. From its next beat on it is listed for a while, whatever the focus; until then
// of a node that was out of focus only that is known which tells its beats and hops from others'.
func (g *Gossiper) Find(id node.ID, now time.Time) *node.Node {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.table.Find(id, now)
}

// Matching returns the peers, in focus or not, that match by what is known of everybody: name, address, state, age. The
// function may not keep what it is given.
func (g *Gossiper) Matching(match func(*node.Node) bool) (out []*node.Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var n node.Node
	for id, e := range g.table.nodes {
		if e.fillSummary(id, &n); match(&n) {
			out = append(out, e.publishedNode(id))
		}
	}
	return out
}

// Known returns how many peers are listed or left out.
func (g *Gossiper) Known() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.table.Len()
}

// Find returns the node with that id, or nil, and notes that it is wanted.
func (t *Table) Find(id node.ID, now time.Time) *node.Node {
	e := t.nodes[id]
	if e == nil {
		return nil
	}
	e.lookedUpAt, e.wantDetail = node.Nanos(now), true
	return e.publishedNode(id)
}

// Survey returns the nodes in focus as AppendNodes does, and the sums of the others: nil if there are none. Who comes into
// focus is listed from its next beat on, and of who goes out of it the detail is forgotten.
func (t *Table) Survey(now time.Time, f Focus) ([]*node.Node, *node.Others) {
	all := f.All || len(t.nodes) <= FocusFrom
	var maxDistances map[string]uint64
	if !all {
		maxDistances = t.maxFocusDistances(now, f)
	}
	nodes := make([]*node.Node, 0, min(len(t.nodes), FocusFrom))
	var others *node.Others
	var n node.Node             // of the one that is looked at
	var services []node.Service // of the same
	var traffic []node.Traffic  // too
	for id, e := range t.nodes {
		switch {
		case all, node.Nanos(now)-e.lookedUpAt < int64(lookupFocusDuration), f.Addrs[e.addr.Addr()], e.inFocus(f.Front, maxDistances, now):
			e.wantDetail = true
			if e.detail != nil {
				nodes = append(nodes, e.publishedNode(id))
				continue
			}
		default:
			e.dropDetail()
		}
		if others == nil {
			others = &node.Others{}
		}
		e.fillSummary(id, &n)
		services = e.appendServices(services[:0])
		traffic = e.appendTraffic(traffic[:0])
		n.Traffic = traffic
		others.Add(&n, services, now)
	}
	return nodes, others
}

// maxFocusDistances returns for each farm the greatest distance that is in focus.
func (t *Table) maxFocusDistances(now time.Time, f Focus) map[string]uint64 {
	maxDistances := make(map[string]uint64, len(f.Farms))
	var all []uint64
	for farm, count := range f.Farms {
		all = all[:0]
		for _, e := range t.nodes {
			if m := e.eligibleFarm(farm, now); m != nil {
				all = append(all, node.Distance(f.Front, m.hash))
			}
		}
		if len(all) <= count {
			maxDistances[farm] = math.MaxUint64
			continue
		}
		slices.Sort(all)
		maxDistances[farm] = all[max(count, 1)-1]
	}
	return maxDistances
}

// eligibleFarm returns the farm if the node may be chosen for it, as far as it is known here; else nil: who is silent makes room for
// another in the focus, as chains have dropped it.
func (e *tableEntry) eligibleFarm(name string, now time.Time) *farmEntry {
	if e.state != node.Up || e.ageAt(now) > node.Beats(e.interval, node.SilentBeats) {
		return nil
	}
	f := e.findFarm(name)
	if f == nil || !f.ready {
		return nil
	}
	return f
}

func (e *tableEntry) inFocus(front uint64, maxDistances map[string]uint64, now time.Time) bool {
	for farm, maxDistance := range maxDistances {
		if f := e.eligibleFarm(farm, now); f != nil && node.Distance(front, f.hash) <= maxDistance {
			return true
		}
	}
	return false
}
