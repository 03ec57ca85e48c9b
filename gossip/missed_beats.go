package gossip

import (
	"net/netip"
	"time"

	"backhand/gossip/node"
)

const (
	// quietAfterBeats is how many beats in a row may not come of a node until it counts as quiet. They are few: what is done about
	// it takes a while, and chains shall not have dropped anybody by then.
	quietAfterBeats = 2
	// silenceSpreadIntervals is how many intervals apart nodes that fell silent together were heard last.
	silenceSpreadIntervals = 2
	// minIsolationPeers is how many nodes must fall silent together for us to suspect ourselves. One or two may well be gone.
	minIsolationPeers = 3
)

// isQuiet reports whether a node has missed its last beats.
func isQuiet(n *node.Node, now time.Time) bool { return now.Sub(n.Heard) > n.Beats(quietAfterBeats) }

// anyNodeActive reports whether any node is anyNodeActive at all.
func (t *Table) anyNodeActive(now time.Time) bool {
	for _, e := range t.nodes {
		if now.Sub(e.receivedAt) <= node.Beats(e.interval, quietAfterBeats) {
			return true
		}
	}
	return false
}

// nodeSummaries returns all nodes as far as everybody is known, without their farms.
func (t *Table) nodeSummaries() []*node.Node {
	all, out := make([]node.Node, len(t.nodes)), make([]*node.Node, 0, len(t.nodes))
	for id, e := range t.nodes {
		n := &all[len(out)]
		e.fillSummary(id, n)
		out = append(out, n)
	}
	return out
}

// silentTogether returns the nodes that fell silent together, and when the last beat came of all, if not one is heard any more.
// Who had been silent before is not among them, nor who has left.
func silentTogether(nodes []*node.Node, now time.Time) (together []*node.Node, last time.Time) {
	for _, n := range nodes {
		if !isQuiet(n, now) {
			return nil, time.Time{}
		}
		if n.Heard.After(last) {
			last = n.Heard
		}
	}
	for _, n := range nodes {
		if n.State != node.Leaving && last.Sub(n.Heard) <= silenceSpreadIntervals*n.Interval {
			together = append(together, n)
		}
	}
	return together, last
}

// isolationDetector is that of a node against itself: if all peers fall silent at once, then rather this host is deaf than all of
// them are dead. It lasts until most of them are heard again. It has no lock and no clock.
type isolationDetector struct {
	since time.Time              // when anybody was heard last; zero: there is no suspicion
	nodes map[node.ID]silentPeer // that fell silent together
}

// silentPeer is a node as it was heard last.
type silentPeer struct {
	addr    netip.AddrPort
	quietAt time.Time // from then on
}

func newSilentPeer(n *node.Node) silentPeer {
	return silentPeer{addr: n.Addr, quietAt: n.Heard.Add(n.Beats(quietAfterBeats))}
}

// update takes all nodes that are known, and begins or ends the suspicion.
func (s *isolationDetector) update(nodes []*node.Node, now time.Time) {
	if !s.isIsolated() {
		if together, last := silentTogether(nodes, now); len(together) >= minIsolationPeers {
			s.since, s.nodes = last, make(map[node.ID]silentPeer, len(together))
			for _, n := range together {
				s.nodes[n.ID] = newSilentPeer(n)
			}
		}
		return
	}
	active := 0 // newcomers count: they may be the same hosts, set up anew
	for _, n := range nodes {
		if !isQuiet(n, now) {
			active++
		}
		switch _, ok := s.nodes[n.ID]; {
		case ok && n.State == node.Leaving:
			delete(s.nodes, n.ID)
		case ok:
			s.nodes[n.ID] = newSilentPeer(n)
		}
	}
	if 2*active > len(s.nodes) || len(s.nodes) == 0 {
		*s = isolationDetector{}
	}
}

func (s *isolationDetector) isIsolated() bool { return !s.since.IsZero() }

// Suspects returns the nodes that are silent now because, as it seems, this host is cut off from beats, and their addresses:
// at least three peers were heard, and all fell silent within two intervals of one another. Those to which TCP still
// connects should stay in use as if they had just been heard (node.Node.Kept), even when they are listed no more. There are
// none while there is no such suspicion; it ends for a node with its next beat, and for all when most are heard again.
func (g *Gossiper) Suspects(now time.Time) map[node.ID]netip.AddrPort {
	g.mu.Lock()
	defer g.mu.Unlock()
	var all map[node.ID]netip.AddrPort
	for id, s := range g.isolation.nodes {
		if !now.After(s.quietAt) {
			continue // who is heard needs nobody's help
		}
		if all == nil {
			all = make(map[node.ID]netip.AddrPort, len(g.isolation.nodes))
		}
		all[id] = s.addr
	}
	return all
}
