package candidacy

import (
	"fmt"
	"time"

	"backhand/gossip/node"
)

const (
	defaultSlowStart = 30 * time.Second
	maxSlowStart     = time.Hour
)

func bySlowStart() Spec {
	return Spec{
		Name: "bySlowStart", Usage: "bySlowStart [SECONDS]",
		Doc: "Ramps up the traffic to a new member over SECONDS. The default is 30. SECONDS can " +
			"also be a duration (`5m`), up to `1h`.\n\n" +
			"The ramp is linear: after a third of the time, the member is a candidate for a " +
			"random third of the requests. It starts when this host sees the member become " +
			"eligible: after it joins, restarts, recovers or stops draining. If all candidates " +
			"would be dropped, all are kept.",
		Source: ours, Example: "bySlowStart 30s",
		Make: makeBySlowStart,
	}
}

func makeBySlowStart(a *Args) Step {
	s := slowStart{length: a.Seconds("SECONDS", defaultSlowStart, maxSlowStart)}
	return Step{
		prefers: true,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			return prefer(in, func(m *node.Member) bool {
				part := s.part(req, m)
				return part >= 1 || req.Rand.Float64() < part
			})
		},
		Note: func(req *Request, m *node.Member) string {
			part := s.part(req, m)
			if part >= 1 {
				return ""
			}
			return fmt.Sprintf("eligible for %v, kept for %.0f%% of requests",
				time.Duration(part*float64(s.length)).Round(100*time.Millisecond), 100*part)
		},
		Why: "in slow start",
	}
}

// slowStart is bySlowStart with its argument.
type slowStart struct{ length time.Duration }

// part returns for which part of the requests the member stays; 1 or more for all.
func (s slowStart) part(req *Request, m *node.Member) float64 {
	since := m.Live.Since()
	if since.IsZero() {
		return 1 // nobody knows; it may be one that a session brought back
	}
	return max(0, float64(req.Now.Sub(since))/float64(s.length))
}

// prefer keeps those for whom keep holds; if it holds for nobody, it keeps all. keep is asked once of each, in their order.
func prefer(in []*node.Member, keep func(*node.Member) bool) []*node.Member {
	n := 0
	for _, m := range in {
		if keep(m) {
			in[n] = m
			n++
		}
	}
	if n == 0 {
		return in // nothing was written
	}
	clear(in[n:])
	return in[:n]
}
