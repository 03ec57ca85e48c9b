package candidacy

import (
	"fmt"
	"math"

	"backhand/gossip/node"
)

func byLoad() Spec {
	return Spec{
		Name: "byLoad", Usage: "byLoad [BIAS]",
		Doc: "Sorts by the 1-minute load average plus active requests, lowest first. The load " +
			"average is from the last beat, and active requests are counted as in byTraffic. " +
			"Static servers follow the nodes and keep their order. Failing members come last.\n\n" +
			"BIAS (default 0) is subtracted from this host's load, to allow for the cost of " +
			"forwarding a request. 0.5 is a reasonable value.",
		Source: sourceWhitePaper + "; BIAS: " + sourceApacheBook, Example: "byLoad 0.5",
		Make: makeByLoad,
	}
}

func makeByLoad(a *Args) Step {
	bias := a.Float("BIAS", 0, 0)
	sorter := &loadSorter{
		load: func(s scoring, m *node.Member) float64 {
			if m.Node == nil {
				return math.Inf(1)
			}
			return m.Node.Stats.Load1 + s.requestLoad(m).total() - biasFor(m, bias)
		},
		note: func(s scoring, m *node.Member) string {
			if m.Node == nil {
				return "load unknown"
			}
			return fmt.Sprintf("load %.2f", m.Node.Stats.Load1) + s.requestLoad(m).note() + biasNote(m, bias)
		},
	}
	return sorter.step()
}

// biasFor returns bias if the member is this host, and otherwise 0.
func biasFor(m *node.Member, bias float64) float64 {
	if m.Self {
		return bias
	}
	return 0
}

// biasNote describes the bias in favor of this host for Explain.
func biasNote(m *node.Member, bias float64) string {
	if biasFor(m, bias) == 0 {
		return ""
	}
	return fmt.Sprintf(" - %v for this host", bias)
}
