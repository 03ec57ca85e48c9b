package admit

import (
	"math"
	"time"

	"backhand/gossip/node"
)

// limitState is the state of a limiter. A limit costs a saturated origin no throughput, and the
// limiter keeps testing that: it halves or doubles the limit, and compares the throughputs.
//
//	open       No limit. An overload (see judgeBacklog) leads to lowering, a stall to suspended.
//	lowering   It tries a lower limit, which holds if the throughput stays, and else is raised.
//	holding    An experiment has passed. The next begins after a period, or if throughput drops.
//	raising    It tries a doubled limit. If the throughput rises, it doubles again, and is
//	           suspended once the queue is empty. Otherwise the previous limit holds.
//	suspended  No limit, because the origin uses its high concurrency. While it stays slow, lowering
//	           follows at growing intervals.
//
// Any limit doubles if responses stop, but only once per silence if most clients give up. If they
// turn out to have been merely slow, lowering tries the previous limit again. A limit ends when it
// is no longer reached. No limit ends while requests are queued.
type limitState uint8

const (
	limitOpen limitState = iota
	limitLowering
	limitHolding
	limitRaising
	limitSuspended
)

const (
	// calmPeriod is how long the origin must stay below the limit for the limit to end.
	calmPeriod = 2 * time.Second
	// A limit holds for holdPeriod after a clear result, and otherwise for shortHoldPeriod.
	holdPeriod, shortHoldPeriod = time.Minute, 10 * time.Second
	// The first suspension in a backlog lasts minSuspension, and each further one is longer.
	minSuspension, maxSuspension, suspensionFactor = 30 * time.Second, 30 * time.Minute, 4
	// proofPeriod is how long an origin is known to saturate after a limit has held.
	proofPeriod = time.Hour
	// An experiment takes between minExperiment and maxExperiment responses, until its result is
	// clear.
	minExperiment, maxExperiment = 12, 64
	// roundMemory is the number of experiments' responses over which a round that goes on averages.
	roundMemory = 4
	// experimentStep is the factor by which an experiment changes the limit.
	experimentStep = 2
	// capacityMargin allows for an estimated capacity that is too low, and for requests in transit.
	capacityMargin = 1.5
	minLimit       = 3
)

// limiter protects an origin from more concurrent requests than it can use. The Meter's mutex
// guards it.
type limiter struct {
	state  limitState
	reason limitReason   // for the first limit of this overload
	since  time.Duration // when the state began
	until  time.Duration // when holding or suspended ends
	limit  int           // of the working requests; 0 while open or suspended
	base   int           // the limit that suits the origin's capacity before its backlog

	pageSeconds float64 // the typical response time before the backlog

	current, previous round
	recent            round         // while holding, the end of current
	previousLimit     int           // to return to from an experiment
	lostRate          float64       // the throughput before a lowering that cost most of it; otherwise 0
	unsettled         int           // responses until the origin has adjusted to the limit
	suspension        time.Duration // the length of the last one
	tolerated         int           // while suspended, the concurrency that was of use; 0 in a stall
	abandoned         int           // requests at this limit whose clients gave up
	hasOrphans        bool          // the origin may still work on earlier requests without a client

	hasHeld     bool          // a limit has passed an experiment in this overload
	provenUntil time.Duration // until then, a new backlog needs no further evidence
	reachedAt   time.Duration // when the limit was last reached
	respondedAt time.Duration // the last response, or the last time at which none was awaited
	responseGap float64       // recent mean of the seconds between responses
	gaps        moments       // those seconds, over a longer time
	silentAt    time.Duration // when a limit for reasonSilent began
	isSilent    bool          // the limit was raised because responses stopped
	silentGap   float64       // responseGap at such a raise; 0 once another state has begun
}

// limitForCapacity returns a limit that keeps an origin with that many slots busy.
func limitForCapacity(slots float64) int { return max(int(math.Ceil(capacityMargin*slots)), minLimit) }

// enter changes the state and the limit, and begins a round.
func (l *limiter) enter(state limitState, limit int, now time.Duration) {
	l.state = state
	l.since = now
	l.reachedAt = now
	l.respondedAt = max(l.respondedAt, now)
	l.previous = l.current
	l.current = round{}
	l.recent = round{}
	l.hasOrphans = false
	l.unsettled = max(l.limit, limit, l.unsettled)
	l.previousLimit, l.limit = l.limit, limit
	l.abandoned = 0
	l.silentGap = 0
}

func (l *limiter) raise(now time.Duration) { l.enter(limitRaising, experimentStep*l.limit, now) }

func (l *limiter) lower(now time.Duration) { l.enter(limitLowering, (l.limit+1)/experimentStep, now) }

// hold keeps a limit at which the given round was measured.
func (l *limiter) hold(limit int, measured round, now, period time.Duration) {
	l.enter(limitHolding, limit, now)
	l.current = measured
	l.until = now + period
	l.lostRate = 0
	l.hasHeld = true
}

// suspend ends a limit that an experiment has refuted.
func (l *limiter) suspend(now time.Duration, working int) {
	l.tolerated = max(working, l.previousLimit)
	l.enter(limitSuspended, 0, now)
	l.unsettled = 0
	if !l.hasHeld {
		l.provenUntil = 0
	}
	l.suspension = min(max(suspensionFactor*l.suspension, minSuspension), maxSuspension)
	l.until = now + l.suspension
}

// suspendForStall keeps limits away from an origin that has slowed down without more demand.
func (l *limiter) suspendForStall(now time.Duration) {
	l.enter(limitSuspended, 0, now)
	l.tolerated, l.until = 0, now+minSuspension
}

// isNearCapacity reports whether a limit is at most one step above the one that suits the capacity.
func (l *limiter) isNearCapacity(limit int) bool { return limit <= experimentStep*l.base }

// rounds iterates over the rounds that measure the present moment.
func (l *limiter) rounds(yield func(r *round, memory float64) bool) {
	switch memory := float64(roundMemory * max(maxExperiment, l.limit, l.previousLimit)); {
	case l.unsettled > 0 && l.state == limitLowering:
		yield(&l.previous, memory)
	case l.unsettled == 0 && yield(&l.current, memory) && l.state == limitHolding:
		yield(&l.recent, l.recentMemory())
	}
}

// burstiness returns how many responses come at a time, which is 1 if they come at random. Cheap
// pages among costly ones come in bursts, and the lulls between those are no loss of throughput.
func (l *limiter) burstiness() float64 {
	const maxBurstiness = 8
	g := &l.gaps
	if g.count < minExperiment {
		return 1
	}
	return min(max(g.squares*g.weight/(g.sum*g.sum)-1, 1), maxBurstiness)
}

// recentMemory returns the number of responses that show a change in throughput.
func (l *limiter) recentMemory() float64 { return max(minExperiment*l.burstiness(), float64(l.limit)) }

// advance adds a time without an event to the measurements.
func (l *limiter) advance(seconds float64, working int) {
	for r := range l.rounds {
		r.advance(seconds, working)
	}
}

// recordEnd records the end of a request at the origin.
func (l *limiter) recordEnd(now time.Duration, start requestStart, result node.Result, abandoned bool) {
	const (
		gapsPerOrphan = 4 // the silence that an abandoned request explains, in response gaps
		gapMemory     = 2 // of responseGap, in experiments
	)
	sent := start.startedAt
	if result == node.Completed || result == node.Rejected {
		for r, n := range l.rounds {
			r.addResponse((now - sent).Seconds(), n)
		}
		if l.hasOrphans && sent >= l.since { // the experiment has measured them, and not the limit
			l.current = round{}
			l.hasOrphans = false
			l.unsettled = max(l.unsettled, l.limit+1)
		}
	}
	if sent < l.since || start.concurrency <= l.limit { // not one that has passed the queue
		l.unsettled = max(l.unsettled-1, 0)
	}
	if abandoned {
		// The origin may still work on the request, which explains some silence.
		l.respondedAt += time.Duration(gapsPerOrphan * l.responseGap * float64(time.Second))
		if sent >= l.since {
			l.abandoned++
		} else if l.state == limitLowering {
			l.hasOrphans = true
		}
	}
	if result == node.GaveUp || l.limit == 0 {
		return
	}
	gap := (now - l.respondedAt).Seconds()
	if gap > 0 {
		l.gaps.addRecent(gap, 1, roundMemory*maxExperiment)
	}
	if l.state != limitHolding {
		// Each step of an experiment resets respondedAt, which hides the long gaps of pages that
		// have become costly. Little's law gives the gap from the response time instead.
		gap = (now - sent).Seconds() / float64(max(start.concurrency, 1))
	}
	if gap > 0 {
		l.responseGap += (gap - l.responseGap) / float64(gapMemory*max(minExperiment, l.limit, l.previousLimit))
	}
	l.respondedAt, l.isSilent = now, false
}

// hasFallenSilent reports whether responses have stopped. The admitted requests may be waiting for
// queued ones, as when the application calls itself. It takes so long that an origin which has
// merely paused gets fewer requests from the doubling than it usually serves.
func (l *limiter) hasFallenSilent(now time.Duration, working int) bool {
	const gapsPerRequest, minGaps, minSeconds = 1.25, 10, 0.25
	gaps := max(gapsPerRequest*float64(working), minGaps*l.burstiness())
	return (now - l.respondedAt).Seconds() > max(gaps*l.responseGap, minSeconds)
}

// hasMisjudgedSilence reports whether the responses since a raise in silence come so far apart that
// they explain it. When a crawler finds costly pages on a quick site, the limit doubles several
// times before the first of them ends. The gap has to grow again after the next raise, so an
// origin that needs the higher limit loses it only a few times.
func (l *limiter) hasMisjudgedSilence() bool {
	const minGrowth = 4
	return l.silentGap > 0 && l.responseGap > minGrowth*l.silentGap
}

// review moves a limiter that has a limit to its next state, if that is due.
func (l *limiter) review(now time.Duration, working, queued int, isCollapsed bool) {
	// Requests that are never queued spoil the measurement if they exceed the limit by this factor.
	const maxUnqueued = 3
	if working >= l.limit || (l.state == limitRaising && working > l.previousLimit) {
		l.reachedAt = max(l.reachedAt, now)
	}
	if working < l.limit {
		l.respondedAt = max(l.respondedAt, now)
	}
	if working > maxUnqueued*l.limit {
		l.current = round{}
	}
	isCalm := queued == 0 && now-l.reachedAt > calmPeriod
	// Clients give up, and a higher limit has brought no response. The origin would have to work off
	// any further requests after its stall, when nobody waits for them.
	isRaiseFutile := isCollapsed && l.isSilent
	switch n := l.current.responses(); {
	case isCalm && l.isNearCapacity(l.limit):
		l.enter(limitOpen, 0, now)
	case isCalm: // the origin has needed that concurrency
		l.suspend(now, working)
	case queued > 0 && l.hasFallenSilent(now, working) && !isRaiseFutile:
		l.raiseInSilence(now)
	case l.hasMisjudgedSilence():
		l.enter(limitLowering, l.previousLimit, now)
	case l.limit > l.base && l.abandoned > max(minExperiment, l.limit, int(n)): // clients time out at the origin
		l.hold(l.base, round{}, now, shortHoldPeriod)
	case l.state == limitHolding:
		if queued > 0 && now-l.since > shortHoldPeriod/2 {
			l.provenUntil = now + proofPeriod
		}
		l.judgeHolding(now, queued)
	case l.state == limitLowering && n >= float64(max(minComparedResponses, l.limit)):
		l.judgeLowering(now)
	case l.state == limitRaising && n >= float64(max(minExperiment, working)):
		l.judgeRaising(now, working, queued)
	}
}

// raiseInSilence doubles the limit. The steps of one pause are compared with the time before it.
func (l *limiter) raiseInSilence(now time.Duration) {
	before := l.previous
	limit := l.previousLimit
	isFurtherStep := l.isSilent && l.state == limitRaising
	l.raise(now)
	if isFurtherStep {
		l.previous, l.previousLimit = before, limit
	}
	l.isSilent, l.silentGap = true, l.responseGap
}

func (l *limiter) judgeLowering(now time.Duration) {
	const (
		maxLoweringExperiment = maxExperiment / 2 // responses; this experiment can cost throughput
		maxRecovery           = experimentStep * experimentStep
	)
	isFinal := l.current.responses() >= min(maxLoweringExperiment, l.previous.responses())
	switch effect := compareRounds(l.current, l.previous, isFinal); {
	case effect == undecided, effect != gain && l.current.responses() < minExperiment:
	case effect == gain && l.current.hasLostMostOf(l.previous.rate()):
		l.lostRate = l.previous.rate()
		l.enter(limitRaising, min(max(experimentStep*l.limit, l.previousLimit), maxRecovery*l.limit), now)
	case effect != noGain:
		l.raise(now)
	case l.limit >= experimentStep*l.base:
		l.lower(now)
	default:
		l.hold(l.limit, l.current, now, l.holdPeriodAfter(effect, l.limit))
	}
}

func (l *limiter) judgeRaising(now time.Duration, working, queued int) {
	switch effect := compareRounds(l.previous, l.current, l.current.responses() >= maxExperiment); {
	case queued > 0 && l.current.hasLostMostOf(l.lostRate):
		l.raise(now)
	case effect == undecided:
	case effect == noGain, effect == probablyNoGain:
		l.hold(l.previousLimit, l.previous, now, l.holdPeriodAfter(effect, l.previousLimit))
	case queued == 0:
		l.suspend(now, working)
	default:
		l.raise(now)
	}
}

// holdPeriodAfter returns how long a limit holds. One far above the capacity is suspect. So is one
// that began before the normal load was known, because a stall then looks like an overload, and
// its end like the effect of the limit.
func (l *limiter) holdPeriodAfter(e effect, limit int) time.Duration {
	if e == noGain && l.isNearCapacity(limit) && l.reason != reasonEarlySlow {
		return holdPeriod
	}
	return shortHoldPeriod
}

func (l *limiter) judgeHolding(now time.Duration, queued int) {
	const maxSlowdown = 3 // at a limit that suits the capacity
	mayBeTooHigh := l.limit > l.base || (now-l.since >= holdPeriod && l.current.logTimes.clearlyExceeds(maxSlowdown*l.pageSeconds))
	switch {
	case queued == 0 && l.limit <= l.base, l.recent.responses() < l.recentMemory()-1:
	case queued > 0 && l.recent.hasLostMostOf(l.current.rate()):
		l.enter(limitHolding, l.limit, now) // measure the new throughput for the experiment
		l.until = now
	case now < l.until:
	case mayBeTooHigh && l.limit >= experimentStep*minLimit && l.previousLimit != l.limit:
		l.lower(now)
	case queued > 0:
		l.raise(now)
	}
}
