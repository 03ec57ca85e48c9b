package candidacy

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"backhand/gossip/node"
)

func byRoundRobin() Spec {
	return Spec{
		Name: "byRoundRobin", Usage: "byRoundRobin",
		Doc: "Chooses the candidates in turn, in proportion to their weights (smooth weighted " +
			"round robin). Load, capacity and errors are ignored.\n\n" +
			"Each route on each front has its own rotation, and fronts start at " +
			"different positions. A member that recently could not be reached is skipped while " +
			"others remain. A retry does not use up a turn: it goes to a random other member, by " +
			"weight. Neither does a request with only one candidate, such as one in a sticky " +
			"session.\n\n" +
			"The turns follow the order of the candidates, so do not put it after a step that " +
			"shuffles or sorts. The Athena API sorts the candidates before it runs a chain, so " +
			"its choices do not rotate.",
		Source: sourceBackhand, Example: "byRoundRobin",
		Make: makeByRoundRobin,
	}
}

func makeByRoundRobin(*Args) Step {
	r := new(rotation)
	return Step{
		balances: true,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			if i := r.next(req, in, (*node.Member).Weight); i > 0 {
				// Rotate the list, so that the members after the chosen one follow it.
				slices.Reverse(in[:i])
				slices.Reverse(in[i:])
				slices.Reverse(in)
			}
			return in
		},
		Note: func(_ *Request, m *node.Member) string { return fmt.Sprintf("weight %g", m.Weight()) },
	}
}

// A rotation is the state of a smooth weighted round robin. The zero value is ready for use, and it
// is safe for concurrent use.
type rotation struct{ count atomic.Uint64 }

// next returns the index of the member whose turn it is, or -1 if no weight is positive. It skips
// members in connect backoff while others remain. Callers must pass the members in a stable order.
//
// Retries, explanations and calls with a single member do not advance the rotation.
func (r *rotation) next(req *Request, in []*node.Member, weight func(*node.Member) float64) int {
	turn := req.farm().Front >> 32 // small enough for exact floating-point arithmetic
	switch {
	case len(req.tried) > 0:
		// If a retry used up the next turn, a failing member's turn would come again sooner.
		turn = uint64(req.Rand.Uint32())
	case req.explaining || len(in) < 2:
		turn += r.count.Load()
	default:
		turn += r.count.Add(1) - 1
	}
	if !req.farm().AllReachable(req.Now) {
		i := findTurn(turn, in, func(m *node.Member) float64 {
			if m.Live.Unreachable(req.Now) {
				return 0
			}
			return weight(m)
		})
		if i >= 0 {
			return i
		}
	}
	return findTurn(turn, in, weight)
}

// findTurn returns the index of the member that gets the given turn, or -1 if no weight is
// positive. It calls weight at most about three times per member.
//
// The turns are divided between the two halves of the list by Webster's method, then between the
// halves of each half, and so on. Each division is off by at most half a turn, and whole weights
// are met exactly in every run of as many turns as their sum.
func findTurn(turn uint64, in []*node.Member, weight func(*node.Member) float64) int {
	if len(in) == 0 {
		return -1
	}
	first := weight(in[0])
	if first > 0 && !slices.ContainsFunc(in, func(m *node.Member) bool { return weight(m) != first }) {
		return int(turn % uint64(len(in)))
	}
	start, n := 0, float64(turn)
	for len(in) > 1 {
		half := len(in) / 2
		left, right := sumWeights(in[:half], weight), sumWeights(in[half:], weight)
		// The left half gets this many of the turns before turn n, and of those up to it.
		before := math.Round(n * left / (left + right))
		after := math.Round((n + 1) * left / (left + right))
		if right == 0 || after > before {
			in, n = in[:half], before
		} else {
			in = in[half:]
			n = n - before
			start = start + half
		}
	}
	if weight(in[0]) > 0 {
		return start
	}
	return -1
}

// sumWeights returns the sum of the members' positive weights.
func sumWeights(in []*node.Member, weight func(*node.Member) float64) (sum float64) {
	for _, m := range in {
		if w := weight(m); w > 0 {
			sum += w
		}
	}
	return sum
}
