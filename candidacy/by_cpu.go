package candidacy

import (
	"fmt"
	"math"

	"backhand/gossip/node"
)

func byCPU() Spec {
	return Spec{
		Name: "byCPU", Usage: "byCPU",
		Doc: "Sorts by CPU idle time, most idle first. Idle time is measured between the last " +
			"two beats. Static servers come last and keep their order.",
		Source: sourceWhitePaper, Example: "byCPU",
		Make: makeByCPU,
	}
}

func makeByCPU(*Args) Step {
	busy := func(m *node.Member) float64 {
		if m.Node == nil {
			return math.Inf(1)
		}
		return predictedRequests(m)/float64(max(1, m.Node.Stats.CPUs)) - m.Node.Stats.CPUIdle
	}
	return Step{
		Sorts: true,
		Run:   func(_ *Request, in []*node.Member) []*node.Member { return sortBy(in, busy) },
		First: func(_ *Request, in []*node.Member) []*node.Member { return moveMinToFront(in, busy) },
		Note: func(_ *Request, m *node.Member) string {
			if m.Node == nil {
				return "CPU idle unknown"
			}
			idle := fmt.Sprintf("idle %.0f%%", 100*m.Node.Stats.CPUIdle)
			if n := predictedRequests(m); n > 0 {
				return idle + fmt.Sprintf(" - %.0f predicted on %d CPUs", n, max(1, m.Node.Stats.CPUs))
			}
			return idle
		},
	}
}
