package node

import (
	"cmp"
	"math"
)

// recordWork records the end of a request that the origin has worked on.
func (m *Meter) recordWork(r *Metered, result Result) {
	const hitMemory = 64 // requests
	l, e, took := &m.limiter, &m.evidence, (m.updatedAt - r.startedAt).Seconds()
	responded := result == Completed || result == Rejected
	switch typical := r.typical.seconds; {
	case r.light:
	case r.typical.isCacheHit(took):
		e.cacheHits += (1 - e.cacheHits) / hitMemory
		e.arrivals, e.work = max(e.arrivals-1, 0), max(e.work-typical, 0)
	default:
		e.cacheHits -= e.cacheHits / hitMemory
		if m.ended++; responded {
			e.addCompletion(m.updatedAt)
		}
		abandoned := result == GaveUp && typical > 0 && !r.mayBePoll && took > max(2*typical, 1)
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

// recordResponseTime learns from the time that the origin took to respond.
func (m *Meter) recordResponseTime(r *Metered, result Result, took float64) {
	l, e, typical := &m.limiter, &m.evidence, r.typical
	level, logTime, normal := float64(r.concurrency), math.Log(took), normalConcurrency(m.slots)
	slowdown, weight := logTime-typical.logTime, m.relativeCost(typical)
	known, isGuess := typical.seconds > 0, typical.samples == 0
	if result == Completed && r.concurrency <= normal && m.working() < 2*normal && !r.path.isNewCrowd() && l.limit == 0 {
		if level > m.slots && !r.light {
			logTime -= math.Log(level / m.slots)
		}
		if rare := m.paths.rare(r.isFile); r.path != rare && (typical == rare || isGuess) {
			rare.addSample(took, logTime, level > m.slots)
		}
		r.path.addSample(took, logTime, level > m.slots)
	} else {
		r.path.guessTime(took)
		m.paths.rare(r.isFile).guessTime(took)
	}
	if typical.isCacheHit(took) || result != Completed {
		return
	}
	isWork := typical.samples >= minPathSamples && !r.mayBePoll
	if !r.isFile && (isWork || e.baselineSamples < minBaselineSamples) {
		m.costSamples = min(m.costSamples+1, 64)
		m.meanCost += (min(typical.seconds, 20*cmp.Or(m.meanCost, typical.seconds)) - m.meanCost) / m.costSamples
	}
	if r.concurrency > max(normal, l.limit) {
		typical.addBacklogSample(slowdown)
	}
	if !known || r.light {
		return
	}
	ended := float64(m.ended - r.endedAtStart)
	e.idleCrowd += (level - 2.5*min(ended, 8*level) - e.idleCrowd) * weight / 8
	if e.elapsed > 0 && isWork && (typical == r.path || r.path.inFlight < normal) {
		e.slowdowns.add(slowdown-typical.uncertainty(), weight)
	}
	// Responses are not typical in an overload or a stall, or beside a crowd of long polls.
	if m.options.Learn && !isGuess && l.state == limitOpen && !e.isCollapsed() && !e.hasIdleCrowd() {
		overtaken := max(min(level-ended, float64(m.working())), 0)
		m.slots = m.fit.add(m.options.Slots, level, overtaken, slowdown, weight*weight)
	}
}
