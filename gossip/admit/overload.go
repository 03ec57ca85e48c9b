package admit

import (
	"cmp"
	"math"
	"time"
)

// limitReason says why a limit began. It completes a sentence that ends with "because".
type limitReason string

const (
	reasonCollapsed   limitReason = "its web server was mostly working for clients that had left"
	reasonSaturated   limitReason = "more requests than usual had slowed its web server"
	reasonHuge        limitReason = "many open requests had slowed its web server"
	reasonRecurring   limitReason = "requests surged, and a limit had held within the last hour"
	reasonStaysSlow   limitReason = "its web server had stayed slow with a long backlog"
	reasonFallsBehind limitReason = "each further request made its slow web server slower"
	reasonOutgrown    limitReason = "the backlog of its slow web server had tripled"
	reasonEarlySlow   limitReason = "a backlog slowed its web server before its normal load was known"
	reasonFarmQueues  limitReason = "its web server had a backlog while other members were overloaded"
	reasonSilent      limitReason = "its web server had stopped responding"
	reasonInherited   limitReason = "the agent had a limit before its upgrade"
)

const (
	// minBacklogDuration is how long the active requests must take to finish for a limit to apply.
	minBacklogDuration = time.Second
	// minBaselineSamples is how many responses it takes to know the origin's normal behaviour.
	minBaselineSamples = 24
	// A backlog is large from largeBacklog times the normal concurrency, which is about three times
	// the capacity, so that an ordinary burst is not queued. The others are multiples too.
	largeBacklog, floodBacklog, hugeBacklog = 2, 3, 4
	// outgrownBacklog is how far the concurrency may exceed one that an experiment found useful.
	outgrownBacklog = 3
	// youngBacklog is how long the state before a backlog is a valid comparison.
	youngBacklog = 30 * time.Second
	// maxSilence is how long an origin with a large backlog gets requests without any response.
	maxSilence = 5 * time.Second
	// backlogEndPeriod is how long a backlog must be gone for a suspension to end.
	backlogEndPeriod = 2 * calmPeriod
)

// normalConcurrency returns the number of working requests up to which an origin has no backlog.
func normalConcurrency(slots float64) int { return int(math.Ceil(capacityMargin*slots)) + 1 }

// LimitReason returns why the meter began to limit the origin's concurrent requests, as a clause
// that follows "because". It returns "" if there is no limit.
func (m *Meter) LimitReason() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.limiter.limit == 0 {
		return ""
	}
	return string(m.limiter.reason)
}

// adjustLimit updates the limiter after dt seconds without an event.
func (m *Meter) adjustLimit(dt float64) {
	l := &m.limiter
	e := &m.evidence
	now := m.updatedAt
	working := m.working()
	switch slots := min(e.slots, m.slots); {
	case !m.options.Protect:
	case l.limit > 0 && l.reason == reasonSilent && !l.hasHeld && e.respondedAt > l.silentAt && e.abandoned < minAbandoned:
		l.suspendForStall(now) // it is only slow, or has paused briefly
		m.admitQueued()
	case m.awaitsOrphans(): // an experiment would measure them, and not the limit
		l.hold(min(l.limit, l.base), round{}, now, shortHoldPeriod)
		m.admitQueued()
	case l.limit > 0:
		e.decay(0)
		l.advance(dt, working)
		l.review(now, working, m.queue.Len(), e.isCollapsed())
		m.admitQueued()
	case e.slots > 0 && working > normalConcurrency(slots):
		e.advanceBacklog(dt, m.meanCost)
		l.reachedAt, l.base = now, limitForCapacity(slots)
		l.advance(dt, working)
		m.judgeBacklog(backlog{m, working, normalConcurrency(slots)})
	case l.state == limitOpen || now-l.reachedAt > backlogEndPeriod:
		e.advanceCalm(now, now-m.firstRequestAt, dt, m.slots)
		l.state = limitOpen
		l.unsettled = 0
		l.current = round{}
		if now > l.until+holdPeriod {
			l.suspension = 0
		}
	}
}

// backlog describes an origin without a limit that has more than its normal concurrency.
type backlog struct {
	meter           *Meter
	working, normal int
}

func (b backlog) age() time.Duration { return b.meter.updatedAt - b.meter.evidence.calmAt }
func (b backlog) isLarge() bool      { return b.working >= largeBacklog*b.normal }
func (b backlog) isFlood() bool      { return b.working >= floodBacklog*b.normal }
func (b backlog) isHuge() bool       { return b.working >= hugeBacklog*b.normal }

// isLong reports whether the backlog is large, takes long to finish, and is not one of long polls.
func (b backlog) isLong() bool {
	e := &b.meter.evidence
	mayBePolls := (e.hasIdleCrowd() && !e.isClearlySlow()) || e.respondsToArrivals()
	return b.isLarge() && b.takesLong() && !mayBePolls
}

func (b backlog) takesLong() bool {
	e := &b.meter.evidence
	return float64(b.working) >= e.completions/e.elapsed*minBacklogDuration.Seconds()
}

// isSilent reports whether a stalled origin has stopped altogether, so that it will have to work off
// each further request. One that has responded slowly in this backlog gets longer.
func (b backlog) isSilent() bool {
	e := &b.meter.evidence
	return b.isLarge() && e.cacheHits < maxCacheHits && b.meter.updatedAt-max(e.respondedAt, e.calmAt) > maxSilence+e.longestGap
}

// isSlowByItself reports whether the responses are slower than a wait for a worker would explain.
func (b backlog) isSlowByItself() bool {
	e := &b.meter.evidence
	return e.slowdowns.clearlyExceeds(float64(b.working) / e.slots)
}

// isStalled reports whether the origin has slowed down without more demand.
func (b backlog) isStalled() bool {
	e := &b.meter.evidence
	return b.isLarge() && (e.isStalled() || (b.isSlowByItself() && !e.hasMoreArrivals()))
}

// isSaturating reports whether a rise in demand has caused a long backlog and slow responses. A small
// rise may be chance, so the origin must then keep its throughput and its speed.
func (b backlog) isSaturating() bool {
	e := &b.meter.evidence
	keepsUp := e.completions >= e.usualCount() && !b.isSlowByItself()
	return b.isLong() && e.isSaturated() && e.hasMoreArrivals() && (keepsUp || e.hasFarMoreArrivals())
}

// staysSlow reports whether the backlog has been a flood on average, with slow responses.
func (b backlog) staysSlow() bool {
	return b.isLong() && b.meter.limiter.current.level() > float64(floodBacklog*b.normal) && b.meter.evidence.isClearlySlow()
}

// judgeBacklog starts a limit if the backlog is an overload, and suspends limits in a stall.
func (m *Meter) judgeBacklog(b backlog) {
	l := &m.limiter
	e := &m.evidence
	now := m.updatedAt
	switch {
	case e.staysCollapsed(now):
		m.startLimit(l.base, reasonCollapsed)
	case e.servesFromCache() && b.age() <= youngBacklog:
		// A queue would delay the cache hits too. That pays only if the backlog lasts.
	case l.state == limitSuspended && l.tolerated == 0 && b.isSilent():
		m.startLimit(l.base, reasonSilent)
		l.silentAt = now
	case (l.state == limitOpen || l.tolerated == 0) && e.waits.fallsBehind() && b.isLong():
		m.startLimit(b.experimentLimit(), reasonFallsBehind)
	case l.state == limitSuspended:
		m.judgeSuspendedBacklog(b)
	case e.baselineSamples < minBaselineSamples || now-m.firstRequestAt < calmPeriod:
		m.judgeBacklogWithoutBaseline(b)
	case b.isStalled(), e.beganInStall(m.meanCost) && !e.hasSurged:
		l.suspendForStall(now)
	case now < l.provenUntil && b.takesLong() && b.isFlood() && e.hasMoreArrivals():
		m.startLimit(l.base, reasonRecurring) // before the whole flood is at the origin
	case b.age() <= youngBacklog && b.isSaturating():
		m.startLimit(l.base, reasonSaturated)
	case b.age() <= youngBacklog && b.isHuge() && b.isLong() && e.isSaturated() && e.hasSurged:
		m.startLimit(l.base, reasonHuge) // clients that wait for each response soon arrive no faster
	case b.age() > max(youngBacklog, l.suspension) && b.staysSlow():
		m.startLimit(b.experimentLimit(), reasonStaysSlow) // demand has grown too slowly to show
	}
}

// experimentLimit is the limit to try for a backlog without a known cause. It is low enough to show
// whether the origin recovers.
func (b backlog) experimentLimit() int { return b.working / 2 }

// judgeSuspendedBacklog is judgeBacklog after a stall, or after an experiment has refuted a limit.
func (m *Meter) judgeSuspendedBacklog(b backlog) {
	l := &m.limiter
	switch wasStall := l.tolerated == 0; {
	case wasStall && m.evidence.hasSurged && b.isLong() && (m.evidence.isSaturated() || m.evidence.isClearlySlow()):
		m.startLimit(l.base, reasonSaturated)
	case wasStall && m.evidence.abandoned > manyAbandoned && b.isLong() && m.evidence.isClearlySlow():
		m.startLimit(l.base, reasonCollapsed)
	case wasStall && m.evidence.copes():
	case !wasStall && b.working > outgrownBacklog*l.tolerated && b.isLong() && m.evidence.isClearlySlow():
		m.startLimit(l.tolerated, reasonOutgrown)
	case m.updatedAt > l.until && b.staysSlow():
		// Only an experiment can tell whether the slowness is the cause of the backlog or its
		// effect.
		m.startLimit(b.experimentLimit(), reasonStaysSlow)
	}
}

// judgeBacklogWithoutBaseline is judgeBacklog if the agent has just started, or its site is very
// quiet.
func (m *Meter) judgeBacklogWithoutBaseline(b backlog) {
	e := &m.evidence
	e.slots = m.slots
	switch {
	case !b.isLong() || b.age() <= calmPeriod:
	case e.isClearlySlow():
		m.startLimit(m.limiter.base, reasonEarlySlow)
	case e.farmIsOverloaded:
		m.startLimit(m.limiter.base, reasonFarmQueues)
	}
}

func (m *Meter) startLimit(limit int, reason limitReason) {
	l := &m.limiter
	l.enter(limitLowering, limit, m.updatedAt)
	l.reason, l.respondedAt = reason, m.updatedAt
	l.hasHeld = false
	l.pageSeconds = cmp.Or(m.meanCost, m.paths.rareFiles.seconds) // it may serve only files
	l.responseGap = l.pageSeconds / m.slots
	if l.previous.responses() >= minMeanSamples {
		l.responseGap = 1 / l.previous.rate()
	}
	l.previousLimit, l.unsettled = m.working(), m.working()
	l.isSilent = false
	l.lostRate = 0
	m.evidence.slowdowns, m.evidence.waits = moments{}, waitTrend{}
}
