package candidacy

import (
	"fmt"
	"math"
	"slices"
	"sync"

	"backhand/gossip/node"
)

const (
	defaultSubsetSize = 64
	// subsetShareFactor sizes the subset as a multiple of the members that this node's share of the
	// traffic would keep busy. The value was found by simulation.
	subsetShareFactor = 20
)

func bySubset() Spec {
	return Spec{
		Name: "bySubset", Usage: "bySubset [K]",
		Doc: "Keeps a stable subset of K members, different on each front. The default " +
			"is 64. With K or fewer candidates, all are kept.\n\n" +
			"In a large farm, a front that used every member would get too few responses " +
			"from each to know its load. A front with a large share of the traffic keeps " +
			"more than K: with 2% of the traffic it keeps 40% of the members, and from 5% all.",
		Source: sourceBackhand + "; rendezvous hashing: Thaler and Ravishankar, 1998", Example: "bySubset 64",
		Make: makeBySubset,
	}
}

func makeBySubset(a *Args) Step {
	k := a.Int("K", defaultSubsetSize, 1)
	return Step{
		Ahead: Once, Subset: k,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			farm := req.farm()
			return keepSubset(farm, in, subsetSize(k, len(in)+farm.Others.Candidates, farm))
		},
		Note: func(req *Request, m *node.Member) string {
			return fmt.Sprintf("hash %04x", rendezvousDistance(req.farm(), m)>>48)
		},
		Why: "not in this host's subset",
	}
}

// subsetSize returns how many of n members this node keeps.
func subsetSize(k, n int, farm *node.Farm) int {
	return max(k, int(math.Ceil(min(subsetShareFactor*farm.Share, 1)*float64(n))))
}

// Subset returns how many members the chain considers, given this node's traffic share and the farm
// size, if it takes a subset and drops only unavailable members before that. Members later in
// [node.Distance] order then need no individual tracking. It returns 0 if any may be used.
func (c *Chain) Subset(share float64, members int) int {
	for i := range c.steps {
		switch s := &c.steps[i]; {
		case s.Subset > 0:
			return subsetSize(s.Subset, members, &node.Farm{Share: share})
		case !s.Sifts:
			return 0
		}
	}
	return 0
}

func rendezvousDistance(farm *node.Farm, m *node.Member) uint64 {
	return node.Distance(farm.Front, m.Hash)
}

var distancePool = sync.Pool{New: func() any { return new([]uint64) }}

// keepSubset keeps the k members with the lowest distance, preserving their order.
func keepSubset(farm *node.Farm, in []*node.Member, k int) []*node.Member {
	if len(in) <= k {
		return in
	}
	buf := distancePool.Get().(*[]uint64)
	defer distancePool.Put(buf)
	all := (*buf)[:0]
	// Distances are uniform, so the k lowest almost always lie in the lowest 2k/n of the range. Try
	// sorting only those first.
	for _, bound := range [...]uint64{math.MaxUint64 / uint64(len(in)) * uint64(min(2*k, len(in))), math.MaxUint64} {
		all = all[:0]
		for _, m := range in {
			if d := rendezvousDistance(farm, m); d <= bound {
				all = append(all, d)
			}
		}
		if len(all) >= k {
			break
		}
	}
	slices.Sort(all)
	*buf = all
	last, left := all[k-1], k // left caps the result at k if distances are equal
	return slices.DeleteFunc(in, func(m *node.Member) bool {
		if left == 0 || rendezvousDistance(farm, m) > last {
			return true
		}
		left--
		return false
	})
}
