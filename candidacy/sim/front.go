package sim

import (
	"encoding/binary"
	"fmt"
	"slices"

	"backhand/gossip/node"
)

// front is a node that clients send requests to.
type front struct {
	index     int32 // among the fronts
	nodeIndex int32 // among the nodes
	id        node.ID
	name      string

	lastBeats []*node.Node // the last beat of each node that was heard
	inFlight  []int32      // requests that it has under way at each member

	sequence    uint64
	dispatched  int
	rateResetAt int64
}

func newFront(number, self int32, members int) *front {
	return &front{index: number, nodeIndex: self, name: fmt.Sprintf("front%06d", number), inFlight: make([]int32, members)}
}

// indexOfNode returns a node's number.
func indexOfNode(n *node.Node) int32 { return int32(binary.BigEndian.Uint32(n.ID[12:])) }

// takeDispatchRate returns the requests a second that it has chosen members for since the call before.
func (f *front) takeDispatchRate(now int64) float64 {
	elapsed := float64(now-f.rateResetAt) / 1e9
	if elapsed <= 0 {
		return 0
	}
	rate := float64(f.dispatched) / elapsed
	f.dispatched, f.rateResetAt = 0, now
	return rate
}

// dispatch chooses a member for the request and sends it there.
func (sim *simulation) dispatch(r *request) {
	f := sim.fronts[r.front]
	r.hasLimit, r.dispatchedAt = false, sim.now
	r.member = sim.chooser.choose(f, r)
	if r.member == noMember {
		sim.finishRequest(r, false)
		return
	}
	f.inFlight[r.member]++
	sim.members[r.member].assignedRequests++
	if sim.isLocal(r) {
		sim.receiveRequest(r)
		return
	}
	sim.messages.push(message{at: sim.now + sim.delay, kind: requestToMember, req: r})
}

// endAttempt ends an attempt at the front. What another member may be asked for is as an agent has it, all requests being
// idempotent and without a body.
func (sim *simulation) endAttempt(r *request) {
	f := sim.fronts[r.front]
	f.inFlight[r.member]--
	sim.members[r.member].assignedRequests--
	sim.chooser.onAttemptEnd(f, r)
	switch r.outcome {
	case outcomeOK, outcomeErrorResponse:
		sim.finishRequest(r, r.outcome == outcomeOK)
		return
	case outcomeRefused:
		r.refusals++
	case outcomeConnectFailed, outcomeConnReset:
		r.attempts++
	}
	r.tried = append(r.tried, r.member)
	if r.attempts >= sim.maxTries || r.refusals >= sim.maxTries {
		sim.finishRequest(r, false)
		return
	}
	sim.dispatch(r)
}

// wasTried reports whether the member did not take the request before.
func (r *request) wasTried(member int32) bool {
	return len(r.tried) > 0 && slices.Contains(r.tried, member)
}
