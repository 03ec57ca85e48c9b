package candidacy

import (
	"fmt"

	"backhand/gossip/node"
)

func addPrediction() Spec {
	return Spec{
		Name: "addPrediction", Usage: "addPrediction",
		Doc: "Adds each redirected request to the chosen member's load until its next beat. This " +
			"stops one front from redirecting every client to the member that last looked " +
			"idle. Proxied requests already count while they are active, and are not added again; " +
			"instead, nodes with equal load take turns. " +
			"The Athena API always predicts the members that it returns.\n\n" +
			"Each request adds 1 to the load average (byLoad, byCost), one busy worker " +
			"(byBusyChildren) and one busy CPU (byCPU). Static servers are not affected.\n\n" +
			"It does not change the candidates and can appear anywhere in the chain.",
		Source: sourceBuiltinsH + "; the amounts added are specific to backhand", Example: "addPrediction",
		Make: makeAddPrediction,
	}
}

func makeAddPrediction(*Args) Step {
	return Step{
		Ahead: Again, // drops no candidates
		Run: func(req *Request, in []*node.Member) []*node.Member {
			req.Predict = true
			return in
		},
		Note: func(_ *Request, m *node.Member) string {
			if m.Node == nil || predictedRequests(m) == 0 {
				return ""
			}
			return fmt.Sprintf("%.0f since its last beat", predictedRequests(m))
		},
		OnlyFirst: true, predicts: true, delivers: true,
	}
}

// predictedRequests returns the requests that addPrediction counted since the member's last beat.
func predictedRequests(m *node.Member) float64 { return float64(m.Live.Predicted(m.Node.Sequence)) }
