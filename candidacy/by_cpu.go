package candidacy

import (
	"fmt"
	"math"

	"backhand/gossip/node"
)

func byCPU() Spec {
	return Spec{
		Name: "byCPU", Usage: "byCPU",
		Doc: "Sorts by CPU idle time less active requests, most idle first. Idle time is measured " +
			"between the last two beats. Each active request subtracts its share of the member's " +
			"capacity: 25% if that is 4. Static servers follow the nodes and keep their order. " +
			"Failing members come last.",
		Source: sourceWhitePaper, Example: "byCPU",
		Make: makeByCPU,
	}
}

func makeByCPU(*Args) Step {
	sorter := &loadSorter{
		load: func(s scoring, m *node.Member) float64 {
			if m.Node == nil {
				return math.Inf(1)
			}
			l, stats := s.requestLoad(m), &m.Node.Stats
			return l.active/m.Capacity() + l.predicted/float64(max(1, stats.CPUs)) - stats.CPUIdle
		},
		note: func(s scoring, m *node.Member) string {
			if m.Node == nil {
				return "CPU idle unknown"
			}
			l, stats := s.requestLoad(m), &m.Node.Stats
			note := fmt.Sprintf("idle %.0f%% - %.4g active of %.4g", 100*stats.CPUIdle, l.active, m.Capacity())
			if l.predicted > 0 {
				note += fmt.Sprintf(" - %.0f predicted on %d CPUs", l.predicted, max(1, stats.CPUs))
			}
			return note
		},
	}
	return sorter.step()
}
