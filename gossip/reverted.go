package gossip

import (
	"net/netip"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// A host that is reverted to a memory snapshot repeats boot and sequence numbers, so its beats look
// like replays. A peer that drops such a beat of a silent node tells that node its last boot
// number, and the node switches to a higher one. A recorded beat revives nothing: only a running
// agent can answer, and it ignores a number that it has already passed.

// minBootNoticeInterval limits the notices that one agent sends about all nodes together.
const minBootNoticeInterval = time.Second

// lastBootOfSilent returns the boot number that n's beat would have to exceed, if its node is
// silent or has been removed. Otherwise it returns 0.
func (t *Table) lastBootOfSilent(n *node.Node, now time.Time) uint64 {
	m := t.tombstones[n.ID]
	if e := t.nodes[n.ID]; e != nil {
		if !e.isSilent(now) {
			return 0
		}
		m = tombstone{lastAny: e.lastBeat, lastEncrypted: e.lastEncrypted}
	}
	return m.lastBeat(n.Key != 0).boot
}

// sendBootNotice tells the sender of a replayed beat its last boot number, if it is silent. The
// notice is an identity query with that number as its sequence.
func (g *Gossiper) sendBootNotice(n *node.Node, from netip.Addr, via *link, now time.Time) {
	g.mu.Lock()
	boot, links := g.table.lastBootOfSilent(n, now), g.links
	isDue := boot > 0 && now.Sub(g.bootNoticeAt) >= minBootNoticeInterval
	if isDue {
		g.bootNoticeAt = now
	}
	g.mu.Unlock()
	if !isDue {
		return
	}
	notice := wire.Note{ID: n.ID, Sequence: boot, Payload: []byte{0}}
	b, err := wire.AppendNote(nil, &notice, g.cluster, g.keys.Load())
	if err != nil {
		return
	}
	g.sendDirect(links, b, directRoute{to: from, via: via, ttl: g.groups.Load().ttl})
	if via.Send(b) == nil { // the node's next beat repeats the notice
		g.counters.sent.Add(1)
	}
}

// handleBootNotice switches to a boot number above one that a peer remembers for this node.
func (g *Gossiper) handleBootNotice(remembered uint64, from netip.Addr) {
	const plainQuery = 1
	if remembered == plainQuery || remembered < g.boot.Load() || !isDue(&g.bootRaiseThrottle) {
		return
	}
	g.cfg.Log.Warn("a peer has seen later beats of this node, as after a snapshot was restored; "+
		"rejoining with a new boot number", "peer", from.String())
	g.raiseBoot(remembered)
}
