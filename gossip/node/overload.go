package node

import (
	"cmp"
	"math"
	"time"
)

const (
	// minBacklogDuration is how long the active requests must take to finish for a limit to apply.
	minBacklogDuration = time.Second
	// minBaselineSamples is how many responses it takes to know the origin's normal behaviour.
	minBaselineSamples = 24
	// clearSlowdown is beyond any error in the typical times.
	clearSlowdown = 2.5
)

// backlogEvidence tells an overload from the other causes of a high concurrency: a burst, a stall
// and long polls. It counts only the requests that need a worker.
type backlogEvidence struct {
	// The origin's state when it last had no backlog.
	calmAt          time.Duration
	slots           float64
	baselineSamples float64
	throughput      float64 // requests per second, averaged over several seconds

	// Since then; old events lose weight.
	elapsed, arrivals, completions float64
	work                           float64 // sum of the arrivals' typical times
	slowdowns                      moments // lower bounds, as logarithms, of times relative to the typical ones

	abandoned   float64       // recent share of requests whose clients gave up after a long wait
	collapsedAt time.Duration // when that share rose above a half
	timeout     float64       // the last such wait in seconds

	cacheHits float64 // their recent share of the requests that a limit would queue
	idleCrowd float64 // see hasIdleCrowd

	// See respondsToArrivals.
	arrivedAt              time.Duration
	hasResponded           bool          // since then
	arrivalGap, arrivalLag time.Duration // recent mean time to the next arrival, and response

	farmIsOverloaded bool // another member has a queue
}

func (e *backlogEvidence) addArrival(now time.Duration, typicalSeconds float64) {
	e.arrivals, e.work = e.arrivals+1, e.work+typicalSeconds
	e.arrivalGap += (min(now-e.arrivedAt, time.Second) - e.arrivalGap) / 8
	e.arrivedAt, e.hasResponded = now, false
}

func (e *backlogEvidence) addCompletion(now time.Duration) {
	if e.completions++; !e.hasResponded {
		e.arrivalLag += (now - e.arrivedAt - e.arrivalLag) / 8
		e.hasResponded = true
	}
}

// addEnd records whether the client of a request at the origin gave up after a long wait.
func (e *backlogEvidence) addEnd(now time.Duration, abandoned bool, seconds float64) {
	const memory = 16 // requests
	if !e.isCollapsed() {
		e.collapsedAt = now
	}
	if e.abandoned -= e.abandoned / memory; abandoned {
		e.abandoned, e.timeout = e.abandoned+1.0/memory, seconds
	}
}

// decay multiplies the weight of the events in the backlog by keep.
func (e *backlogEvidence) decay(keep float64) {
	e.elapsed, e.arrivals, e.completions, e.work = keep*e.elapsed, keep*e.arrivals, keep*e.completions, keep*e.work
}

// isCollapsed reports whether the origin mostly works for clients that have left.
func (e *backlogEvidence) isCollapsed() bool { return e.abandoned > 0.5 }

// hasIdleCrowd reports whether most active requests are unrecognised long polls. If they were work,
// about as many requests would end during a request as were active at its start (Little's law).
func (e *backlogEvidence) hasIdleCrowd() bool { return e.idleCrowd > 3 }

// respondsToArrivals reports whether responses come right after other requests arrive, as when a
// chat message ends a long poll. Such polls take longer with each user, although nothing is busy.
func (e *backlogEvidence) respondsToArrivals() bool { return 8*e.arrivalLag < e.arrivalGap }

// isStalled reports whether throughput has dropped without a rise in arrivals, as it does when a
// database slows down. Such an origin needs more concurrency, not less.
func (e *backlogEvidence) isStalled() bool {
	usual := e.throughput * e.elapsed
	return usual-e.completions > max(6, usual/2) && e.arrivals+e.completions <= 2*usual
}

// isSaturated reports whether more demand has raised the response times.
func (e *backlogEvidence) isSaturated() bool {
	r := &e.slowdowns
	// An origin that thrashes returns too few responses to measure. Half would be back by now.
	overdue := e.elapsed*e.arrivals >= 2*e.work && e.completions < e.arrivals/3 && (r.count < 3 || r.mean() > 0.1)
	// The first responses in a backlog are the least delayed.
	return (overdue || r.clearlyExceeds(min(1.1+r.count/32, 1.6))) && e.arrivals+e.completions > 2*e.throughput*e.elapsed
}

// hasMoreArrivals reports whether the arrivals exceed the usual ones by more than chance.
func (e *backlogEvidence) hasMoreArrivals() bool {
	usual := e.throughput * e.elapsed
	return e.arrivals > 1.2*usual+2.5*math.Sqrt(usual)
}

// normalConcurrency returns the number of working requests up to which an origin has no backlog.
func normalConcurrency(slots float64) int { return int(math.Ceil(1.5*slots)) + 1 }

// adjustLimit updates the limiter after dt seconds without an event.
func (m *Meter) adjustLimit(dt float64) {
	const throughputMemory, evidenceMemory = 8, 4 // seconds
	l, e, now, working := &m.limiter, &m.evidence, m.updatedAt, m.working()
	switch {
	case !m.options.Protect:
	case l.limit > 0:
		e.decay(0)
		l.advance(dt, working)
		l.review(now, working, m.queue.Len())
		m.admitQueued()
	case e.slots > 0 && working > normalConcurrency(min(e.slots, m.slots)):
		if e.elapsed += dt; e.elapsed > max(evidenceMemory, 16*m.meanCost) {
			e.decay(0.5)
			e.slowdowns.decay(min(16/e.slowdowns.count, 1))
		}
		l.reachedAt = now
		l.advance(dt, working)
		m.detectOverload(working)
	case l.state == limitOpen || now-l.reachedAt > 2*calmPeriod:
		if e.calmAt, e.slots = now, m.slots; e.elapsed == 0 {
			e.baselineSamples += e.completions
		}
		e.throughput += (e.completions - e.throughput*(e.elapsed+dt)) /
			(min((now-m.firstRequestAt).Seconds(), throughputMemory) + e.elapsed + dt)
		e.decay(0)
		l.state, l.unsettled, l.current, e.slowdowns = limitOpen, 0, round{}, moments{}
		if now > l.until+holdPeriod {
			l.suspension = 0
		}
	}
}

// detectOverload sets a limit if the origin's high concurrency is an overload. It takes about three
// times the capacity, so that an ordinary burst is not queued.
func (m *Meter) detectOverload(working int) {
	l, e, now := &m.limiter, &m.evidence, m.updatedAt
	l.base = limitForCapacity(min(e.slots, m.slots))
	normal := normalConcurrency(min(e.slots, m.slots))
	isLong := working >= 2*normal && float64(working) >= e.completions/e.elapsed*minBacklogDuration.Seconds() &&
		(!e.hasIdleCrowd() || e.slowdowns.clearlyExceeds(clearSlowdown)) && !e.respondsToArrivals()
	staysSlow := isLong && l.current.level() > 3*float64(normal) && e.slowdowns.clearlyExceeds(clearSlowdown)
	switch {
	case e.isCollapsed() && (e.arrivals > 1.5*e.throughput*e.elapsed || (now-e.collapsedAt).Seconds() > 1.5*e.timeout):
		// After a long stall, the origin may never catch up with the work of clients that have left.
		m.startLimit(l.base)
	case e.cacheHits > 0.25 && e.abandoned < 0.05 && now-e.calmAt <= minSuspension:
		// A queue would delay the cache hits too. That pays only if the backlog lasts.
	case l.state == limitSuspended && l.tolerated == 0 && isLong && e.isSaturated() && e.hasMoreArrivals():
		m.startLimit(l.base)
	case l.state == limitSuspended:
		// Only a trial can tell whether the slowness is the cause of the backlog or its effect.
		if staysSlow && now > l.until {
			m.startLimit(working / 2)
		} else if l.tolerated > 0 && working > 3*l.tolerated && isLong && e.slowdowns.clearlyExceeds(clearSlowdown) {
			m.startLimit(l.tolerated)
		}
	case e.baselineSamples < minBaselineSamples || now-m.firstRequestAt < calmPeriod:
		// The agent has just started, or its site is very quiet.
		if e.slots = m.slots; isLong && now-e.calmAt > calmPeriod && (e.farmIsOverloaded || e.slowdowns.clearlyExceeds(clearSlowdown)) {
			m.startLimit(l.base)
		}
	case e.isStalled() && working >= 2*normal:
		l.enter(limitSuspended, 0, now)
		l.tolerated, l.until = 0, now+minSuspension
	case now < l.provenUntil && isLong && working >= 3*normal && e.hasMoreArrivals():
		m.startLimit(l.base) // before the whole flood is at the origin
	case isLong && now-e.calmAt <= minSuspension && e.isSaturated() && (e.hasMoreArrivals() || working >= 4*normal):
		m.startLimit(l.base)
	case staysSlow && now-e.calmAt > max(minSuspension, l.suspension):
		m.startLimit(working / 2) // demand has grown too slowly to show
	}
}

func (m *Meter) startLimit(limit int) {
	l, e := &m.limiter, &m.evidence
	l.enter(limitLowering, limit, m.updatedAt)
	l.respondedAt = m.updatedAt
	l.pageSeconds = cmp.Or(m.meanCost, m.paths.rareFiles.seconds) // it may serve only files
	if l.responseGap = l.pageSeconds / m.slots; l.previous.responses() >= 4 {
		l.responseGap = 1 / l.previous.rate()
	}
	l.previousLimit, l.unsettled = m.working(), m.working()
	l.isSilent, l.deadlocks, l.lostRate, e.slowdowns = false, 0, 0, moments{}
}
