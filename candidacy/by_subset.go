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
	// subsetShareFactor is how many members a subset has for each member that would do for this node's share of all requests
	// (reference: balancing, 3.4).
	subsetShareFactor = 20
)

func bySubset() Spec {
	return Spec{
		Name: "bySubset", Usage: "bySubset [K]",
		Doc: "Keeps a stable subset of K members, different on each load balancer. The default " +
			"is 64. With K or fewer candidates, all are kept.\n\n" +
			"In a large farm, a load balancer that used every member would get too few responses " +
			"from each to know its load. A load balancer with a large share of the traffic keeps " +
			"more than K: 20 times that share of the members.",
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

// Subset returns how many of all the members of a farm the chain looks at, if it is one that keeps a subset of them, and
// drops nobody before but those that are not to be had now: then those that come later in this node's order (see
// [node.Distance]) need not be known one by one. Share and members are those of the farm. 0: it may look at any.
func (c *Chain) Subset(share float64, members int) int {
	for i := range c.steps {
		switch s := &c.steps[i]; {
		case s.Subset > 0:
			return subsetSize(s.Subset, members, &node.Farm{Fleet: node.Fleet{Share: share}})
		case !s.Sifts:
			return 0
		}
	}
	return 0
}

func rendezvousDistance(farm *node.Farm, m *node.Member) uint64 {
	return node.Distance(farm.Front, m.Hash)
}

// distancePool are kept from one time to the next.
var distancePool = sync.Pool{New: func() any { return new([]uint64) }}

// keepSubset keeps the k members with the lowest distance, in their order.
func keepSubset(farm *node.Farm, in []*node.Member, k int) []*node.Member {
	if len(in) <= k {
		return in
	}
	buf := distancePool.Get().(*[]uint64)
	defer distancePool.Put(buf)
	all := (*buf)[:0]
	// Distances are spread evenly: the k lowest are nearly always among the lowest 2k/n of the range, and only those are sorted.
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
	last, left := all[k-1], k // of members with one distance, no more than k in all
	return slices.DeleteFunc(in, func(m *node.Member) bool {
		if left == 0 || rendezvousDistance(farm, m) > last {
			return true
		}
		left--
		return false
	})
}
