package gossip

import (
	"encoding/json"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// handoverState is what a Gossiper leaves to that of the next process. Other versions read it: names stay as they are.
type handoverState struct {
	Sequence, Notes uint64
	Nodes           []handoverNode
}

type handoverNode struct {
	Node  *node.Node
	Ago   time.Duration // since it was heard
	Brief bool          // it is out of focus
}

// HandOver closes the transports, without a word to the others, and returns what a Gossiper of another process needs to go on with
// the same id and boot, as JSON. If that one fails, resume is to be called before there are transports again.
func (g *Gossiper) HandOver() (state []byte, resume func(), err error) {
	g.SetTransports(nil)
	now := time.Now()
	e := handoverState{Sequence: g.sequence.Load(), Notes: g.noteSequence.Load()}
	g.mu.Lock()
	for id, n := range g.table.nodes {
		e.Nodes = append(e.Nodes, handoverNode{n.publishedNode(id), now.Sub(n.receivedAt), n.detail == nil})
	}
	g.mu.Unlock()
	state, err = json.Marshal(e)
	return state, func() {
		// Nobody takes a number again that the other one may have used.
		elapsed := time.Since(now)
		minGap := min(minExtraBeatDelay, time.Duration(float64(g.interval.Load())*(1-node.Jitter)))
		g.sequence.Add(1 + uint64(elapsed/minGap))
		g.noteSequence.Add(uint64(elapsed.Microseconds()))
	}, err
}

// TakeOver goes on where HandOver has ended; it is called before Run. The time in between, in which nobody listened, does not
// count against any node.
func (g *Gossiper) TakeOver(state []byte) error {
	var e handoverState
	err := json.Unmarshal(state, &e) // what it can read of it is of use
	g.sequence.Store(e.Sequence)
	g.noteSequence.Store(e.Notes)
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, h := range e.Nodes {
		if h.Node == nil {
			continue
		}
		if g.table.Observe(&wire.Beat{Node: *h.Node, Part: 1, Parts: 1}, h.Node.From, now.Add(-h.Ago)) == Added && h.Brief {
			g.table.nodes[h.Node.ID].dropDetail()
		}
	}
	return err
}
