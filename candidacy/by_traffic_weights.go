package candidacy

import (
	"math"
	"sync/atomic"

	"backhand/gossip/node"
)

// weightedCapacity returns the member's capacity times its weight: its relative traffic share.
func weightedCapacity(m *node.Member) float64 {
	if m.Physical != nil {
		return m.Capacity() // already includes the weight
	}
	return m.Capacity() * m.Weight()
}

// owedTurns counts, by a hash of the weight, the turns that full members have passed to others.
// They get them back, so that the shares hold. Concurrent updates may be lost, which does no harm.
type owedTurns [256]atomic.Int32

// maxOwedTurns bounds the burst that a member receives when it has room again.
const maxOwedTurns = 16

func (o *owedTurns) of(m *node.Member) *atomic.Int32 {
	return &o[uint8(node.Mix(math.Float64bits(m.Weight())))]
}

func (o *owedTurns) passTurn(from, to *node.Member) {
	if a, b := o.of(from), o.of(to); a != b && a.Load() < maxOwedTurns && b.Load() > -maxOwedTurns {
		a.Add(1)
		b.Add(-1)
	}
}

// chooseByWeight returns the index of the candidate to use in a farm with unequal weights. By cost
// alone, a canary would get no traffic while the others have spare capacity. So it draws a weight
// at random and picks the cheapest member with that weight, unless it fails, falls behind or is
// full.
func (s scoring) chooseByWeight(in []*node.Member, owed *owedTurns) int {
	weight := in[max(findTurn(s.salt>>32, in, weightedCapacity), 0)].Weight()
	best, _ := s.cheapest(in, weight)
	s.weight = 1
	leastLoaded, minLoad := 0, math.Inf(1) // relative to weighted capacity
	var allBusy, allCapacity, othersBusy, othersCapacity float64
	for i, m := range in {
		busy := s.work(m)
		if load := s.penalize(m, (busy+1)/weightedCapacity(m)); load < minLoad {
			leastLoaded, minLoad = i, load
		}
		allBusy, allCapacity = allBusy+busy, allCapacity+weightedCapacity(m)
		if m.Weight() != weight {
			othersBusy, othersCapacity = othersBusy+busy, othersCapacity+weightedCapacity(m)
		}
	}
	// Allow twice the load that the others' load predicts, with slack for noise in small counts.
	const slack = 2
	if m := in[best]; othersCapacity > 0 && (s.req.penalty(m, s.class).Failing || m.Full() ||
		m.Live.RecentErrors(s.req.Now, s.req.ErrorWindow) > slack ||
		s.work(m) > slack+2*(othersBusy+slack)*weightedCapacity(m)/othersCapacity) {
		return leastLoaded
	}
	return s.swapTurn(in, best, (allBusy+1)/allCapacity, owed)
}

// swapTurn returns drawn, or a member of another weight if drawn is full or owes it a turn. That
// member must be below level, the farm's load per weighted capacity, which protects a canary.
func (s *scoring) swapTurn(in []*node.Member, drawn int, level float64, owed *owedTurns) int {
	best, mostOwed := drawn, owed.of(in[drawn]).Load()
	if !s.hasFreeWorker(in[drawn], level) {
		mostOwed = math.MinInt32
	}
	for i, m := range in {
		if n := owed.of(m).Load(); n > mostOwed && m.Weight() != in[drawn].Weight() && s.hasFreeWorker(m, level) &&
			s.work(m) < level*weightedCapacity(m) && s.penalize(m, 1) == 1 && s.req.errorLoad(m) == 0 {
			best, mostOwed = i, n
		}
	}
	if best != drawn {
		best, _ = s.cheapest(in, in[best].Weight())
		owed.passTurn(in[drawn], in[best])
	}
	return best
}

// hasFreeWorker reports whether the member has no other work, and is below its capacity or, if that
// is unknown, below its part of the farm's load.
func (s *scoring) hasFreeWorker(m *node.Member, level float64) bool {
	switch busy := s.activeRequests(m); {
	case m.Physical == nil:
		return busy < m.Capacity() && m.OtherLoad == 0
	case m.Physical.Capacity > 0:
		return busy < m.Physical.Capacity
	default:
		return busy < level*weightedCapacity(m)
	}
}
