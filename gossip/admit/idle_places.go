package admit

import (
	"math"
	"time"
)

// The proxy takes long polls for streams only if they are many, and long on average. The others
// would look like a backlog that never ends, so that the meter would learn no typical times, and
// notice no overload. Pages show what such calls are: if they keep their speed, the calls take
// nothing from them. That many requests of the path are then light.
//
// A path gets few more places than it was using beside two timely pages, which bounds the harm of
// a wrong result. A flood on the path ends them. Without pages, its own calls may show the same,
// but only for a while.

// sparePlaces are for clients that are between two polls.
const sparePlaces = 2

// idlePlaces counts the requests of a path that are light because they probably only wait.
type idlePlaces struct {
	all, busy int
	lastOpen  int // the requests in flight at the last assignment

	until time.Duration // the end of places from lend; 0 for none
}

// lend makes sure that so many calls have places, for a time in which they can pass for polls.
func (p *idlePlaces) lend(calls int, now time.Duration) {
	const period = 90 * time.Second
	p.all, p.until = max(p.all, calls+sparePlaces), now+period
}

// take occupies a place, and reports whether one was free. open is the path's number of requests.
func (p *idlePlaces) take(open int, now time.Duration) bool {
	const floodFactor = 1.5
	if p.all > 0 && (float64(open) > floodFactor*float64(p.all) || (p.until > 0 && now > p.until)) {
		p.all, p.until = 0, 0
	}
	if p.busy >= p.all {
		return false
	}
	p.busy++
	return true
}

// usualSeconds returns the mean time of the path. Unlike seconds, it is not corrected for a
// concurrency that may have consisted of polls.
func (p *pathTime) usualSeconds() float64 { return max(p.seconds, p.missSeconds) }

// hasSlowCalls reports whether the path is no page, and usually slow. If it has few samples, they
// may be from the first polls to end, which are the quickest.
func (p *pathTime) hasSlowCalls() bool {
	seconds := p.usualSeconds()
	if p.samples < minPathSamples {
		seconds = p.recentSeconds
	}
	return !p.hasPages && seconds > maxWorkSeconds
}

// mayHavePolls reports whether the path has slow calls, or calls of which none has ended.
func (p *pathTime) mayHavePolls() bool { return p.hasSlowCalls() || (!p.hasPages && p.seconds == 0) }

// forgetCallsForPages is called for the origin's first page. On a quiet site, long polls may have
// been the only requests so far, and pages would count as light beside them.
func (m *Meter) forgetCallsForPages() {
	m.hasPages = true
	rare := &m.paths.rarePages
	rare.samples, rare.seconds, rare.missSeconds = 0, 0, 0
	m.costSamples = 0
}

// slowdownBesideCalls returns the logarithm of a page's slowdown. Polls distort its first samples,
// or prevent them. Later, its recent mean would follow a flood that grows slowly.
func (p *pathTime) slowdownBesideCalls(seconds float64) float64 {
	const firstSamples = 30
	switch {
	case p.samples < minPathSamples:
		return 0
	case p.samples <= firstSamples:
		return math.Log(seconds / p.usualSeconds())
	}
	return math.Log(seconds / p.seconds)
}

// assignIdlePlaces learns from the response time of a page.
func (m *Meter) assignIdlePlaces(page *Metered, seconds float64) {
	const (
		maxSlowdown = 1.5                          // of a timely page
		minInterval = maxWorkSeconds * time.Second // in which a flood would have slowed the pages
	)
	slowdown := page.typical.slowdownBesideCalls(seconds)
	m.pageSlowdown += (slowdown - m.pageSlowdown) / trendMemory
	isTimely := seconds <= maxWorkSeconds && max(slowdown, m.pageSlowdown) <= math.Log(maxSlowdown)
	if !isTimely || m.updatedAt-m.placesAssignedAt < minInterval {
		return
	}
	m.placesAssignedAt = m.updatedAt
	for i := range m.paths.pages {
		p := &m.paths.pages[i]
		places := &p.idlePlaces
		open := min(p.inFlight, places.busy+page.concurrency-1) // since before the page
		if lasting := min(open, places.lastOpen); lasting > 0 && p.mayHavePolls() {
			places.all, places.until = lasting+sparePlaces, 0
		} else {
			places.all = min(places.all, open)
		}
		places.lastOpen = open
	}
}

// assignPlacesToOvertaken learns from a call that has ended before so many of its path's open ones.
// If it took its usual time, those wait for no worker, like the listeners of a chat in which a few
// users talk. A cheap call shows nothing, because it may need no worker itself.
func (m *Meter) assignPlacesToOvertaken(p *pathTime, seconds float64, overtaken, open int) {
	const minSeconds, minShare = 0.1, 2.0 / 3
	places := &p.idlePlaces
	if !p.mayHavePolls() { // otherwise the end of a burst of polls would cancel what pages have shown
		places.all = min(places.all, 2*p.calls.open)
	}
	isUsual := seconds >= max(minSeconds, p.seconds/2) && seconds <= timelySlowdown*p.seconds
	isCrowd := overtaken >= normalConcurrency(m.slots) && float64(overtaken) >= minShare*float64(open)
	// Light calls would undo a proven limit, and spoil a chat trial.
	mayAssign := m.limiter.limit == 0 || (!m.limiter.hasHeld && !m.chat.isRunning())
	if isUsual && isCrowd && mayAssign && !p.hasPages && !m.evidence.respondsToArrivals() {
		places.lend(overtaken, m.updatedAt)
	}
}
