package node

import (
	"math"
	"time"
)

const (
	// minBacklogDuration is how long the active requests must take to finish for a limit to apply.
	minBacklogDuration = time.Second
	// minBaselineSamples is how many responses it takes to know the origin's normal behaviour.
	minBaselineSamples = 24
	// calmPeriod is how long the origin must stay below the limit for the limit to be lifted.
	calmPeriod = 2 * time.Second
	// maxLimitSuspension is how long the limit can stay suspended while concurrency stays high.
	maxLimitSuspension = time.Minute
)

// limiter protects an origin from more concurrent requests than it can use. It has no limit until
// there is evidence of overload, and lowers only a loose one. The Meter's mutex guards it.
type limiter struct {
	limit int // maximum active requests; 0 means no limit
	queue waitQueue
	// isLoose says that the limit is twice what the origin needs. Queueing delays cheap requests
	// behind costly ones, which pays only if the origin thrashes or clients give up.
	isLoose bool

	// The origin's state when it last had no backlog.
	slots           float64
	baselineSamples float64 // completions seen without a backlog
	throughput      float64 // requests per second, averaged over several seconds

	// Evidence collected since then; old events lose weight.
	elapsed, arrivals, completions float64
	work                           float64 // sum of the arrivals' typical times
	slowdown                       average // logarithms of response times relative to the typical ones

	// The limit is suspended when the origin contradicts the model of a saturated server.
	suspendedAt, suspendedUntil time.Duration

	calmAt             time.Duration // when the origin last had no backlog
	unlimited, limited average       // slowdowns since then, see isIneffective
	busiest            *classState   // the class with the most requests in flight

	abandoned   float64       // recent share of requests whose clients gave up after a long wait
	collapsedAt time.Duration // when that share rose above a half
	timeout     float64       // the last such wait in seconds

	expectedThroughput float64 // throughput that the limit must sustain
	deficit            float64 // completions short of expectedThroughput
	limitReachedAt     time.Duration
}

// addSample records the slowdown of a successful request.
func (l *limiter) addSample(r *Metered, c *classState, slowdown float64) {
	if l.limit == 0 || r.waiter != nil {
		l.slowdown.add(slowdown)
	}
	if c.backlogSince != l.calmAt {
		c.backlogSince, c.backlog = l.calmAt, average{}
	}
	if r.waiter != nil {
		l.limited.add(slowdown - math.Log(float64(r.concurrency))/2)
	} else if r.concurrency > max(l.limit, limitForCapacity(l.slots)) {
		l.unlimited.add(slowdown - math.Log(float64(r.concurrency))/2)
		c.backlog.add(slowdown)
	}
}

// addEnd records whether the client of a request at the origin gave up after a long wait.
func (l *limiter) addEnd(now time.Duration, abandoned bool, seconds float64) {
	const memory = 16 // requests
	if !l.isCollapsed() {
		l.collapsedAt = now
	}
	if l.abandoned -= l.abandoned / memory; abandoned {
		l.abandoned, l.timeout = l.abandoned+1.0/memory, seconds
	}
}

// isCollapsed reports whether the origin mostly works for clients that have left.
func (l *limiter) isCollapsed() bool { return l.abandoned > 0.5 }

// limitForCapacity returns a limit that keeps an origin with that many slots busy. The margin
// allows for an estimate that is too low, and for requests in transit.
func limitForCapacity(slots float64) int { return int(math.Ceil(1.5*slots)) + 1 }

// adjustLimit updates the limit after dt seconds without an event.
func (m *Meter) adjustLimit(dt float64) {
	const throughputMemory, evidenceMemory = 8, 4 // seconds
	l, active := &m.limiter, m.active()
	switch {
	case !m.options.Protect:
	case l.limit > 0:
		m.checkLimit(dt)
	case active <= limitForCapacity(min(l.slots, m.slots)) && !m.limitSuspended() || l.slots == 0:
		if l.slots = m.slots; l.elapsed == 0 {
			l.baselineSamples += l.completions
		}
		l.throughput += (l.completions - l.throughput*(l.elapsed+dt)) /
			(min((m.updatedAt-m.firstRequestAt).Seconds(), throughputMemory) + l.elapsed + dt)
		l.decayEvidence(0)
		l.unlimited, l.limited, l.calmAt = average{}, average{}, m.updatedAt
	default:
		if l.elapsed += dt; l.elapsed > max(evidenceMemory, 16*m.meanCost) {
			l.decayEvidence(0.5)
		}
		m.detectOverload(active)
	}
}

// detectOverload sets a limit if the origin's high concurrency is an overload. It takes twice the
// limit, about three times the capacity, so that an ordinary burst is not queued.
func (m *Meter) detectOverload(active int) {
	l := &m.limiter
	limit := limitForCapacity(min(l.slots, m.slots))
	switch {
	case l.isCollapsed() && (l.arrivals > 1.5*l.throughput*l.elapsed || (m.updatedAt-l.collapsedAt).Seconds() > l.timeout):
		// After a long stall, the origin may never catch up with the work of clients that have left.
		l.expectedThroughput, l.suspendedUntil, l.unlimited = 0, 0, average{}
		l.setLimit(limit, m.updatedAt)
	case l.baselineSamples < minBaselineSamples || m.updatedAt-m.firstRequestAt < calmPeriod:
		l.slots = m.slots
	case m.limitSuspended():
		if active > limit {
			l.suspendedUntil = min(m.updatedAt+2*calmPeriod, l.suspendedAt+maxLimitSuspension)
		}
	case l.stalled() || m.hasIdleCrowd():
		m.suspendLimit()
	case active >= 2*limit && l.saturated(active):
		l.expectedThroughput = max(l.throughput, (l.completions-math.Sqrt(l.completions))/l.elapsed)
		keptThroughput := l.completions >= l.throughput*l.elapsed
		if l.setLimit(limit, m.updatedAt); keptThroughput {
			l.limit, l.isLoose = 2*limit, true
		}
	}
}

func (l *limiter) setLimit(limit int, now time.Duration) {
	l.limit, l.isLoose, l.deficit, l.limitReachedAt = limit, false, 0, now
	l.decayEvidence(0)
}

// suspendLimit lifts the limit, and keeps it off until the backlog is gone.
func (m *Meter) suspendLimit() {
	l := &m.limiter
	l.limit, l.suspendedAt, l.suspendedUntil = 0, m.updatedAt, m.updatedAt+2*calmPeriod
}

func (m *Meter) limitSuspended() bool { return m.updatedAt < m.limiter.suspendedUntil }

// decayEvidence multiplies the weight of the evidence by keep.
func (l *limiter) decayEvidence(keep float64) {
	l.elapsed, l.arrivals, l.completions = keep*l.elapsed, keep*l.arrivals, keep*l.completions
	l.work, l.slowdown = keep*l.work, average{keep * l.slowdown.count, keep * l.slowdown.sum}
}

// stalled reports whether throughput has dropped without a rise in arrivals, as it does when a
// database slows down. Such an origin needs more concurrency, not less.
func (l *limiter) stalled() bool {
	usual := l.throughput * l.elapsed
	return usual-l.completions > max(6, usual/2) && l.arrivals+l.completions <= 2*usual
}

// saturated reports whether more demand has raised response times instead of throughput.
func (l *limiter) saturated(active int) bool {
	slow := l.slowdown.count >= 6 && l.slowdown.exceeds(1.3*math.Exp(0.7/math.Sqrt(l.slowdown.count)))
	// An origin that thrashes returns too few responses to measure. Half would be back by now.
	overdue := l.elapsed*l.arrivals >= 2*l.work && l.completions < l.arrivals/3 &&
		(l.slowdown.count < 3 || l.slowdown.exceeds(1.2))
	return (slow || overdue) && l.arrivals+l.completions > 2*l.throughput*l.elapsed &&
		float64(active) >= l.completions/l.elapsed*minBacklogDuration.Seconds()
}

// checkLimit raises or lifts a limit that costs throughput or is no longer needed.
func (m *Meter) checkLimit(dt float64) {
	l := &m.limiter
	if l.queue.Len() > 0 && !l.isCollapsed() {
		l.deficit += 0.7 * l.expectedThroughput * dt
	}
	l.deficit, l.completions = max(l.deficit-l.completions, 0), 0
	switch measured := l.slowdown.count >= 8; {
	case l.deficit > max(8, l.expectedThroughput/4), l.isIneffective() && !l.isCollapsed():
		m.suspendLimit()
	case l.isLoose && l.abandoned > 0.05:
		l.setLimit(l.limit/2, m.updatedAt)
	case measured && l.queue.Len() > 0 && !l.slowdown.exceeds(1.15): // the origin has idle workers
		l.setLimit(l.limit+l.limit/2+1, m.updatedAt)
	case measured:
		l.decayEvidence(0)
	case m.active() >= l.limit:
		l.limitReachedAt = m.updatedAt
	case m.updatedAt-l.limitReachedAt > calmPeriod:
		l.limit = 0
	}
	m.admitQueued()
}

// isAtLimit reports whether the origin has as many requests as the limit allows.
func (m *Meter) isAtLimit() bool { return m.limiter.limit > 0 && m.active() >= m.limiter.limit }

// mustQueue reports whether a new request has to wait. If one class makes up most of the backlog,
// it may have workers of its own, so the others pass until they are a crowd themselves.
func (m *Meter) mustQueue(c *classState) bool {
	l := &m.limiter
	keptSpeed := c.backlogSince == l.calmAt && c.backlog.count >= 6 && !c.backlog.exceeds(1.35)
	if !m.isAtLimit() || keptSpeed {
		return false
	}
	others := m.inFlight - m.waiting - l.busiest.inFlight
	return c == l.busiest || 2*others > l.busiest.inFlight || others >= 2*l.limit
}

// admitQueued starts as many queued requests as the limit allows.
func (m *Meter) admitQueued() {
	for l := &m.limiter; l.queue.Len() > 0 && !m.isAtLimit(); {
		m.admitWaiter(l.queue.next(m.updatedAt))
	}
}

// admitWaiter moves a request from the queue to the origin.
func (m *Meter) admitWaiter(w *waiter) {
	m.limiter.queue.remove(w)
	w.requestStart = requestStart{m.updatedAt, m.active(), m.ended}
	if w.wake != nil {
		w.wake()
	}
}

// average is a mean with the number of its samples.
type average struct{ count, sum float64 }

func (a *average) add(v float64) { a.count, a.sum = a.count+1, a.sum+v }

// exceeds reports whether the mean, which is a logarithm, is above that of factor.
func (a average) exceeds(factor float64) bool { return a.sum > a.count*math.Log(factor) }

// isIneffective reports whether the origin is slow for a reason other than its concurrency. Under a
// limit, a saturated origin responds faster in proportion to the drop in concurrency. This one has
// gained clearly less than half of that.
func (l *limiter) isIneffective() bool {
	a, b := l.unlimited, l.limited
	return a.count >= 6 && b.count >= 8 && b.sum/b.count > a.sum/a.count+0.2*math.Sqrt(1/a.count+1/b.count)
}
