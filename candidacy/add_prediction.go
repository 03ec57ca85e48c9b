package candidacy

import (
	"fmt"

	"backhand/gossip/node"
)

func addPrediction() Spec {
	return Spec{
		Name: "addPrediction", Usage: "addPrediction",
		Doc: "Adds each request to the chosen member's reported load until its next beat. This " +
			"stops one load balancer from sending every request to the member that last looked " +
			"idle. It does not see requests from other load balancers.\n\n" +
			"Each request adds 1 to the load average (byLoad, byCost), one busy worker " +
			"(byBusyChildren) and one busy CPU (byCPU). Static servers have no beats; this " +
			"host's in-flight requests to them are counted anyway.\n\n" +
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
		OnlyFirst: true,
	}
}

// predictedRequests returns the requests that addPrediction counted since the member's last beat.
func predictedRequests(m *node.Member) float64 { return float64(m.Live.Predicted(m.Node.Sequence)) }

// predictionNote describes the predicted load for Explain.
func predictionNote(m *node.Member) string {
	if m.Node == nil || predictedRequests(m) == 0 {
		return ""
	}
	return fmt.Sprintf(" + %.0f predicted", predictedRequests(m))
}
