package gossip

import (
	"encoding/json"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// handoverState is passed as JSON to the next process. Other versions read it: keep the field
// names.
type handoverState struct {
	Sequence uint64         `json:"Sequence"`
	Notes    uint64         `json:"Notes"`
	Nodes    []handoverNode `json:"Nodes"`
	Peers    []PeerAddress  `json:"Peers"`
}

type handoverNode struct {
	Node  *node.Node    `json:"Node"`
	Ago   time.Duration `json:"Ago"`   // time since its last beat
	Brief bool          `json:"Brief"` // the node is out of focus
	Known time.Duration `json:"Known"` // time since it was first heard; 0 if unknown
}

// HandOver closes the transports without notifying peers, and returns the JSON state with which a
// new process continues under the same ID and boot number. If that process fails, call resume
// before setting transports again.
func (g *Gossiper) HandOver() (state []byte, resume func(), err error) {
	g.SetTransports(nil)
	now := time.Now()
	e := handoverState{Sequence: g.sequence.Load(), Notes: g.noteSequence.Load(), Peers: g.PeerAddresses()}
	g.mu.Lock()
	for id, n := range g.table.nodes {
		h := handoverNode{Node: n.publishedNode(id), Ago: now.Sub(n.receivedAt), Brief: n.detail == nil}
		if !n.firstHeardAt.IsZero() {
			h.Known = now.Sub(n.firstHeardAt)
		}
		e.Nodes = append(e.Nodes, h)
	}
	g.mu.Unlock()
	state, err = json.Marshal(e)
	return state, func() {
		// Skip the sequence numbers that the other process may have used.
		elapsed := time.Since(now)
		minGap := min(minExtraBeatDelay, time.Duration(float64(g.interval.Load())*(1-node.Jitter)))
		g.sequence.Add(1 + uint64(elapsed/minGap))
		g.noteSequence.Add(uint64(elapsed.Microseconds()))
	}, err
}

// TakeOver restores the state returned by HandOver, and must be called before Run. The time between
// the two calls does not count towards any node's age.
func (g *Gossiper) TakeOver(state []byte) error {
	var e handoverState
	err := json.Unmarshal(state, &e) // use whatever could be decoded
	g.sequence.Store(e.Sequence)
	g.hasSentBeat.Store(e.Sequence > 0)
	g.noteSequence.Store(e.Notes)
	g.AddPeerAddresses(e.Peers)
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, h := range e.Nodes {
		if h.Node == nil {
			continue
		}
		if g.table.Observe(&wire.Beat{Node: *h.Node, Part: 1, Parts: 1}, h.Node.From, now.Add(-h.Ago)) != Added {
			continue
		}
		entry := g.table.nodes[h.Node.ID]
		entry.firstHeardAt = (time.Time{})
		if h.Known > 0 {
			entry.firstHeardAt = now.Add(-h.Known)
		}
		if h.Brief {
			entry.dropDetail()
		}
	}
	return err
}
