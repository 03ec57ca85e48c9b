package candidacy

import (
	"fmt"

	"backhand/gossip/node"
)

func byBusyChildren() Spec {
	return Spec{
		Name: "byBusyChildren", Usage: "byBusyChildren [BIAS]",
		Doc: "Sorts by the number of busy workers, fewest first. Workers are the origin's " +
			"processes or threads. The requests that are active now replace those that were " +
			"active at the last beat. For a static server, or an origin that reports no workers, " +
			"only active requests count. Failing members come last.\n\n" +
			"BIAS (an integer, default 0) is subtracted from this host's count, to prefer " +
			"serving locally.",
		Source: sourceBuiltinsH + "; BIAS is not confirmed by that source", Example: "byBusyChildren 2",
		Make: makeByBusyChildren,
	}
}

func makeByBusyChildren(a *Args) Step {
	bias := float64(a.Int("BIAS", 0, 0))
	sorter := &loadSorter{
		load: func(s scoring, m *node.Member) float64 {
			l := s.requestLoad(m)
			return s.otherBusyWorkers(m, l.active) + l.total() - biasFor(m, bias)
		},
		note: func(s scoring, m *node.Member) string {
			l := s.requestLoad(m)
			return fmt.Sprintf("%.4g busy", s.otherBusyWorkers(m, l.active)) + l.note() + biasNote(m, bias)
		},
	}
	return sorter.step()
}

// otherBusyWorkers returns the busy workers in the member's last beat that the given estimate of
// its active requests does not replace.
func (s *scoring) otherBusyWorkers(m *node.Member, active float64) float64 {
	if m.Service == nil {
		return 0
	}
	busy := float64(reportedBusyWorkers(m))
	at := m.Live.LastHeard().At
	if at != 0 && !s.farm.Uncertain && (s.now-at <= int64(reportedLoadTTL) || at >= node.Nanos(m.Node.Heard)) {
		return max(busy-float64(m.Service.Active()), 0)
	}
	// Without a recent load report, only the change in this agent's own requests is known.
	current := max(busy-s.weight*float64(m.Live.ActiveAtBeat()), 0) + s.weight*s.req.Under(m)
	return max(current-active, 0)
}

// reportedBusyWorkers returns the busy workers in the member's last beat. Many origins, such as
// nginx, report no worker limit. For those it uses the larger of Busy and InFlight, because an
// agent that only sends beats sees no requests except those on the origin's status page.
func reportedBusyWorkers(m *node.Member) int {
	if m.Service.Workers > 0 {
		return m.Service.Busy
	}
	waiting := max(m.Service.InFlight-m.Service.Active(), 0) // such an origin needs no worker for them
	return max(m.Service.Busy, m.Service.InFlight) - waiting
}
