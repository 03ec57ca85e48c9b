package candidacy

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"backhand/gossip/node"
)

// ranked is a candidate and the figure by which it is sorted. Figures are read once, before the sort: some of them change
// at any time, and an order that changes under a sort is none.
type ranked struct {
	member *node.Member
	figure float64
}

func compareFigures(a, b ranked) int { return cmp.Compare(a.figure, b.figure) }

// rankings are lists to sort by, kept from one decision to the next. On the stack, one would make that of each connection
// larger for good.
var rankings = sync.Pool{New: func() any { return new([]ranked) }}

// sortBy sorts by figure, lowest first. Candidates with equal figures keep their order, so that a byRandom before breaks
// ties. What is no number comes last: a node may announce anything.
func sortBy(in []*node.Member, figure func(*node.Member) float64) []*node.Member {
	kept := rankings.Get().(*[]ranked)
	defer rankings.Put(kept)
	list := (*kept)[:0]
	for _, m := range in {
		f := figure(m)
		if math.IsNaN(f) {
			f = math.Inf(1)
		}
		list = append(list, ranked{m, f})
	}
	slices.SortStableFunc(list, compareFigures)
	for i := range list {
		in[i] = list[i].member
	}
	clear(list) // members of a snapshot that is gone
	*kept = list
	return in
}

// firstBy brings forward the candidate that sortBy would make the first.
func firstBy(in []*node.Member, figure func(*node.Member) float64) []*node.Member {
	best, least := 0, math.Inf(1)
	for i, m := range in {
		if f := figure(m); f < least {
			best, least = i, f
		}
	}
	if best > 0 {
		in[0], in[best] = in[best], in[0]
	}
	return in
}
