package candidacy

import (
	"fmt"
	"math"

	"backhand/gossip/node"
)

func byLoad() Spec {
	return Spec{
		Name: "byLoad", Usage: "byLoad [BIAS]",
		Doc: "Sorts by the 1-minute load average, lowest first. Static servers come last and " +
			"keep their order.\n\n" +
			"BIAS (default 0) is subtracted from this host's load, to allow for the cost of " +
			"forwarding a request. 0.5 is a reasonable value.",
		Source: sourceWhitePaper + "; BIAS: " + sourceApacheBook, Example: "byLoad 0.5",
		Make: makeByLoad,
	}
}

func makeByLoad(a *Args) Step {
	bias := a.Float("BIAS", 0, 0)
	load := func(m *node.Member) float64 {
		switch {
		case m.Node == nil:
			return math.Inf(1)
		case m.Self:
			return m.Node.Stats.Load1 + predictedRequests(m) - bias
		}
		return m.Node.Stats.Load1 + predictedRequests(m)
	}
	return Step{
		Sorts: true,
		Run:   func(_ *Request, in []*node.Member) []*node.Member { return sortBy(in, load) },
		First: func(_ *Request, in []*node.Member) []*node.Member { return moveMinToFront(in, load) },
		Note: func(_ *Request, m *node.Member) string {
			if m.Node == nil {
				return "load unknown"
			}
			return fmt.Sprintf("load %.2f", m.Node.Stats.Load1) + predictionNote(m) + biasNote(m, bias)
		},
	}
}

// biasNote describes the bias in favor of this host for Explain.
func biasNote(m *node.Member, bias float64) string {
	if !m.Self || bias == 0 {
		return ""
	}
	return fmt.Sprintf(" - %v for this host", bias)
}
