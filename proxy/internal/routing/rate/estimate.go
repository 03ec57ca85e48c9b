package rate

import (
	"math"
	"time"
)

// reportGrace is how late a report may be and still be charged in full.
const reportGrace = 2 * time.Second

// estimate is a lower bound on the time at which a client's requests to all agents are paid off.
// It therefore never refuses a client that a single limiter for all of them would allow.
//
// For any time s, the true value is at least s plus the cost of all requests since s. A window
// holds one such bound, and accepts requests in any order.
type estimate struct {
	// exact restarts whenever the client has no debt, so it enforces the burst. With a small burst
	// it restarts too often to charge reports, which describe the past.
	exact window
	// lagging restarts only after reportGrace without debt, so it enforces the rate.
	lagging window
}

type window struct{ start, paidUntil time.Duration }

func newEstimate() estimate {
	empty := window{paidUntil: math.MinInt64}
	return estimate{empty, empty}
}

func (e *estimate) paidUntil() time.Duration { return max(e.exact.paidUntil, e.lagging.paidUntil) }

// charge adds requests, and then forgives the debt that would make the client wait too long.
func (e *estimate) charge(l *Limiter, s span, at time.Duration) {
	if s.count == 0 {
		return
	}
	limit := at + l.burstTolerance + max(maxWait, maxWaitIntervals*l.interval)
	cost := time.Duration(min(s.count, uint64(maxAge/l.interval))) * l.interval
	e.exact.charge(s.start, cost, 0, limit)
	e.lagging.charge(s.start, cost, reportGrace, limit)
}

func (w *window) charge(start, cost, grace, limit time.Duration) {
	if w.paidUntil < start-grace {
		*w = window{start - grace, start - grace}
	}
	// Requests from before the window have been paid off in part.
	w.paidUntil = min(w.paidUntil+max(0, cost-max(0, w.start-start)), limit)
}
