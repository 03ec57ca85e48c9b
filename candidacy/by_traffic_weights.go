package candidacy

import (
	"math"
	"slices"
	"sync/atomic"

	"backhand/gossip/node"
)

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
	best := s.drawByWeight(in)
	weight := in[best].Weight()
	s.weight = 1
	leastLoaded, minLoad := 0, math.Inf(1) // relative to weighted capacity
	var allBusy, allCapacity, othersBusy, othersCapacity float64
	for i, m := range in {
		if load := s.penalize(m, (s.work(m)+1)/m.WeightedCapacity()); load < minLoad {
			leastLoaded, minLoad = i, load
		}
		busy := s.activeRequests(m)
		allBusy, allCapacity = allBusy+busy, allCapacity+m.WeightedCapacity()
		if m.Weight() != weight {
			othersBusy, othersCapacity = othersBusy+busy, othersCapacity+m.WeightedCapacity()
		}
	}
	// Allow twice the load that the others' load predicts, with slack for noise in small counts.
	const slack = 2
	if m := in[best]; othersCapacity > 0 && (s.req.penalty(m, s.class).Failing || m.Full() ||
		m.Live.RecentErrors(s.req.Now, s.req.ErrorWindow) > slack ||
		s.work(m) > slack+2*(othersBusy+slack)*m.WeightedCapacity()/othersCapacity) {
		return leastLoaded
	}
	return s.swapTurn(in, best, (allBusy+1)/allCapacity, owed)
}

// drawByWeight returns the cheapest member with a random weight. Other work takes turns from a member,
// but it gets them back while the other is busier.
func (s *scoring) drawByWeight(in []*node.Member) int {
	draw := func(size func(*node.Member) float64) *node.Member { return in[max(findTurn(s.salt>>32, in, size), 0)] }
	drawn := draw(func(m *node.Member) float64 { return m.WeightedCapacity() * m.OtherShareFor(s.class).Turns() })
	best, cost := s.cheapest(in, drawn.Weight())
	if owner := draw((*node.Member).WeightedCapacity); owner.Other.Share > 0 && s.cost(owner) < cost {
		return slices.Index(in, owner)
	}
	return best
}

// swapTurn returns drawn, or a member of another weight if drawn is full or owes it a turn. That
// member must be below level, the farm's load per weighted capacity, which protects a canary. One
// with other work must also be the cheaper. It owes nothing for relieving a full member, because it
// has lost turns already, and the debt would fall due just when it gets its chance.
func (s *scoring) swapTurn(in []*node.Member, drawn int, level float64, owed *owedTurns) int {
	best, mostOwed := drawn, owed.of(in[drawn]).Load()
	isFull := !s.hasFreeWorker(in[drawn], s.work(in[drawn]), level)
	if isFull {
		mostOwed = math.MinInt32
	}
	for i, m := range in {
		n := owed.of(m).Load()
		if n <= mostOwed || m.Weight() == in[drawn].Weight() || (m.Other.Share > 0 && s.cost(m) >= s.cost(in[drawn])) {
			continue
		}
		if busy := s.activeRequests(m); s.hasFreeWorker(m, busy, level) && busy < level*m.WeightedCapacity() &&
			s.penalize(m, 1) == 1 && s.req.errorLoad(m) == 0 {
			best, mostOwed = i, n
		}
	}
	if best != drawn {
		best, _ = s.cheapest(in, in[best].Weight())
		if !isFull || in[best].Other.Share == 0 {
			owed.passTurn(in[drawn], in[best])
		}
	}
	return best
}

// hasFreeWorker reports whether a member with so many requests is below its capacity or, if that is
// unknown, below its part of the farm's load.
func (s *scoring) hasFreeWorker(m *node.Member, busy, level float64) bool {
	switch {
	case m.Physical == nil:
		return busy < m.Capacity()
	case m.Physical.Capacity > 0:
		return busy < m.Physical.Capacity
	default:
		return busy < level*m.WeightedCapacity()
	}
}
