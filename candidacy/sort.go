package candidacy

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"backhand/gossip/node"
)

// rankedMember is a candidate with its sort key. Keys are read once before sorting, because some
// metrics change concurrently and would make the comparison inconsistent.
type rankedMember struct {
	member  *node.Member
	sortKey float64
}

func compareSortKeys(a, b rankedMember) int { return cmp.Compare(a.sortKey, b.sortKey) }

// rankingPool holds sort buffers. A stack buffer would permanently grow each connection's stack.
var rankingPool = sync.Pool{New: func() any { return new([]rankedMember) }}

// sortBy sorts by key, lowest first. The sort is stable, so a preceding byRandom breaks ties. NaN
// sorts last, because a node may report any value.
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
	clear(list) // do not retain members of an old snapshot
	*buf = list
	return in
}

// moveMinToFront is like sortBy, but only the first candidate is in its final position.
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
