package gossip

import (
	"net/netip"
	"time"

	"backhand/gossip/node"
)

const (
	// quietAfterBeats is the number of missed beats after which a node is quiet. It is small so
	// that recovery can finish before chains drop the node.
	quietAfterBeats = 2
	// silenceSpreadIntervals is how many intervals apart nodes may go silent to count as
	// simultaneous.
	silenceSpreadIntervals = 2
	// minIsolationPeers is how many peers must go silent together to suggest that this host is cut
	// off.
	minIsolationPeers = 3
)

// isQuiet reports whether n has missed its last beats.
func isQuiet(n *node.Node, now time.Time) bool { return now.Sub(n.Heard) > n.Beats(quietAfterBeats) }

// anyNodeActive reports whether any node is not quiet.
func (t *Table) anyNodeActive(now time.Time) bool {
	for _, e := range t.nodes {
		if now.Sub(e.receivedAt) <= node.Beats(e.interval, quietAfterBeats) {
			return true
		}
	}
	return false
}

// nodeSummaries returns the summary fields of all nodes, without their farms.
func (t *Table) nodeSummaries() []*node.Node {
	all, out := make([]node.Node, len(t.nodes)), make([]*node.Node, 0, len(t.nodes))
	for id, e := range t.nodes {
		n := &all[len(out)]
		e.fillSummary(id, n)
		out = append(out, n)
	}
	return out
}

// silentTogether returns, if all nodes are quiet, those that went silent simultaneously and the
// time of the last beat. It excludes nodes that were silent earlier or have left.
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

// isolationDetector assumes that this host is cut off if all peers go silent at once, until most of
// them are heard again. It does no locking and reads no clock.
type isolationDetector struct {
	since time.Time              // time of the last beat received; zero if not isolated
	nodes map[node.ID]silentPeer // the peers that went silent together
}

// silentPeer is the last known state of a peer that went silent.
type silentPeer struct {
	addr    netip.AddrPort
	quietAt time.Time // when it counts as quiet
}

func newSilentPeer(n *node.Node) silentPeer {
	return silentPeer{addr: n.Addr, quietAt: n.Heard.Add(n.Beats(quietAfterBeats))}
}

// update begins or ends the isolation, given all known nodes.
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
	active := 0 // includes new nodes, which may be the same hosts reinstalled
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

// Suspects returns the addresses of the peers that are silent because this host appears to be cut
// off from gossip: at least three peers all went silent within two intervals of each other. Those
// that still accept TCP connections should stay in use (node.Node.Kept), even after they expire
// from the table. A peer leaves the set with its next beat, and all do once most are heard again.
func (g *Gossiper) Suspects(now time.Time) map[node.ID]netip.AddrPort {
	g.mu.Lock()
	defer g.mu.Unlock()
	var all map[node.ID]netip.AddrPort
	for id, s := range g.isolation.nodes {
		if !now.After(s.quietAt) {
			continue // it is sending beats again
		}
		if all == nil {
			all = make(map[node.ID]netip.AddrPort, len(g.isolation.nodes))
		}
		all[id] = s.addr
	}
	return all
}
