package sim

import (
	"encoding/binary"
	"fmt"
	"slices"

	"backhand/gossip/node"
)

// front is a node that receives client requests.
type front struct {
	index     int32 // in simulation.fronts
	nodeIndex int32 // among all nodes
	id        node.ID
	name      string

	lastBeats []*node.Node // by node index
	inFlight  []int32      // this front's requests, by member

	sequence    uint64
	dispatched  int
	rateResetAt int64
}

func newFront(number, self int32, members int) *front {
	return &front{index: number, nodeIndex: self, name: fmt.Sprintf("front%06d", number), inFlight: make([]int32, members)}
}

// indexOfNode returns the node index that newIDs encoded in the ID.
func indexOfNode(n *node.Node) int32 { return int32(binary.BigEndian.Uint32(n.ID[12:])) }

// takeDispatchRate returns the requests per second dispatched since the previous call.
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

// endAttempt handles an attempt's outcome at the front. It retries as the agent does for idempotent
// requests without a body.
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

// wasTried reports whether an earlier attempt went to the member.
func (r *request) wasTried(member int32) bool {
	return len(r.tried) > 0 && slices.Contains(r.tried, member)
}
