package admit

import (
	"math"
	"time"

	"backhand/gossip/node"
)

// The evidence that slow calls are harmless is that pages stay on time beside them. Time is divided
// into trials, each of which lasts until the pages that began in it give a clear result. If they are
// on time, each path keeps the calls that it had open, and may add a step, which doubles each time.
// If they are late, a path that has grown falls back, and its steps begin small again. While no
// page is open, none can be harmed, and places grow with time.

const (
	// A page is late at lateFactor times its typical time plus lateSeconds.
	lateFactor, lateSeconds = 2, 0.1
	// A trial ends at these values of its evidence. After late pages, the next begins near the second.
	timelyEvidence, lateEvidence = -1.5, 3
	// stepPeriod is the time between two steps without a page. It doubles with each failed trial.
	stepPeriod, maxFailures = 500 * time.Millisecond, 7
	// maxAwaitedSeconds is the typical time of the slowest page for which a step waits.
	maxAwaitedSeconds = 1
	// growthPeriod is how long after its growth a path is suspected if pages are late.
	growthPeriod = 10 * time.Second
	// reviewPeriod is the time between two looks at the watched paths.
	reviewPeriod = 100 * time.Millisecond
)

// pathPlaces is what a watched path has shown.
type pathPlaces struct {
	places, step float64
	abandoned    float64 // calls without a client, on which the origin may still work
	harmless     float64 // so many were open beside timely pages
	harmful      float64 // so many were open in the last trial that failed
	tried        int     // were open when this trial began
	failures     int     // of its trials, since it last had enough places

	grewAt    time.Duration // when it last wanted more places, or used clearly more
	steppedAt time.Duration
}

// callTrials holds the watched paths, and the current trial.
type callTrials struct {
	paths     []*pathTime
	startedAt time.Duration
	evidence  float64 // the log-likelihood ratio of late pages to timely ones
	slowdown  float64 // the recent mean of the pages, as a logarithm
	baseline  float64 // the slowdown that pages have without slow calls

	awaited       int           // the pages that have begun since the last timely one
	dueAt, lateAt time.Duration // when the second of them is late, and when a lone one is
	blindUntil    time.Duration // until then, the first is too slow a page for a step to wait for it
	pageGap       time.Duration // the recent mean between two pages
	pageAt        time.Duration // when the last page began
	loadAt        time.Duration // likewise for a browser's page load
	queuedAt      time.Duration // when a call last waited for a place; 0 for never
	failedAt      time.Duration // when a path last fell back; 0 for never
	suspectedAt   time.Duration // when a suspect last had several calls open
	reviewedAt    time.Duration
}

// isGrowing reports whether calls have lately waited for a place. Typical times then rest, or they
// would follow the places, and the places them.
func (t *callTrials) isGrowing(now time.Duration) bool {
	return t.queuedAt > 0 && now-t.queuedAt < growthPeriod
}

// judgesCalls reports whether the request counts as a page here: its time is known, and it needs
// the application. A very cheap one may not, unless it is a write.
func (r *Metered) judgesCalls() bool {
	return !r.isFile && (!r.light || r.isWrite) && !r.isSlowCall() && r.typical.samples >= minPathSamples
}

// yieldsToLoads reports whether r is a call on a site where browsers load pages. Those then decide,
// because a call may have workers of its own, as a chat's messages do.
func (m *Meter) yieldsToLoads(r *Metered) bool { return !r.isPage && m.hasPageLoads() }

func (m *Meter) hasPageLoads() bool {
	const loadPeriod = 3 * time.Second
	return m.trials.loadAt > 0 && m.updatedAt-m.trials.loadAt < loadPeriod
}

// timelySeconds returns the time up to which a page that has just begun is on time.
func (m *Meter) timelySeconds(r *Metered) float64 {
	seconds := (lateFactor*r.typical.seconds + lateSeconds) * math.Exp(m.trials.baseline)
	switch explained := max(float64(r.concurrency)/m.slots, 1); { // by the other pages
	case m.isOverloaded():
		seconds *= min(explained, max(float64(m.limiter.limit)/m.slots, 1))
	case m.trials.isGrowing(m.updatedAt): // but slow calls may be why they are many
		seconds *= min(explained, lateFactor)
	}
	return seconds
}

// awaitPage records that a page has reached the origin.
func (m *Meter) awaitPage(r *Metered) {
	t, now := &m.trials, m.updatedAt
	t.pageGap += (min(now-t.pageAt, growthPeriod) - t.pageGap) / trendMemory
	t.pageAt = now
	if r.isPage {
		t.loadAt = now
	}
	if len(t.paths) == 0 || t.awaited == 2 || m.yieldsToLoads(r) {
		return
	}
	t.awaited++
	timely := time.Duration(m.timelySeconds(r) * float64(time.Second))
	due := time.Duration(float64(timely) * math.Exp(math.Sqrt(r.typical.variance)))
	if t.awaited == 2 {
		t.dueAt = max(t.dueAt, now+due)
		return
	}
	t.dueAt, t.lateAt, t.blindUntil = now+due, now+max(lateFactor*due, maxQuickSeconds*time.Second), 0
	if r.typical.seconds > maxAwaitedSeconds {
		t.blindUntil = now + time.Duration(r.typical.seconds*float64(time.Second))
	}
}

// weighPage adds the end of a page to the trial. The more a page's times usually vary, the more
// pages a result takes.
func (m *Meter) weighPage(r *Metered, result node.Result) {
	const minVariance = 0.25
	t, took := &m.trials, (m.updatedAt - r.startedAt).Seconds()
	if len(t.paths) == 0 {
		return
	}
	lateness := math.Log(max(took/m.timelySeconds(r), 1.0/(lateFactor*lateFactor)))
	isUnclear := lateness <= 0 && (result != node.Completed || r.typical.isCacheHit(took))
	if m.yieldsToLoads(r) || (r.light && m.queue.Len() > 0) {
		for _, p := range t.paths {
			if lateness <= 0 && !isUnclear && r.light && p != r.callPath {
				m.proveBacklog(p)
			}
		}
		return
	}
	if isUnclear {
		t.awaited = max(t.awaited-1, 0)
		return
	}
	if lateness <= 0 {
		t.awaited = 0
	}
	if result == node.Completed {
		m.updateBaseline(r, math.Log(took/(r.typical.seconds+lateSeconds/lateFactor)))
	}
	if r.startedAt < t.startedAt {
		return
	}
	t.evidence += min(lateness, math.Log(lateFactor)) * 2 * math.Log(lateFactor) / max(r.typical.variance, minVariance)
	if t.evidence <= timelyEvidence || t.evidence >= lateEvidence {
		m.endTrial(t.evidence < 0)
	}
}

// updateBaseline takes pages to be slow by themselves, as with a slow database, if they are so while
// too few calls are open to be the cause.
func (m *Meter) updateBaseline(r *Metered, slowdown float64) {
	t := &m.trials
	t.slowdown += (slowdown - t.slowdown) / trendMemory
	isAlone := r.startedAt-t.suspectedAt > growthPeriod && (t.isGrowing(m.updatedAt) || float64(m.slowCalls) <= m.slots)
	switch {
	case m.limiter.limit > 0:
		t.baseline = 0
	case isAlone, t.slowdown < t.baseline-math.Log(lateFactor):
		t.baseline = max(t.slowdown, 0)
	}
}

// isSuspect reports whether late pages cost the path places. A chat that has long had its users keeps
// them beside a slow database, but not in an overload.
func (m *Meter) isSuspect(c *pathCalls) bool {
	return m.updatedAt-c.grewAt < growthPeriod || c.isUnproven() || m.isOverloaded()
}

func (c *pathCalls) isUnproven() bool { return float64(c.open) > 2*max(c.harmless, 1) }

func (m *Meter) isOverloaded() bool { return m.limiter.limit > 0 && m.limiter.hasHeld }

func (m *Meter) beginTrial() {
	m.trials.startedAt = m.updatedAt
	for _, p := range m.trials.paths {
		p.calls.tried = p.calls.open
	}
}

// reviewTrial ends a trial whose pages are overdue, and forgets one without further pages.
func (m *Meter) reviewTrial() {
	t, now := &m.trials, m.updatedAt
	if m.working() == 0 {
		t.awaited = 0
	}
	switch {
	case t.awaited == 0 && now-t.pageAt > 2*stepPeriod:
		t.evidence = 0
	case t.awaited == 1 && now > t.lateAt, t.awaited == 2 && now > t.dueAt:
		m.endTrial(false)
	}
}

// endTrial applies a result to the watched paths, and begins the next trial.
func (m *Meter) endTrial(isTimely bool) {
	t := &m.trials
	for _, p := range t.paths {
		if !isTimely {
			m.failTrial(p)
		} else if !m.isOverloaded() || m.queue.Len() == 0 { // queued pages come first
			m.passTrial(p)
		}
		m.admitCalls(&p.calls)
	}
	m.beginTrial()
	t.evidence, t.awaited = 0, min(t.awaited, 1)
	if !isTimely {
		t.lateAt, t.evidence = m.updatedAt+growthPeriod, lateEvidence+timelyEvidence/2
	}
}

func (m *Meter) passTrial(p *pathTime) {
	const minGrowth = 1.1
	t, c, now := &m.trials, &p.calls, m.updatedAt
	open := float64(min(c.tried, c.open))
	if !c.isSlow {
		if !t.isGrowing(now) && t.baseline < math.Log(lateFactor)/2 { // pages have had their usual time
			m.proveBacklog(p)
		}
		return
	}
	if open > c.harmless && open >= c.harmful && c.failures > 1 {
		c.failures--
	}
	if open > max(firstPlaces, minGrowth*c.harmless) {
		c.grewAt = now
	}
	c.harmless, c.abandoned = max(c.harmless, open), 0
	c.grow(open, now)
	if c.failures == 0 && c.steppedAt == now && c.queue.Len() > 0 && m.meanCost > stepPeriod.Seconds()/2 {
		c.places += open // slow pages allow few trials in the time that a crowd may wait
	}
}

// failTrial follows late pages. Quick calls that are not harmless are ordinary work.
func (m *Meter) failTrial(p *pathTime) {
	switch c := &p.calls; {
	case !c.isSlow || !m.isSuspect(c):
	case c.wasQuick && p.hasQuickCalls() && time.Duration(c.open)*c.meanGap < growthPeriod/2: // they keep ending
		m.limitPath(p, false)
	case c.failures > 1 && c.queue.Len() > 0 && p.hasVeryQuickCalls():
		m.limitPath(p, true)
	case c.open > 0:
		c.fallBack(m.updatedAt)
		m.trials.failedAt = m.updatedAt
	}
}

// fallBack halves the places, once the path has no more calls than those.
func (c *pathCalls) fallBack(now time.Duration) {
	open := float64(c.open)
	if open > math.Ceil(c.places) {
		return
	}
	if open > math.Ceil(c.harmless) {
		c.harmful, c.failures = open, min(c.failures+1, maxFailures)
	}
	c.harmless = min(c.harmless, math.Floor(open/2))
	c.places, c.step, c.steppedAt = max(c.harmless, 1), 1, now
	if c.failures <= 1 { // a page may have been late by chance
		c.step = firstPlaces
	}
}

// grow adds a step to the calls that have passed a trial. Near a number that has failed repeatedly,
// the steps are small and rare.
func (c *pathCalls) grow(passed float64, now time.Duration) {
	const safeShare, smallShare = 0.75, 0.125
	step := min(c.step, max(passed, firstPlaces))
	if safe := math.Floor(safeShare * c.harmful); c.failures > 1 && passed < safe {
		step = min(step, safe-passed)
	} else if c.failures > 1 {
		step = math.Ceil(smallShare * c.harmful)
		if now-c.steppedAt < stepPeriod<<c.failures {
			return
		}
	}
	if passed+step > c.places {
		c.places, c.step, c.steppedAt = passed+step, 2*step, now
	}
}

// reviewPlaces lets so many seconds pass. Unused places fade, and a step may be due without a page.
func (m *Meter) reviewPlaces(p *pathTime, seconds float64) {
	t, c, now := &m.trials, &p.calls, m.updatedAt
	open, keep := float64(c.open), math.Exp2(-seconds/watchPeriod.Seconds())
	c.harmless = max(keep*c.harmless, min(c.harmless, open))
	c.places = max(keep*c.places, min(c.places, max(2*(open+c.abandoned), firstPlaces)))
	if !m.awaitsOrphans() {
		c.abandoned = max(c.abandoned-seconds*max(c.places/maxStillPlaces, 1), 0)
	}
	if c.queue.Len() > 0 || (c.isSlow && open > math.Ceil(c.places)) {
		c.grewAt, t.queuedAt = now, now
	} else if now-c.grewAt > growthPeriod {
		c.failures, c.step = 0, max(c.step, firstPlaces)
	}
	if !c.isSlow {
		return
	}
	if open+c.abandoned > 1 && m.isSuspect(c) {
		t.suspectedAt = now
	}
	mayHang := p.hasQuickCalls() && p.samples >= minPathSamples && now-c.timelyAt > stillPeriod
	isQuiet := (t.awaited == 0 || now < t.blindUntil) && t.evidence <= 0 && m.queue.Len() == 0 && !m.isOverloaded()
	switch {
	case mayHang && c.places >= maxStillPlaces:
		if c.queue.Len() > 0 && c.abandoned < 1 && now-max(c.steppedAt, c.respondedAt) > stepPeriod {
			c.places, c.steppedAt = open+1, now // the next call may bring a message
		}
	case isQuiet && now-c.steppedAt >= t.quietStepPeriod(now)<<c.failures:
		c.grow(min(open+c.abandoned, c.places), now)
	}
	m.admitCalls(c)
}

// quietStepPeriod returns the time between two steps while no page is open. It leaves time for a
// page where one is likely.
func (t *callTrials) quietStepPeriod(now time.Duration) time.Duration {
	switch gap := max(t.pageGap, now-t.pageAt); {
	case t.failedAt > 0 && now-t.failedAt < watchPeriod && gap < growthPeriod/2: // a crawler may try another path
		return max(4*t.pageGap, 4*stepPeriod)
	case t.pageAt == 0 || gap > watchPeriod:
		return stepPeriod / 2
	case gap < 2*stepPeriod && t.pageGap < stepPeriod && t.awaited == 0:
		return min(max(4*t.pageGap, stepPeriod), 2*stepPeriod)
	}
	return stepPeriod
}
