package admit

import (
	"cmp"
	"math"
	"time"
)

// A path is slow if its calls are, or if none has ended yet. The calls of a quick path are ordinary
// work. But a lively chat is quick too, until a crowd of listeners joins it. So a quick path also
// turns slow if most of its calls stay open beside timely pages, or if it stands still: nothing else
// is at the origin, and none of them ends.
//
// Without pages, only a path's own throughput can show harm. If its calls keep ending late, it is
// left to the overload limit, whose experiments measure that.

const (
	// stillPeriod is the time without a response after which a quick path stands still.
	stillPeriod = 1500 * time.Millisecond
	// maxStillPlaces bounds the places that it then gains without evidence, because it may hang.
	maxStillPlaces = 64
	// knownSamples is the number of samples from which a path's typical time can show a slowdown.
	knownSamples = 16
	// trustPeriod is how long a path that the limit has wrongly stopped is not judged by its times.
	trustPeriod = 5 * time.Minute
	// watchPeriod is how long an idle path keeps its state, and a late one stays within the limit.
	watchPeriod = time.Minute
)

// pathState decides whether a watched path is slow.
type pathState struct {
	recent       float64 // the calls that have begun too lately to be late
	lateCalls    float64 // see weighOwnCall
	usualRate    float64 // the origin's throughput when it turned slow, which then leaves out its calls
	wasQuick     bool    // it has turned slow because its calls stayed open
	released     int     // its calls at releasedAt; far more are a new flood
	limitedCalls int     // were open at limitPath
	isTrusted    bool    // see trustPeriod

	usedAt, respondedAt, timelyAt, lateAt time.Duration
	meanGap, longestGap                   time.Duration // between its recent responses
	limitedUntil                          time.Duration // see limitPath
	releasedAt                            time.Duration // when it last stood still before limitedUntil
}

// callSeconds returns the mean time of the path's calls, or 0 if none has ended. Each estimate can be
// too high, after a slow spell or a few outliers.
func (p *pathTime) callSeconds() float64 {
	if p.samples < minPathSamples {
		return p.calls.seconds
	}
	return min(p.missSeconds, max(p.seconds, p.calls.seconds), lateFactor*p.seconds)
}

// hasQuickCalls reports whether the path is known to be quick. One early response excuses no burst.
func (p *pathTime) hasQuickCalls() bool {
	isKnown := max(int(p.samples), p.calls.responses) >= minPathSamples || (p.seconds > 0 && p.calls.open < firstPlaces)
	return isKnown && !p.calls.isTrusted && p.callSeconds() <= maxQuickSeconds
}

func (p *pathTime) hasVeryQuickCalls() bool {
	return p.hasQuickCalls() && p.callSeconds() <= maxQuickSeconds/2
}

// startsInOverload reports whether the meter has seen only an overload, in which every path is slow.
func (m *Meter) startsInOverload() bool {
	return (m.evidence.farmIsOverloaded || m.limiter.reason == reasonInherited) && m.updatedAt-m.firstRequestAt < watchPeriod
}

// turnsSlow reports whether the times of its calls make the path slow.
func (m *Meter) turnsSlow(p *pathTime) bool {
	c := &p.calls
	if c.isSlow || p.hasQuickCalls() || m.updatedAt < c.limitedUntil || m.startsInOverload() {
		return false
	}
	// A limit distorts the times, and a crawl of many new paths would get places for each.
	return m.limiter.limit == 0 || (c.responses == 0 && c.open >= 2) ||
		(p.samples >= minPathSamples && p.seconds > maxQuickSeconds) || (p.samples == 0 && m.isSlowBesidePages(c))
}

// isSlowBesidePages reports whether many calls have been slow, on a site whose pages can judge them.
func (m *Meter) isSlowBesidePages(c *pathCalls) bool {
	return c.responses > 2*knownSamples && c.seconds > maxQuickSeconds && m.hasPageLoads()
}

// forgetDoubtfulTime drops a typical time that the path's calls contradict, unless it is clearly
// quick. A backlog would keep it from being learned again.
func (m *Meter) forgetDoubtfulTime(p *pathTime) {
	if !p.calls.isSlow && m.isSlowBesidePages(&p.calls) && (p.samples < knownSamples || !p.hasVeryQuickCalls()) {
		p.samples = 0
	}
}

// isBacklog reports whether the path has several calls open, most of which are late.
func (c *pathCalls) isBacklog() bool {
	return c.open > firstPlaces && float64(c.open+c.queue.Len()) > 2*c.recent
}

// proveBacklog turns a quick path slow, if most of its calls have stayed open beside a timely page.
// They must be too many for a limit to be why that page was timely.
func (m *Meter) proveBacklog(p *pathTime) {
	c := &p.calls
	open := float64(c.open)
	if !c.isSlow && c.isBacklog() && c.open > 2*m.limiter.limit && m.updatedAt >= c.limitedUntil {
		c.harmless, c.places, c.step, c.wasQuick = open, 2*open, open, true
		m.setSlow(p, true)
	}
}

// recordResponse follows a response of the path. One that comes right after queued calls were
// released, to a path that had stood still, shows that its calls wait for each other's messages.
func (s *pathState) recordResponse(now time.Duration) {
	const memory = 16 // responses
	gap := now - s.respondedAt
	s.meanGap += (gap - s.meanGap) / memory
	s.longestGap, s.respondedAt = max(s.longestGap-s.longestGap/memory, gap), now
	if s.releasedAt > 0 && now-s.releasedAt <= stepPeriod {
		s.isTrusted, s.wasQuick = true, false
	}
}

// standsStill reports whether a quick path has stopped. Unlike a flood, it gets few new calls. If
// its responses were late before, the silence must be more than chance, and come before the limit
// has let the origin work off its calls.
func (m *Meter) standsStill(c *pathCalls) bool {
	const minTurnover, minGaps, minLeft, youngLimit = 4, 10, 0.75, 5 * time.Second
	now := m.updatedAt
	silence := now - c.respondedAt
	hasStopped := silence > max(minGaps*c.meanGap, 2*c.longestGap) && float64(c.open) >= minLeft*float64(c.limitedCalls)
	wasLate := now < c.limitedUntil || (m.limiter.limit > 0 && now-m.evidence.calmAt >= youngLimit)
	isSilent := silence > stillPeriod && (hasStopped || !wasLate)
	isAlone := c.open > 0 && m.working() == c.heavy && now-m.trials.suspectedAt > stillPeriod
	isCrowd := float64(c.open+m.queue.Len()) > max(firstPlaces, minTurnover*c.recent)
	return isSilent && isAlone && isCrowd && !m.isOverloaded() && !m.startsInOverload()
}

// isLate reports whether a request took longer than its path's usual spread explains.
func (p *pathTime) isLate(seconds float64) bool {
	return seconds > lateFactor*p.seconds*math.Exp(math.Sqrt(p.variance))+lateSeconds
}

// weighOwnCall counts the time of a slow call, if no pages come. Responses that come together count
// as one, so that a message to a whole room is no flow of late ones.
func (m *Meter) weighOwnCall(r *Metered, seconds float64) {
	const maxLateCalls = 8
	p, now := r.callPath, m.updatedAt
	c := &p.calls
	if c.wasQuick && c.isFull() && c.places >= maxStillPlaces { // it does not hang
		c.places++
	}
	isKnown, isLate := p.samples >= knownSamples || c.wasQuick, p.isLate(seconds)
	if !isKnown {
		_, isLate = p.crowdSlowdown(seconds, float64(r.calls), float64(c.responses-r.endedCalls), m.slots)
	}
	switch hasPages := m.trials.pageAt > 0 && now-m.trials.pageAt <= growthPeriod; {
	case p.isCacheHit(seconds):
	case !isLate:
		c.lateCalls, c.abandoned, c.timelyAt = max(c.lateCalls-1, 0), 0, now
	case !hasPages && !c.isTrusted && now-c.lateAt >= reviewPeriod:
		c.lateCalls, c.lateAt = c.lateCalls+1, now
	}
	if c.lateCalls < maxLateCalls {
		return
	}
	m.meanCost = cmp.Or(m.meanCost, p.soloSeconds, p.seconds)
	m.limitPath(p, c.queue.Len() > 0 || !isKnown)
	for _, other := range m.trials.paths {
		if c := &other.calls; c.isSlow && c.isUnproven() && c.lateCalls > 0 {
			m.limitPath(other, c.queue.Len() > 0)
		}
	}
}

// limitPath leaves the path's calls to the overload limit for a while, and may start that.
func (m *Meter) limitPath(p *pathTime, startsLimit bool) {
	c := &p.calls
	if (startsLimit || c.queue.Len() > c.open) && m.limiter.limit == 0 {
		m.limiter.base = limitForCapacity(m.slots)
		m.startLimit(m.limiter.base, reasonSaturated)
	}
	c.harmless, c.lateCalls, c.limitedCalls, c.limitedUntil = 0, 0, c.open, m.updatedAt+watchPeriod
	m.setSlow(p, false)
}

// reviewState lets so many seconds pass, and changes whether the path is slow if that is due.
func (m *Meter) reviewState(p *pathTime, seconds float64) {
	const maxLeak = 0.5 // of lateCalls per second, which is less than a busy origin serves
	c, now := &p.calls, m.updatedAt
	c.recent *= math.Exp(-seconds / min(max(lateFactor*p.seconds, 1), maxQuickSeconds))
	c.lateCalls = max(c.lateCalls-seconds*maxLeak/max(p.seconds, 1), 0)
	c.isTrusted = c.isTrusted && now-c.releasedAt < trustPeriod && c.open <= 4*c.released
	if c.limitedUntil > now && m.limiter.limit > 0 {
		c.limitedUntil = now + watchPeriod
	}
	if c.open > firstPlaces || c.limitedUntil > now || (c.isSlow && c.open+c.queue.Len() > 0) {
		c.usedAt = now
	}
	isSettled := !c.isBacklog() && now-c.grewAt > growthPeriod
	switch {
	case now-c.usedAt > watchPeriod, !c.isSlow && now-c.usedAt > growthPeriod:
		m.setSlow(p, false)
		c.isWatched = false
	case !c.isSlow && m.standsStill(c):
		if now < c.limitedUntil && m.queue.Len() > 0 {
			c.releasedAt, c.released = now, c.open+m.queue.Len()
		}
		c.places, c.step = min(2*float64(c.open+m.queue.Len()), maxStillPlaces), float64(c.open)
		c.grewAt, c.respondedAt, c.limitedUntil, c.wasQuick = now, now, 0, true
		m.setSlow(p, true)
		if m.queue.Len() == 0 { // any limit was for this path alone
			m.limiter.enter(limitOpen, 0, now)
		}
	case p.hasVeryQuickCalls() && isSettled && (p.samples >= minPathSamples || c.harmless <= firstPlaces),
		p.hasVeryQuickCalls() && m.isOverloaded() && c.harmless == 0,
		p.hasQuickCalls() && isSettled && c.open <= firstPlaces:
		m.setSlow(p, false)
	}
}
