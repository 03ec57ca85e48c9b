package candidacy

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"backhand/gossip/node"
)

// rankedMember is a candidate and the figure by which it is sorted. Figures are read once, before the sort: some of them change
// at any time, and an order that changes under a sort is none.
type rankedMember struct {
	member  *node.Member
	sortKey float64
}

func compareSortKeys(a, b rankedMember) int { return cmp.Compare(a.sortKey, b.sortKey) }

// rankingPool are lists to sort by, kept from one decision to the next. On the stack, one would make that of each connection
// larger for good.
var rankingPool = sync.Pool{New: func() any { return new([]rankedMember) }}

// sortBy sorts by figure, lowest first. Candidates with equal figures keep their order, so that a byRandom before breaks
// ties. What is no number comes last: a node may announce anything.
func sortBy(in []*node.Member, key func(*node.Member) float64) []*node.Member {
	buf := rankingPool.Get().(*[]rankedMember)
	defer rankingPool.Put(buf)
	list := (*buf)[:0]
	for _, m := range in {
		f := key(m)
		if math.IsNaN(f) {
			f = math.Inf(1)
		}
		list = append(list, rankedMember{m, f})
	}
	slices.SortStableFunc(list, compareSortKeys)
	for i := range list {
		in[i] = list[i].member
	}
	clear(list) // members of a snapshot that is gone
	*buf = list
	return in
}

// moveMinToFront brings forward the candidate that sortBy would make the first.
func moveMinToFront(in []*node.Member, key func(*node.Member) float64) []*node.Member {
	best, minKey := 0, math.Inf(1)
	for i, m := range in {
		if f := key(m); f < minKey {
			best, minKey = i, f
		}
	}
	if best > 0 {
		in[0], in[best] = in[best], in[0]
	}
	return in
}
