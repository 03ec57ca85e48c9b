package admit

import (
	"math"
	"slices"

	"backhand/gossip/node"
)

// A call is a request that is neither a browser's page load, a file, nor a declared stream. A slow
// one may be costly work, or may only wait, as a long poll does. The meter does not ask which:
//
//	A path keeps as many slow calls open as it has shown to be harmless.
//
// These places replace the overload limit for its calls, which would otherwise displace pages for as
// long as they wait. This file counts the calls and queues those without a place,
// slow_call_trials.go decides the number of places, and slow_paths.go to which paths they apply.

const (
	// maxQuickSeconds is the mean time above which a path's calls are slow.
	maxQuickSeconds = 2
	// firstPlaces is how many slow calls a path may open before it has shown anything.
	firstPlaces = 4
)

// pathCalls holds the calls of one path.
type pathCalls struct {
	open, heavy int                // at the origin; heavy leaves out the light ones
	queue       *FairQueue[waiter] // of those that wait for a place
	responses   int
	seconds     float64 // their recent mean time, without the wait behind pages
	isSlow      bool    // places apply to the path, and the overload limit does not
	isWatched   bool    // it is in callTrials.paths, and the following fields are in use
	pathPlaces
	pathState
}

func (c *pathCalls) isFull() bool { return float64(c.open)+c.abandoned >= c.places }

// countCall assigns a call to its path, and reports whether that is slow.
func (m *Meter) countCall(r *Metered) bool {
	p, now := r.path, m.updatedAt
	if r.typical.callSeconds() > maxQuickSeconds && !p.calls.isSlow {
		p = r.typical // rare paths share their places
	}
	c := &p.calls
	r.callPath = p
	isSlow := p == r.typical && m.turnsSlow(p)
	if !c.isWatched && m.options.Protect && (isSlow || c.open >= firstPlaces) {
		c.isWatched = true
		c.pathPlaces = pathPlaces{places: firstPlaces, step: firstPlaces, grewAt: -growthPeriod, steppedAt: now}
		c.pathState = pathState{recent: float64(c.open), usedAt: now, respondedAt: now}
		if len(m.trials.paths) == 0 {
			m.trials.reviewedAt = now
		}
		m.trials.paths = append(m.trials.paths, p)
	}
	c.recent++
	if isSlow && c.isWatched {
		m.setSlow(p, true)
	}
	return c.isSlow
}

// awaitPlace queues a slow call, unless its path has a free place.
func (m *Meter) awaitPlace(r *Metered) {
	if c := &r.callPath.calls; c.isFull() || c.queue.Len() > 0 {
		m.addToQueue(&c.queue, r)
		c.grewAt, m.trials.queuedAt = m.updatedAt, m.updatedAt
	}
}

// admitCalls starts as many queued calls as the path has places.
func (m *Meter) admitCalls(c *pathCalls) {
	for c.queue.Len() > 0 && !c.isFull() {
		m.admitEntry(c.queue.Next(m.createdAt.Add(m.updatedAt), nil))
	}
}

// setSlow moves the open and queued calls of a path from the overload limit to its places, or back.
func (m *Meter) setSlow(p *pathTime, isSlow bool) {
	c := &p.calls
	if c.isSlow == isSlow {
		return
	}
	c.isSlow, c.wasQuick = isSlow, c.wasQuick && isSlow
	c.abandoned, c.places = 0, max(c.places, math.Ceil(1.5*float64(c.open)))
	from, to, heavy := c.queue, &m.queue, -c.heavy
	if isSlow {
		from, to, heavy = m.queue, &c.queue, c.heavy
		c.usualRate = m.evidence.throughput
	}
	m.evidence.throughput = max(m.evidence.throughput, c.usualRate)
	m.slowCalls += heavy
	if from.Len() > 0 {
		for _, e := range slices.Clone(from.entries) {
			if r := e.Value.request; r.callPath == p {
				from.Remove(e)
				r.queue = ensureQueue(to)
				r.queue.push(e)
			}
		}
	}
	m.admitCalls(c)
	m.admitQueued()
}

// endCall follows the end of a call that has reached the origin.
func (m *Meter) endCall(r *Metered, result node.Result) {
	const memory = 32 // responses
	c, now := &r.callPath.calls, m.updatedAt
	took := now - r.startedAt
	switch {
	case result != node.GaveUp:
		level := r.concurrency
		if m.limiter.limit == 0 && !c.isSlow && !m.startsInOverload() { // its other calls may only wait
			level -= r.calls - 1
		}
		c.responses++
		c.seconds += (took.Seconds()/max(float64(level)/m.slots, 1) - c.seconds) / float64(min(c.responses, memory))
		c.recordResponse(now)
		m.forgetDoubtfulTime(r.callPath)
	case c.isSlow && !r.waiting && took > minClientTimeout:
		c.abandoned++
	}
	if c.isSlow && result == node.Completed && !r.waiting && !r.waitedLong {
		m.weighOwnCall(r, took.Seconds())
	}
	m.admitCalls(c)
}

// reviewCalls lets time pass for the watched paths, and stops watching idle ones.
func (m *Meter) reviewCalls() {
	t, now := &m.trials, m.updatedAt
	if len(t.paths) == 0 || now-t.reviewedAt < reviewPeriod {
		return
	}
	seconds := (now - t.reviewedAt).Seconds()
	t.reviewedAt = now
	m.reviewTrial()
	t.paths = slices.DeleteFunc(t.paths, func(p *pathTime) bool {
		m.reviewState(p, seconds)
		m.reviewPlaces(p, seconds)
		return !p.calls.isWatched
	})
	if len(t.paths) == 0 {
		t.awaited, t.slowdown, t.baseline = 0, 0, 0
	}
	if t.awaited == 0 && t.evidence == 0 { // no page has entered the trial yet
		m.beginTrial()
	}
}
