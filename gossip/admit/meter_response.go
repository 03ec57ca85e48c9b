package admit

import (
	"cmp"
	"math"

	"backhand/gossip/node"
)

// recordWork records the end of a request that the origin has worked on.
func (m *Meter) recordWork(r *Metered, result node.Result) {
	const (
		hitMemory = 64 // requests
		// A client has given up on a slow origin if it waited so many typical times.
		minAbandonedTimes = 2
	)
	l := &m.limiter
	e := &m.evidence
	took := (m.updatedAt - r.startedAt).Seconds()
	responded := result == node.Completed || result == node.Rejected
	if r.judgesCalls() && !r.waiting && !r.waitedLong {
		m.weighPage(r, result)
	}
	switch typical := r.typical.seconds; {
	case r.light, r.isSlowCall():
	case r.typical.isCacheHit(took):
		e.cacheHits += (1 - e.cacheHits) / hitMemory
		l.isSilent = false // a higher limit may let more of them pass
		m.orphans.count = 0
		e.arrivals, e.work = max(e.arrivals-1, 0), max(e.work-typical, 0)
	default:
		e.cacheHits -= e.cacheHits / hitMemory
		m.ended++
		m.recordOrphan(r, result)
		if responded {
			e.addCompletion(m.updatedAt)
		}
		if responded && e.elapsed > 0 && r.typical.isLate(took) {
			e.waits.add(float64(r.concurrency), took)
		}
		abandoned := result == node.GaveUp && typical > 0 && took > max(minAbandonedTimes*typical, minClientTimeout.Seconds())
		e.addEnd(m.updatedAt, abandoned, took)
		if l.limit > 0 || e.elapsed > 0 {
			l.recordEnd(m.updatedAt, r.requestStart, result, abandoned)
		}
	}
	if responded && !r.isPoll {
		m.decayedCompletions++
	}
	if responded && took > 0 && !r.waitedLong && !r.waiting && (m.options.Learn || m.options.Protect) {
		m.recordResponseTime(r, result, took)
	}
}

// recordResponseTime learns from the time that the origin took to respond.
func (m *Meter) recordResponseTime(r *Metered, result node.Result, took float64) {
	const (
		costMemory   = 64 // responses
		lateSampling = 64
		maxCostJump  = 20 // bounds the effect of one path on meanCost, as a factor
	)
	l := &m.limiter
	e := &m.evidence
	typical := r.typical
	level := float64(r.concurrency)
	logTime := math.Log(took)
	normal := normalConcurrency(m.slots)
	slowdown, weight := logTime-typical.logTime, m.relativeCost(typical)
	known, isGuess := typical.seconds > 0, typical.samples == 0
	rare := m.paths.rare(r.isFile)
	isSlowCall := r.isSlowCall()
	predictsPages := !isSlowCall || max(took, r.path.seconds) <= maxQuickSeconds
	isGrowing := m.trials.isGrowing(m.updatedAt)
	isCalm := r.concurrency <= normal && m.working() < largeBacklog*normal && l.limit == 0 && !isGrowing
	// Beside slow calls, few late responses count, or a slowly growing flood would become typical.
	if float64(m.slowCalls) > m.slots && typical.samples >= minPathSamples && typical.isLate(took) {
		m.lateResponses++
		isCalm = isCalm && m.lateResponses%lateSampling == 0
	}
	wasBusy := level > m.slots || float64(m.slowCalls) > m.slots
	if result == node.Completed && isCalm && !r.path.isNewCrowd() {
		if level > m.slots && !r.light {
			logTime -= math.Log(level / m.slots)
		}
		isNewPath := r.path != rare && (typical == rare || isGuess)
		if isNewPath && predictsPages {
			rare.addSample(took, logTime, wasBusy)
		}
		r.path.addSample(took, logTime, wasBusy)
	} else {
		r.path.guessTime(took)
		if predictsPages {
			rare.guessTime(took)
		}
	}
	if typical.isCacheHit(took) || result != node.Completed {
		return
	}
	if r.isSolo && r.concurrency <= normal {
		r.path.soloSeconds = took
	}
	isWork := typical.samples >= minPathSamples && !isSlowCall
	isFirstEstimate := e.baselineSamples < minBaselineSamples
	if !r.isFile && predictsPages && (isWork || isFirstEstimate) {
		m.costSamples = min(m.costSamples+1, costMemory)
		m.meanCost += (min(typical.seconds, maxCostJump*cmp.Or(m.meanCost, typical.seconds)) - m.meanCost) / m.costSamples
	}
	if isWork && (l.limit > 0 || e.elapsed > 0) {
		m.compareWithOtherPaths(r, slowdown)
	}
	if !known || r.light || isSlowCall {
		return
	}
	ended := float64(m.ended - r.endedAtStart)
	e.addTurnover(level, ended, weight)
	switch {
	case e.elapsed == 0:
		if isWork && l.limit == 0 {
			e.calmSlowdown += (slowdown - math.Log(max(level/m.slots, 1)) - e.calmSlowdown) / minMeanSamples
		}
	case isWork && (typical == r.path || r.path.inFlight < normal):
		e.slowdowns.add(slowdown-typical.uncertainty(), weight)
	case r.path.samples < minPathSamples && r.concurrency > largeBacklog*normal:
		if slowdown, ok := r.path.crowdSlowdown(took, level, ended, m.slots); ok {
			e.slowdowns.add(slowdown, weight)
		}
	}
	// Responses are not typical in an overload or a stall, or beside a crowd of long polls.
	mayBePoll := r.callPath != nil && r.callPath.calls.limitedUntil > m.updatedAt
	if m.options.Learn && !mayBePoll && !isGuess && l.state == limitOpen && !isGrowing && !e.isCollapsed() && !e.hasIdleCrowd() {
		overtaken := max(min(level-ended, float64(m.working())), 0)
		m.slots = m.fit.add(m.options.Slots, level, overtaken, slowdown, weight*weight)
	}
}
