package candidacy

import (
	"fmt"

	"backhand/gossip/node"
)

func byBusyChildren() Spec {
	return Spec{
		Name: "byBusyChildren", Usage: "byBusyChildren [BIAS]",
		Doc: "Sorts by the number of busy workers, fewest first. Workers are the origin's " +
			"processes or threads. If the origin does not report them, its in-flight requests " +
			"are used. For a static server, this host's in-flight requests to it are used.\n\n" +
			"BIAS (an integer, default 0) is subtracted from this host's count, to prefer " +
			"serving locally.",
		Source: sourceBuiltinsH + "; BIAS is not confirmed by that source", Example: "byBusyChildren 2",
		Make: makeByBusyChildren,
	}
}

func makeByBusyChildren(a *Args) Step {
	bias := float64(a.Int("BIAS", 0, 0))
	busy := func(req *Request, m *node.Member) float64 {
		if m.Self {
			return busyChildren(req, m) - bias
		}
		return busyChildren(req, m)
	}
	return Step{
		Sorts: true,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			return sortBy(in, func(m *node.Member) float64 { return busy(req, m) })
		},
		First: func(req *Request, in []*node.Member) []*node.Member {
			return moveMinToFront(in, func(m *node.Member) float64 { return busy(req, m) })
		},
		Note: func(req *Request, m *node.Member) string {
			if m.Service == nil {
				return fmt.Sprintf("%.0f busy", req.Under(m))
			}
			return fmt.Sprintf("%d busy", reportedBusyWorkers(m)) + predictionNote(m) + biasNote(m, bias)
		},
	}
}

func busyChildren(req *Request, m *node.Member) float64 {
	if m.Service == nil {
		return req.Under(m)
	}
	return float64(reportedBusyWorkers(m)) + predictedRequests(m)
}

// reportedBusyWorkers returns the busy workers in the member's last beat. Many origins, such as
// nginx, report no worker limit. For those it uses the larger of Busy and InFlight, because an
// agent that only sends beats sees no requests except those on the origin's status page.
func reportedBusyWorkers(m *node.Member) int {
	if m.Service.Workers > 0 {
		return m.Service.Busy
	}
	return max(m.Service.Busy, m.Service.InFlight)
}
