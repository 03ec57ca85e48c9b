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
	if r.judgesGates() && !r.waiting && !r.waitedLong {
		m.recordPageBesidePolls(r, result)
	}
	if m.polls.hasHung && r.isWrite && result == node.Completed && took <= lateAfter(r.typical).Seconds() {
		m.dismissHangs()
	}
	switch typical := r.typical.seconds; {
	case r.light:
	case r.typical.isCacheHit(took):
		e.cacheHits += (1 - e.cacheHits) / hitMemory
		l.isSilent = false // a higher limit may let more of them pass
		m.orphans.count = 0
		e.arrivals, e.work = max(e.arrivals-1, 0), max(e.work-typical, 0)
	default:
		e.cacheHits -= e.cacheHits / hitMemory
		m.ended++
		m.findAbandonedPoll(r, result, took)
		m.recordOrphan(r, result)
		if responded {
			e.addCompletion(m.updatedAt)
			m.chat.recordResponse(m.updatedAt, r)
		}
		abandoned := result == node.GaveUp && typical > 0 && !r.mayBePoll && took > max(minAbandonedTimes*typical, minClientTimeout.Seconds())
		e.addEnd(m.updatedAt, abandoned, took)
		if l.limit > 0 || e.elapsed > 0 {
			l.recordEnd(m.updatedAt, r.requestStart, result, abandoned)
		}
	}
	if responded {
		m.decayedCompletions++
	}
	if responded && took > 0 && !r.waitedLong && !r.waiting && (m.options.Learn || m.options.Protect) {
		m.recordResponseTime(r, result, took)
	}
}

// findAbandonedPoll marks an abandoned call as a possible poll if a much later call of its path was
// on time. Some chats let their clients end idle polls, and those have waited for no worker.
func (m *Meter) findAbandonedPoll(r *Metered, result node.Result, took float64) {
	switch p := r.path; {
	case p.hasPages || r.isFile:
	case result == node.Completed && took <= timelySlowdown*p.seconds:
		p.timelyAt = r.startedAt
	case result == node.GaveUp && p.timelyAt > r.startedAt+minClientTimeout:
		r.mayBePoll = true
	}
}

// recordResponseTime learns from the time that the origin took to respond.
func (m *Meter) recordResponseTime(r *Metered, result node.Result, took float64) {
	const (
		costMemory  = 64 // responses
		maxCostJump = 20 // bounds the effect of one path on meanCost, as a factor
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
	r.path.recentSeconds = cmp.Or(r.path.recentSeconds, took)
	r.path.recentSeconds += (took - r.path.recentSeconds) / trendMemory
	isSlowCall := !r.isFile && r.path.hasSlowCalls()
	predictsPages := !r.hasIdlePlace && !(isSlowCall && m.hasPages)
	// Beside a crawler at its gate, the typical times would follow the gate, and the gate them.
	isCalm := r.concurrency <= normal && m.working() < largeBacklog*normal && l.limit == 0 && m.polls.queued == 0
	if result == node.Completed && isCalm && !r.path.isNewCrowd() {
		if level > m.slots && !r.light {
			logTime -= math.Log(level / m.slots)
		}
		isNewPath := r.path != rare && (typical == rare || isGuess)
		if isNewPath && predictsPages {
			rare.addSample(took, logTime, level > m.slots)
		}
		r.path.addSample(took, logTime, level > m.slots)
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
	isWork := typical.samples >= minPathSamples && !r.mayBePoll && !r.hasIdlePlace
	isFirstEstimate := e.baselineSamples < minBaselineSamples
	if !r.isFile && predictsPages && (isWork || isFirstEstimate) {
		m.costSamples = min(m.costSamples+1, costMemory)
		m.meanCost += (min(typical.seconds, maxCostJump*cmp.Or(m.meanCost, typical.seconds)) - m.meanCost) / m.costSamples
	}
	if isWork && (l.limit > 0 || e.elapsed > 0) {
		m.compareWithOtherPaths(r, slowdown)
	}
	if !known || r.light {
		return
	}
	if r.isPage && l.limit == 0 { // within a limit, pages are timely beside any flood
		m.assignIdlePlaces(r, took)
	}
	ended := float64(m.ended - r.endedAtStart)
	e.addTurnover(level, ended, weight)
	switch {
	case e.elapsed == 0:
	case isWork && (typical == r.path || r.path.inFlight < normal):
		e.slowdowns.add(slowdown-typical.uncertainty(), weight)
	case r.path.samples < minPathSamples && r.concurrency > largeBacklog*normal:
		if slowdown, ok := r.path.crowdSlowdown(took, level, ended, m.slots); ok {
			e.slowdowns.add(slowdown, weight)
		}
	}
	// Responses are not typical in an overload or a stall, or beside a crowd of long polls.
	if m.options.Learn && !isGuess && l.state == limitOpen && m.polls.queued == 0 && !e.isCollapsed() && !e.hasIdleCrowd() {
		overtaken := max(min(level-ended, float64(m.working())), 0)
		m.slots = m.fit.add(m.options.Slots, level, overtaken, slowdown, weight*weight)
	}
}
