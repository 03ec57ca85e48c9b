package admit

import (
	"math"
	"time"
)

// backlogEvidence tells an overload from the other causes of a high concurrency: a burst, a stall
// and long polls. It counts only the requests that need a worker.
type backlogEvidence struct {
	// The origin's state when it last had no backlog.
	calmAt          time.Duration
	slots           float64
	baselineSamples float64
	throughput      float64 // requests per second, averaged over several seconds
	calmSlowdown    float64 // of its last few responses, as a logarithm

	// Since then; old events lose weight.
	elapsed, arrivals, completions float64
	work                           float64 // sum of the arrivals' typical times
	hasSurged                      bool    // hasFarMoreArrivals was true
	slowdowns                      moments // lower bounds, as logarithms, of times relative to the typical ones
	waits                          waitTrend

	respondedAt  time.Duration
	firstSilence time.Duration // without a response, when the backlog began
	longestGap   time.Duration // between two responses in this backlog

	abandoned   float64       // recent share of requests whose clients gave up after a long wait
	collapsedAt time.Duration // when isCollapsed became true
	timeout     float64       // the last such wait in seconds

	cacheHits float64 // their recent share of the requests that a limit would queue
	idleCrowd float64 // see hasIdleCrowd

	// See respondsToArrivals.
	arrivedAt              time.Duration
	hasResponded           bool          // since then
	arrivalGap, arrivalLag time.Duration // recent mean time to the next arrival, and response

	farmIsOverloaded bool // another member has a queue
}

// trendMemory is the number of requests over which arrivalGap, arrivalLag and idleCrowd average.
const trendMemory = 8

func (e *backlogEvidence) addArrival(now time.Duration, typicalSeconds float64) {
	e.arrivals, e.work = e.arrivals+1, e.work+typicalSeconds
	e.arrivalGap += (min(now-e.arrivedAt, time.Second) - e.arrivalGap) / trendMemory
	e.arrivedAt, e.hasResponded = now, false
}

func (e *backlogEvidence) addCompletion(now time.Duration) {
	e.completions++
	e.longestGap, e.respondedAt = max(e.longestGap, now-max(e.respondedAt, e.calmAt)), now
	if !e.hasResponded {
		e.arrivalLag += (now - e.arrivedAt - e.arrivalLag) / trendMemory
		e.hasResponded = true
	}
}

// addEnd records whether the client of a request at the origin gave up after a long wait.
func (e *backlogEvidence) addEnd(now time.Duration, abandoned bool, seconds float64) {
	const memory = 16 // requests
	if !e.isCollapsed() {
		e.collapsedAt = now
	}
	e.abandoned -= e.abandoned / memory
	if abandoned {
		e.abandoned, e.timeout = e.abandoned+1.0/memory, seconds
	}
}

// addTurnover records a response that began at a concurrency of level, and how many requests ended
// during it. See hasIdleCrowd.
func (e *backlogEvidence) addTurnover(level, ended, weight float64) {
	const (
		tolerance   = 2.5 // a quick request sees fewer ends than the average one
		maxTurnover = 8   // bounds the effect of one slow request
	)
	e.idleCrowd += (level - tolerance*min(ended, maxTurnover*level) - e.idleCrowd) * weight / trendMemory
}

// advanceBacklog adds dt seconds with a backlog. pageSeconds is the typical response time.
func (e *backlogEvidence) advanceBacklog(dt, pageSeconds float64) {
	const minMemorySeconds, memoryPages, keptSlowdowns, minSurge = 4, 16, 16, 16
	e.elapsed += dt
	e.hasSurged = e.hasSurged || (e.hasFarMoreArrivals() && e.arrivals > e.usualCount()+minSurge)
	if e.elapsed > max(minMemorySeconds, memoryPages*pageSeconds) {
		e.decay(0.5)
		e.slowdowns.decay(min(keptSlowdowns/e.slowdowns.count, 1))
	}
}

// advanceCalm adds dt seconds without a backlog, and forgets the last one. age is the time since
// the origin's first request.
func (e *backlogEvidence) advanceCalm(now, age time.Duration, dt, slots float64) {
	const throughputMemory = 16 // seconds
	e.firstSilence = now - e.respondedAt
	e.calmAt, e.slots, e.longestGap, e.hasSurged = now, slots, 0, false
	if e.elapsed == 0 {
		e.baselineSamples += e.completions
	}
	e.throughput += (e.completions - e.throughput*(e.elapsed+dt)) / (min(age.Seconds(), throughputMemory) + e.elapsed + dt)
	e.decay(0)
	e.slowdowns, e.waits = moments{}, waitTrend{}
}

// decay multiplies the weight of the events in the backlog by keep.
func (e *backlogEvidence) decay(keep float64) {
	e.elapsed = keep * e.elapsed
	e.arrivals = keep * e.arrivals
	e.completions = keep * e.completions
	e.work = keep * e.work
}

// usualCount returns how many requests would normally have arrived, and ended, during the backlog.
func (e *backlogEvidence) usualCount() float64 { return e.throughput * e.elapsed }

// isCollapsed reports whether the origin mostly works for clients that have left.
func (e *backlogEvidence) isCollapsed() bool {
	const most = 0.5
	return e.abandoned > most
}

// staysCollapsed reports whether a collapse is more than the end of a brief stall. The origin may
// then never catch up with the work of clients that have left.
func (e *backlogEvidence) staysCollapsed(now time.Duration) bool {
	const minRise, minTimeouts = 1.5, 1.5
	return e.isCollapsed() &&
		(e.arrivals > minRise*e.usualCount() || (now-e.collapsedAt).Seconds() > minTimeouts*e.timeout)
}

// servesFromCache reports whether a queue would delay many cache hits, while few clients give up.
func (e *backlogEvidence) servesFromCache() bool {
	const minHits = 0.25
	return e.cacheHits > minHits && e.abandoned < minAbandoned
}

// hasIdleCrowd reports whether most active requests are unrecognised long polls. If they were work,
// about as many requests would end during a request as were active at its start (Little's law).
func (e *backlogEvidence) hasIdleCrowd() bool {
	const minCrowd = 3 // requests
	return e.idleCrowd > minCrowd
}

// respondsToArrivals reports whether responses come right after other requests arrive, as when a
// chat message ends a long poll. Such polls take longer with each user, although nothing is busy.
func (e *backlogEvidence) respondsToArrivals() bool {
	const minGapPerLag = 8
	return minGapPerLag*e.arrivalLag < e.arrivalGap
}

// minMissing is how many responses fail to come before an origin counts as stalled.
const minMissing = 6

// beganInStall reports whether the responses had stopped, or were far slower than usual, before there
// was a backlog.
func (e *backlogEvidence) beganInStall(pageSeconds float64) bool {
	const minPages = 4
	return e.firstSilence.Seconds() > max(minPages*pageSeconds, minMissing/e.throughput) || e.calmSlowdown > math.Log(minPages)
}

// isStalled reports whether throughput has dropped without a rise in arrivals, as it does when a
// database slows down. Such an origin needs more concurrency, not less.
func (e *backlogEvidence) isStalled() bool {
	const minMissingShare = 0.3 // of the usual responses
	usual := e.usualCount()
	return usual-e.completions > max(minMissing, minMissingShare*usual) && !e.isBusierThanUsual()
}

// isBusierThanUsual reports whether the mean of arrivals and completions is above the usual count.
func (e *backlogEvidence) isBusierThanUsual() bool {
	return (e.arrivals+e.completions)/2 > e.usualCount()
}

// hasMoreArrivals reports whether the arrivals exceed the usual ones by more than chance.
func (e *backlogEvidence) hasMoreArrivals() bool { return e.arrivalsExceed(1.2) }

// hasFarMoreArrivals is hasMoreArrivals for a long stall, in which chance gets many tries.
func (e *backlogEvidence) hasFarMoreArrivals() bool {
	const minSurplus = 8
	return e.arrivalsExceed(2) && e.arrivals > e.usualCount()+minSurplus
}

func (e *backlogEvidence) arrivalsExceed(factor float64) bool {
	const deviations = 2.5
	usual := e.usualCount()
	return e.arrivals > factor*usual+deviations*math.Sqrt(usual)
}

// From minAbandoned of its requests, an origin may not cope, and from manyAbandoned it does not.
const minAbandoned, manyAbandoned = 0.05, 0.2

// copes reports whether a slow origin serves its usual demand. A limit could then only do harm.
func (e *backlogEvidence) copes() bool { return e.abandoned < minAbandoned && !e.hasSurged }

// waitTrend relates the recent response times to the concurrency at which their requests began. Both
// are logarithms. At an origin that is only slow, they are independent.
type waitTrend struct {
	levels, times, products moments
	latest                  float64 // the mean of the last few times
}

func (w *waitTrend) add(level, seconds float64) {
	const memory, latestMemory = 64, 4 // responses
	x, y := math.Log(level), math.Log(seconds)
	w.levels.addRecent(x, 1, memory)
	w.times.addRecent(y, 1, memory)
	w.products.addRecent(x*y, 1, memory)
	w.latest += (y - w.latest) / min(w.times.count, latestMemory)
}

// fallsBehind reports whether requests wait for each other, and so long that clients will soon leave.
func (w *waitTrend) fallsBehind() bool {
	const minErrors = 3.5
	covariance := w.products.mean() - w.levels.mean()*w.times.mean()
	correlation := covariance / math.Sqrt(w.levels.variance()*w.times.variance())
	return w.latest > math.Log(maxSilence.Seconds()) && math.Atanh(correlation)*math.Sqrt(w.times.count-3) > minErrors
}

// clearSlowdown is beyond any error in the typical times.
const clearSlowdown = 2.5

func (e *backlogEvidence) isClearlySlow() bool { return e.slowdowns.clearlyExceeds(clearSlowdown) }

// isSaturated reports whether more demand has raised the response times.
func (e *backlogEvidence) isSaturated() bool {
	// The first responses in a backlog are the least delayed, so the required slowdown grows.
	const firstSlowdown, perResponse, fullSlowdown = 1.1, 1.0 / 32, 1.6
	required := min(firstSlowdown+perResponse*e.slowdowns.count, fullSlowdown)
	return (e.areResponsesOverdue() || e.slowdowns.clearlyExceeds(required)) && e.isBusierThanUsual()
}

// areResponsesOverdue reports whether the origin returns too few responses to measure, as when it
// thrashes. After twice the typical time, half of them would normally be back.
func (e *backlogEvidence) areResponsesOverdue() bool {
	const (
		minTypicalTimes = 2
		maxBackShare    = 1.0 / 3
		// So many responses with at most that logarithm of a slowdown show that the origin is well.
		minTimely, maxTimelySlowdown = 3, 0.1
	)
	isResponding := (e.arrivedAt-e.respondedAt).Seconds()*e.arrivals < minTypicalTimes*e.work
	areTimely := e.slowdowns.count >= minTimely && e.slowdowns.mean() <= maxTimelySlowdown && isResponding
	return e.elapsed*e.arrivals >= minTypicalTimes*e.work && e.completions < maxBackShare*e.arrivals && !areTimely
}
