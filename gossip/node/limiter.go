package node

import (
	"math"
	"time"
)

const (
	// minBacklog is the least time that the origin must need for its active requests to be limited.
	minBacklog = time.Second
	// minBaseline is how many responses it takes to know the origin's normal behaviour.
	minBaseline = 24
	// calmAfter is how long the origin must stay below the limit for the limit to be lifted.
	calmAfter = 2 * time.Second
	// maxDistrust is how long a contradiction can keep the limit off while concurrency stays high.
	maxDistrust = time.Minute
	// drainTime is how long an origin is given to finish the work of clients that have left.
	drainTime = 10 * time.Second
)

// limiter protects an origin from more concurrent requests than it can use. It has no limit until
// there is evidence of overload, and never lowers one. The Meter's mutex guards it.
type limiter struct {
	enabled bool
	limit   int // of active requests; 0: none
	queue   waitQueue

	// The origin's state when it last had no backlog.
	slots      float64
	baseline   float64 // completions seen without a backlog
	throughput float64 // requests per second, averaged over several seconds

	// What has happened since then; old events lose weight.
	elapsed, arrivals, completions, timeouts float64
	work                                     float64 // the sum of the arrivals' typical times
	samples, slowdown                        float64 // measured responses and the sum of their slowdowns, see capacityFit

	// When the origin last contradicted the model of a saturated server, and until when that counts.
	distrustedAt, distrustUntil time.Duration

	effect limitEffect // since the origin last had no backlog

	queued, skipped int           // requests that have entered the queue, and those that have then skipped it
	expected        float64       // throughput that the limit must sustain
	deficit         float64       // completions that are missing from it
	fullAt          time.Duration // when the limit was last reached
	drainBy         time.Duration // until then, low throughput is not held against the limit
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
	if r.level > max(l.limit, limitFor(l.slots)) {
		l.effect.unlimited.add(r.level, slowdown)
	} else if r.waiter != nil {
		l.effect.limited.add(r.level, slowdown)
	}
}

// limitFor returns a limit that keeps an origin of that capacity busy.
func limitFor(slots float64) int { return int(math.Ceil(1.5*slots)) + 1 }

// adjustLimit updates the limit after dt seconds without an event.
func (m *Meter) adjustLimit(dt float64) {
	const throughputMemory, evidenceMemory = 8, 4 // seconds
	l, active := &m.limiter, m.active()
	switch {
	case !l.enabled:
	case l.limit > 0:
		m.checkLimit(dt)
	case active <= limitFor(min(l.slots, m.slots)) && !m.distrusted() || l.slots == 0:
		if l.slots = m.slots; l.elapsed == 0 {
			l.baseline += l.completions
		}
		l.throughput += (l.completions - l.throughput*(l.elapsed+dt)) /
			(min((m.at-m.firstAt).Seconds(), throughputMemory) + l.elapsed + dt)
		l.forget(0)
		l.effect = limitEffect{}
	default:
		if l.elapsed += dt; l.elapsed > max(evidenceMemory, 16*m.meanCost) {
			l.forget(0.5)
		}
		m.judgeBacklog(active)
	}
}

// judgeBacklog sets a limit if the origin's high concurrency is an overload.
func (m *Meter) judgeBacklog(active int) {
	l := &m.limiter
	limit := limitFor(min(l.slots, m.slots))
	switch {
	case l.collapsed():
		l.expected, l.drainBy = l.throughput, m.at+drainTime
		l.engage(limit, m.at)
	case l.baseline < minBaseline || m.at-m.firstAt < calmAfter:
		l.slots = m.slots
	case m.distrusted() && l.effect.proven(): // the limit was lifted in error
		l.engage(limit, m.at)
		l.drainBy = m.at + drainTime
	case m.distrusted():
		if active > limit {
			l.distrustUntil = min(m.at+2*calmAfter, l.distrustedAt+maxDistrust)
		}
	case l.stalled() || m.turnover.low():
		m.distrust()
	case l.samples >= 16 && l.elapsed >= 4*m.meanCost && !l.slowerThan(1.2):
		l.slots = m.slots // the origin has kept its speed
	case active >= 2*limit && l.saturated(active):
		l.expected = max(l.throughput, (l.completions-math.Sqrt(l.completions))/l.elapsed)
		l.engage(limit, m.at)
	}
}

func (l *limiter) engage(limit int, now time.Duration) {
	l.limit, l.deficit, l.fullAt, l.queued, l.skipped = limit, 0, now, 0, 0
	l.forget(0)
}

// distrust lifts the limit, and keeps it off until the backlog is gone or clients time out.
func (m *Meter) distrust() {
	l := &m.limiter
	l.limit, l.distrustedAt, l.distrustUntil = 0, m.at, m.at+2*calmAfter
}

func (m *Meter) distrusted() bool { return m.at < m.limiter.distrustUntil }

// forget multiplies the weight of the evidence by keep.
func (l *limiter) forget(keep float64) {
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
		float64(active) >= l.completions/l.elapsed*minBacklog.Seconds()
}

// collapsed reports whether nearly all requests time out, so that a limit can make nothing worse.
func (l *limiter) collapsed() bool { return l.timeouts >= 8 && l.timeouts >= 4*l.samples }

// callsItself reports whether many requests skip the queue. The admitted requests then mostly wait
// for those, so their number does not show how busy the origin is.
func (l *limiter) callsItself() bool { return l.skipped >= 3 && 5*l.skipped > l.queued }

// checkLimit raises or lifts a limit that costs throughput or is no longer needed.
func (m *Meter) checkLimit(dt float64) {
	l := &m.limiter
	if l.timeouts > 0 && m.at < l.drainBy {
		l.drainBy = m.at + drainTime
	}
	if l.queue.Len() > 0 && m.at >= l.drainBy {
		l.deficit += 0.7 * l.expected * dt
	}
	l.deficit = max(l.deficit-l.completions, 0)
	l.completions, l.timeouts = 0, 0
	switch measured := l.samples >= 12; {
	case l.deficit > max(8, l.expected/4), l.callsItself():
		l.effect = limitEffect{} // these measurements must not bring the limit back
		m.distrust()
	case m.at >= l.drainBy && l.effect.useless():
		m.distrust()
	case measured && l.queue.Len() > 0 && !l.slowerThan(1.15): // the origin has idle workers
		l.engage(l.limit+l.limit/4+1, m.at)
	case measured:
		l.forget(0)
	case m.active() >= l.limit:
		l.fullAt = m.at
	case m.at-l.fullAt > calmAfter && m.at >= l.drainBy:
		l.limit = 0
	}
	m.admitQueued()
}

// mustQueue reports whether a new request has to wait.
func (m *Meter) mustQueue() bool { return m.limiter.limit > 0 && m.active() >= m.limiter.limit }

// admitQueued starts as many queued requests as the limit allows.
func (m *Meter) admitQueued() {
	for l := &m.limiter; l.queue.Len() > 0 && !m.mustQueue(); {
		m.start(l.queue.next(m.at))
	}
}

// start moves a request from the queue to the origin.
func (m *Meter) start(w *waiter) {
	m.limiter.queue.remove(w)
	w.since, w.level, w.ended = m.at, m.active(), m.turnover.ended
	if w.wake != nil {
		w.wake()
	}
}

// limitEffect compares response times with and without a concurrency limit. Before a limit is set, a
// saturated origin looks like one that has become slower while its traffic rose. Afterwards they
// differ: only a saturated origin responds faster, in proportion to the drop in concurrency.
type limitEffect struct{ unlimited, limited slowdowns }

// slowdowns sums the slowdowns of requests, see capacityFit, and the logarithms of their concurrency.
type slowdowns struct{ count, sum, levels float64 }

func (s *slowdowns) add(level int, slowdown float64) {
	s.count++
	s.sum += slowdown
	s.levels += math.Log(float64(level))
}

// drops returns the logarithms of the factors by which the limit has cut response times and
// concurrency. ok is false if there are too few samples.
func (e *limitEffect) drops() (time, concurrency float64, ok bool) {
	u, l := e.unlimited, e.limited
	return u.sum/u.count - l.sum/l.count, u.levels/u.count - l.levels/l.count, u.count >= 6 && l.count >= 8
}

// useless reports whether the origin is slow for a reason other than its concurrency.
func (e *limitEffect) useless() bool {
	const tooSlow = 4 // times the typical response time; a saturated origin at its limit takes about 2
	time, concurrency, ok := e.drops()
	stillSlow := e.limited.count >= 4 && e.limited.sum > e.limited.count*math.Log(tooSlow)
	return !e.proven() && (stillSlow || ok && time < concurrency/2)
}

// proven reports whether the limit has clearly helped.
func (e *limitEffect) proven() bool {
	time, concurrency, ok := e.drops()
	return ok && concurrency > math.Ln2 && time > 0.8*concurrency
}
