package gossip

import (
	"math"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
)

// Focus selects the nodes that are tracked in detail in a cluster of more than FocusFrom nodes.
// Only aggregates are reported for the others.
type Focus struct {
	// Front is node.FrontOf applied to this node's ID.
	Front uint64
	// Farms maps each farm that this node balances to the number of eligible members to track.
	// Members are taken in order of node.Distance.
	Farms map[string]int
	// All selects every node.
	All bool
	// Addrs selects the nodes at addresses from which a non-agent also announces itself.
	Addrs map[netip.Addr]bool
}

const (
	// FocusFrom is the cluster size up to which all nodes are tracked in detail.
	FocusFrom = 1024
	// lookupFocusDuration is how long a node stays in focus after a lookup by ID.
	lookupFocusDuration = 10 * time.Minute
)

// Survey is like Nodes, but returns only aggregates for the peers that are out of focus.
func (g *Gossiper) Survey(now time.Time, f Focus) ([]*node.Node, *node.Others) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.table.Expire(now)
	return g.table.Survey(now, f)
}

// Find returns the peer with the given ID, or nil, and keeps it in focus for a while. Until its
// next beat, a node that was out of focus has only the fields that identify its beats and hops.
func (g *Gossiper) Find(id node.ID, now time.Time) *node.Node {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.table.Find(id, now)
}

// Matching returns the peers, in focus or not, for which match returns true. match sees only
// summary fields such as name, address, state and age, and must not retain its argument.
// It omits the test beats of 'backhand doctor', which come from no agent.
func (g *Gossiper) Matching(match func(*node.Node) bool) (out []*node.Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var n node.Node
	for id, e := range g.table.nodes {
		e.fillSummary(id, &n)
		if !e.isDoctor() && match(&n) {
			out = append(out, e.publishedNode(id))
		}
	}
	return out
}

// Known returns the number of peers, in focus or not.
func (g *Gossiper) Known() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.table.Len()
}

// Find returns the node with the given ID, or nil, and brings it into focus.
func (t *Table) Find(id node.ID, now time.Time) *node.Node {
	e := t.nodes[id]
	if e == nil {
		return nil
	}
	e.lookedUpAt, e.wantDetail = node.Nanos(now), true
	return e.publishedNode(id)
}

func (e *tableEntry) wasLookedUp(now time.Time) bool {
	return e.lookedUpAt != 0 && node.Nanos(now)-e.lookedUpAt < int64(lookupFocusDuration)
}

// Survey returns the nodes in focus, like AppendNodes, and aggregates of the rest, or nil if there
// are none. A node that enters the focus is listed from its next beat; one that leaves loses its
// detail.
func (t *Table) Survey(now time.Time, f Focus) ([]*node.Node, *node.Others) {
	all := f.All || len(t.nodes) <= FocusFrom
	var maxDistances map[string]uint64
	if !all {
		maxDistances = t.maxFocusDistances(now, f)
	}
	nodes := make([]*node.Node, 0, min(len(t.nodes), FocusFrom))
	var others *node.Others
	var n node.Node // n, services and traffic are reused for each node
	var services []node.Service
	var traffic []node.Traffic
	for id, e := range t.nodes {
		switch {
		case all, e.wasLookedUp(now), f.Addrs[e.addr.Addr()], e.inFocus(f.Front, maxDistances, now):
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

// maxFocusDistances returns the greatest node.Distance that is in focus for each farm.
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

// eligibleFarm returns the named farm if the node is eligible for it, or nil. Silent nodes are not
// eligible: chains have dropped them, so they give up their place in the focus.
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
