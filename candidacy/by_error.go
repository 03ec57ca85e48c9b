package candidacy

import (
	"fmt"
	"time"

	"backhand/gossip/node"
)

const defaultErrorWindow = 5 * time.Second

func byError() Spec {
	return Spec{
		Name: "byError", Usage: "byError [SECONDS]",
		Doc: "Makes later steps avoid unhealthy members (passive health checking). It drops no " +
			"candidates itself.\n\n" +
			"- byTraffic avoids demoted members. A member is demoted for a class of requests " +
			"when it returns far more errors, 4xx responses or redirects for them than its " +
			"farm.\n" +
			"- Each error counts as an in-flight request for SECONDS (default 5, at most 60) or " +
			"until the member's next success, unless the other members fail too. This affects " +
			"byTraffic, byWater, byLoad, byCPU, byBusyChildren and byCost.\n" +
			"- Overdue requests also count as extra load, so a stalled or slow member stops " +
			"receiving new requests.\n\n" +
			"Errors are failed connections, timeouts, responses that are truncated, too large or " +
			"not HTTP, and the statuses in the route's `error_on`. The gRPC statuses UNKNOWN, " +
			"INTERNAL and DATA_LOSS count as 500, and UNAVAILABLE as 503.",
		Source: sourceBackhand, Example: "byError 5s",
		Make: makeByError,
	}
}

func makeByError(a *Args) Step {
	window := a.Seconds("SECONDS", defaultErrorWindow, node.MaxPending)
	return Step{
		Ahead: Again, Sifts: true, // drops no candidates
		Run: func(req *Request, in []*node.Member) []*node.Member {
			req.ErrorWindow = window
			return in
		},
		Note: func(req *Request, m *node.Member) string {
			switch avoided := m.Penalty(req.class()).Failing; {
			case avoided && m.Demoted.IsZero():
				return "skipped to see whether other members also return 4xx or redirects"
			case avoided:
				return "demoted for its response statuses"
			case !m.Demoted.IsZero():
				return "demoted for other requests, or due for a trial"
			}
			if n := m.Live.RecentErrors(req.Now, window); n > 0 {
				return fmt.Sprintf("%d failed", n)
			}
			if n := m.Live.Overdue(req.Now); n > 0 {
				return fmt.Sprintf("%d overdue", n)
			}
			return ""
		},
	}
}

// errorLoad returns the load that byError adds for the member's recent errors and overdue requests.
// One overdue request may just be expensive, and counts twice; several make the member look full.
// The penalty is finite, so that after a false alarm the member is still used once others are busy.
func (r *Request) errorLoad(m *node.Member) float64 {
	if m.Live.IsCalm() {
		return 0
	}
	return r.countErrorLoad(m)
}

// countErrorLoad is the part of errorLoad that is too large to be inlined.
func (r *Request) countErrorLoad(m *node.Member) float64 {
	if r.ErrorWindow == 0 {
		return 0
	}
	load := float64(m.Live.RecentErrors(r.Now, r.ErrorWindow))
	if r.rankedByTraffic && !m.Demoted.IsZero() && !m.Live.Unreachable(r.Now) {
		load = 0 // byTraffic knows which classes fail, and the others are not affected
	}
	if n := m.Live.Overdue(r.Now); n == 1 {
		load++
	} else if n > 1 {
		load += float64(n) * max(4, m.Capacity())
	}
	return load
}

// penalty returns the member's penalty. Errors count only if the chain has byError.
func (r *Request) penalty(m *node.Member, c node.Class) node.Penalty {
	p := m.Penalty(c)
	if r.ErrorWindow == 0 {
		p.Failing, p.Down = false, false
	}
	return p
}
