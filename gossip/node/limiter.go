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
	// drainTimeout is how long an origin is given to finish the work of clients that have left.
	drainTimeout = 10 * time.Second
)

// limiter protects an origin from more concurrent requests than it can use. It has no limit until
// there is evidence of overload, and never lowers one. The Meter's mutex guards it.
type limiter struct {
	enabled bool
	limit   int // maximum active requests; 0 means no limit
	queue   waitQueue

	// The origin's state when it last had no backlog.
	slots           float64
	baselineSamples float64 // completions seen without a backlog
	throughput      float64 // requests per second, averaged over several seconds

	// Evidence collected since then; old events lose weight.
	elapsed, arrivals, completions, timeouts float64
	work                                     float64 // sum of the arrivals' typical times
	samples, slowdown                        float64 // count and sum of slowdowns, see capacityFit

	// The limit is suspended when the origin contradicts the model of a saturated server.
	suspendedAt, suspendedUntil time.Duration

	effect limitEffect // since the origin last had no backlog

	queued, skipped    int     // requests that entered the queue, and that then skipped it
	expectedThroughput float64 // throughput that the limit must sustain
	deficit            float64 // completions short of expectedThroughput
	limitReachedAt     time.Duration
	drainDeadline      time.Duration // until then, low throughput is not blamed on the limit
}

// addSample records the slowdown of a successful request.
func (l *limiter) addSample(r *Metered, slowdown float64) {
	if l.limit == 0 || r.waiter != nil {
		l.samples++
		l.slowdown += slowdown
	}
	l.addEffect(r, slowdown)
}

// addEffect adds a request to the comparison of response times with and without a limit.
func (l *limiter) addEffect(r *Metered, slowdown float64) {
	if r.concurrency > max(l.limit, limitForCapacity(l.slots)) {
		l.effect.unlimited.add(r.concurrency, slowdown)
	} else if r.waiter != nil {
		l.effect.limited.add(r.concurrency, slowdown)
	}
}

// limitForCapacity returns a limit that keeps an origin with that many slots busy.
func limitForCapacity(slots float64) int { return int(math.Ceil(1.5*slots)) + 1 }

// adjustLimit updates the limit after dt seconds without an event.
func (m *Meter) adjustLimit(dt float64) {
	const throughputMemory, evidenceMemory = 8, 4 // seconds
	l, active := &m.limiter, m.active()
	switch {
	case !l.enabled:
	case l.limit > 0:
		m.checkLimit(dt)
	case active <= limitForCapacity(min(l.slots, m.slots)) && !m.limitSuspended() || l.slots == 0:
		if l.slots = m.slots; l.elapsed == 0 {
			l.baselineSamples += l.completions
		}
		l.throughput += (l.completions - l.throughput*(l.elapsed+dt)) /
			(min((m.updatedAt-m.firstRequestAt).Seconds(), throughputMemory) + l.elapsed + dt)
		l.decayEvidence(0)
		l.effect = limitEffect{}
	default:
		if l.elapsed += dt; l.elapsed > max(evidenceMemory, 16*m.meanCost) {
			l.decayEvidence(0.5)
		}
		m.detectOverload(active)
	}
}

// detectOverload sets a limit if the origin's high concurrency is an overload.
func (m *Meter) detectOverload(active int) {
	l := &m.limiter
	limit := limitForCapacity(min(l.slots, m.slots))
	switch {
	case l.collapsed():
		l.expectedThroughput, l.drainDeadline = l.throughput, m.updatedAt+drainTimeout
		l.setLimit(limit, m.updatedAt)
	case l.baselineSamples < minBaselineSamples || m.updatedAt-m.firstRequestAt < calmPeriod:
		l.slots = m.slots
	case m.limitSuspended() && l.effect.isEffective(): // the limit was lifted in error
		l.setLimit(limit, m.updatedAt)
		l.drainDeadline = m.updatedAt + drainTimeout
	case m.limitSuspended():
		if active > limit {
			l.suspendedUntil = min(m.updatedAt+2*calmPeriod, l.suspendedAt+maxLimitSuspension)
		}
	case l.stalled() || m.turnover.isLow():
		m.suspendLimit()
	case l.samples >= 16 && l.elapsed >= 4*m.meanCost && !l.slowerThan(1.2):
		l.slots = m.slots // the origin has kept its speed
	case active >= 2*limit && l.saturated(active):
		l.expectedThroughput = max(l.throughput, (l.completions-math.Sqrt(l.completions))/l.elapsed)
		l.setLimit(limit, m.updatedAt)
	}
}

func (l *limiter) setLimit(limit int, now time.Duration) {
	l.limit, l.deficit, l.limitReachedAt, l.queued, l.skipped = limit, 0, now, 0, 0
	l.decayEvidence(0)
}

// suspendLimit lifts the limit, and keeps it off until the backlog is gone or clients time out.
func (m *Meter) suspendLimit() {
	l := &m.limiter
	l.limit, l.suspendedAt, l.suspendedUntil = 0, m.updatedAt, m.updatedAt+2*calmPeriod
}

func (m *Meter) limitSuspended() bool { return m.updatedAt < m.limiter.suspendedUntil }

// decayEvidence multiplies the weight of the evidence by keep.
func (l *limiter) decayEvidence(keep float64) {
	l.elapsed, l.arrivals, l.completions = keep*l.elapsed, keep*l.arrivals, keep*l.completions
	l.work *= keep
	l.timeouts, l.samples, l.slowdown = keep*l.timeouts, keep*l.samples, keep*l.slowdown
}

// slowerThan reports whether responses take more than factor times their typical time.
func (l *limiter) slowerThan(factor float64) bool { return l.slowdown > l.samples*math.Log(factor) }

// demandDriven reports whether the backlog comes from more arrivals rather than fewer completions.
func (l *limiter) demandDriven() bool { return l.arrivals+l.completions > 2*l.throughput*l.elapsed }

// stalled reports whether throughput has dropped by itself, as it does when a database slows down.
// Such an origin needs more concurrency, not less.
func (l *limiter) stalled() bool {
	usual := l.throughput * l.elapsed
	return usual-l.completions > max(6, usual/2) && !l.demandDriven()
}

// saturated reports whether more demand has raised response times instead of throughput.
func (l *limiter) saturated(active int) bool {
	slow := l.samples >= 6 && l.slowerThan(1.3*math.Exp(0.7/math.Sqrt(l.samples)))
	// An origin that thrashes returns too few responses to measure. Half would be back by now.
	overdue := l.elapsed*l.arrivals >= 2*l.work && l.completions < l.arrivals/3 &&
		(l.samples < 3 || l.slowerThan(1.2))
	return (slow || overdue) && l.demandDriven() &&
		float64(active) >= l.completions/l.elapsed*minBacklogDuration.Seconds()
}

// collapsed reports whether nearly all requests time out, so that a limit can make nothing worse.
func (l *limiter) collapsed() bool { return l.timeouts >= 8 && l.timeouts >= 4*l.samples }

// originCallsItself reports whether many requests skip the queue. The admitted requests then mostly
// wait for those, so their number does not show how busy the origin is.
func (l *limiter) originCallsItself() bool { return l.skipped >= 3 && 5*l.skipped > l.queued }

// checkLimit raises or lifts a limit that costs throughput or is no longer needed.
func (m *Meter) checkLimit(dt float64) {
	l := &m.limiter
	if l.timeouts > 0 && m.updatedAt < l.drainDeadline {
		l.drainDeadline = m.updatedAt + drainTimeout
	}
	if l.queue.Len() > 0 && m.updatedAt >= l.drainDeadline {
		l.deficit += 0.7 * l.expectedThroughput * dt
	}
	l.deficit = max(l.deficit-l.completions, 0)
	l.completions, l.timeouts = 0, 0
	switch measured := l.samples >= 12; {
	case l.deficit > max(8, l.expectedThroughput/4), l.originCallsItself():
		l.effect = limitEffect{} // these measurements must not bring the limit back
		m.suspendLimit()
	case m.updatedAt >= l.drainDeadline && l.effect.isIneffective():
		m.suspendLimit()
	case measured && l.queue.Len() > 0 && !l.slowerThan(1.15): // the origin has idle workers
		l.setLimit(l.limit+l.limit/4+1, m.updatedAt)
	case measured:
		l.decayEvidence(0)
	case m.active() >= l.limit:
		l.limitReachedAt = m.updatedAt
	case m.updatedAt-l.limitReachedAt > calmPeriod && m.updatedAt >= l.drainDeadline:
		l.limit = 0
	}
	m.admitQueued()
}

// mustQueue reports whether a new request has to wait.
func (m *Meter) mustQueue() bool { return m.limiter.limit > 0 && m.active() >= m.limiter.limit }

// admitQueued starts as many queued requests as the limit allows.
func (m *Meter) admitQueued() {
	for l := &m.limiter; l.queue.Len() > 0 && !m.mustQueue(); {
		m.admitWaiter(l.queue.next(m.updatedAt))
	}
}

// admitWaiter moves a request from the queue to the origin.
func (m *Meter) admitWaiter(w *waiter) {
	m.limiter.queue.remove(w)
	w.since, w.concurrency, w.endedAtStart = m.updatedAt, m.active(), m.turnover.ended
	if w.wake != nil {
		w.wake()
	}
}

// limitEffect compares response times with and without a concurrency limit. Without one, a
// saturated origin looks like one that has become slower while its traffic rose. With one, only a
// saturated origin responds faster, in proportion to the drop in concurrency.
type limitEffect struct{ unlimited, limited slowdownSums }

// slowdownSums sums requests' slowdowns (see capacityFit) and the logarithms of their concurrency.
type slowdownSums struct{ count, sum, logConcurrencySum float64 }

func (s *slowdownSums) add(level int, slowdown float64) {
	s.count++
	s.sum += slowdown
	s.logConcurrencySum += math.Log(float64(level))
}

// logReductions returns the logarithms of the factors by which the limit has cut response times and
// concurrency. ok is false if there are too few samples.
func (e *limitEffect) logReductions() (time, concurrency float64, ok bool) {
	u, l := e.unlimited, e.limited
	return u.sum/u.count - l.sum/l.count, u.logConcurrencySum/u.count - l.logConcurrencySum/l.count, u.count >= 6 && l.count >= 8
}

// isIneffective reports whether the origin is slow for a reason other than its concurrency.
func (e *limitEffect) isIneffective() bool {
	const tooSlow = 4 // times the typical response time; about 2 is normal at the limit
	time, concurrency, ok := e.logReductions()
	stillSlow := e.limited.count >= 4 && e.limited.sum > e.limited.count*math.Log(tooSlow)
	return !e.isEffective() && (stillSlow || ok && time < concurrency/2)
}

// isEffective reports whether the limit has clearly helped.
func (e *limitEffect) isEffective() bool {
	time, concurrency, ok := e.logReductions()
	return ok && concurrency > math.Ln2 && time > 0.8*concurrency
}
