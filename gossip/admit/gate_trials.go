package admit

import (
	"cmp"
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
)

// The gates follow the slowdown of the pages: their time relative to the typical one, beyond what
// the requests outside the gates explain. After each period with timely pages, one path may try to
// keep more requests open. The paths take turns, or else a crawler would spoil the trials of polls.
//
// A trial quadruples the number, so real polls regain theirs within seconds. A path whose requests
// slow the pages is work. It then tries last and in small steps, and loses places when it fails.

const (
	// A page is late after so many typical times, and at least maxWorkSeconds.
	lateTypicalTimes = 4
	// timelySlowdown is the factor up to which pages are on time beside any number of requests.
	timelySlowdown = 1.5
	// trialFactor is the growth of a path that is not known to be work.
	trialFactor = 4
	// Beside timely pages, work cannot have maxWorkFactor times as many requests as all other paths,
	// or as the capacity.
	maxWorkFactor = 2
	// minPollTime is the time within which most work ends, and few polls do.
	minPollTime = 5 * time.Second
	// gateOpenDelay is how long gates stay closed after the last late page.
	gateOpenDelay = 30 * time.Second
	// longStall is the time without a timely page after which visitors no longer pass full gates.
	longStall = 20 * time.Second
	// idleHalfLife is how quickly late pages outdate what timely ones have shown.
	idleHalfLife = 30 * time.Second
	// A period lasts from minGateStep to maxGateStep, until its pages give a clear result. Without
	// pages, it ends after quietGateStep.
	minGateStep, maxGateStep, quietGateStep = time.Second, 4 * time.Second, 8 * time.Second
)

// gatePeriod holds the pages that have ended since the last step.
type gatePeriod struct {
	slowdowns moments // as logarithms
	others    float64 // the mean number of working requests outside the gates, at least the capacity
	isLate    bool    // the last page was
}

// lateAfter returns the time after which a page with that typical time is late.
func lateAfter(typical *pathTime) time.Duration {
	return time.Duration(max(lateTypicalTimes*typical.seconds, maxWorkSeconds) * float64(time.Second))
}

// awaitPage records the arrival of a request that needs a worker, and has a known time.
func (p *pollGates) awaitPage(now time.Duration, job *Job, typical *pathTime, isAlone bool) {
	p.unanswered++
	if p.unanswered == 1 {
		p.stalledBy = job.Class
	}
	if p.unanswered <= 2 && (job.Page || job.Class != p.stalledBy) {
		p.stalledBy = 0
	}
	if p.unanswered == 2 {
		p.stalledAt = now
	}
	if p.unanswered == 2 || isAlone {
		p.dueAt = now + lateAfter(typical)
	}
}

// dismissStallOf is called when a request of a class passes for a poll. If its earlier requests were
// the late pages, they may have been the polls of a chat in a lull, which a gate would make endless.
// Other pages close the gates again if they are late too.
func (m *Meter) dismissStallOf(class uint64) {
	if p := &m.polls; p.closedBy != 0 && p.closedBy == class && p.queued == 0 {
		p.unanswered = 0
		m.openGates()
	}
}

// recordPageBesidePolls records the end of a request that awaitPage has recorded.
func (m *Meter) recordPageBesidePolls(r *Metered, result node.Result) {
	const (
		maxError   = 0.3 // the standard error of a period's slowdown
		fewSamples = 16  // of a typical time
	)
	p, took := &m.polls, m.updatedAt-r.startedAt
	isLate := took > lateAfter(r.typical)
	if !isLate {
		p.unanswered = 0
	}
	if p.open+p.queued == 0 || took <= 0 || (!isLate && (result != node.Completed || r.typical.isCacheHit(took.Seconds()))) {
		return
	}
	others := max(float64(r.concurrency-r.gated), m.slots)
	slowdown := math.Log(took.Seconds()*m.slots/others) - r.typical.logTime
	// One of a crowd of calls on a new path may be a poll itself. Lone calls on rare paths count,
	// because some sites have no others. So does a crowd's first call, the earliest sign of a crawler.
	isNewCrowd := !r.isPage && !r.isSolo && r.typical != r.path && r.path.inFlight >= 2
	if !p.isClosed && !isNewCrowd {
		m.weighPage(slowdown, r.typical.variance)
	}
	if p.isClosed && !isNewCrowd && slowdown > math.Log(clearSlowdown) {
		p.findSuspect()
	}
	// The first responses of a path are its quickest, and no others count while a gate has a queue.
	if r.typical.samples < fewSamples {
		slowdown -= r.typical.uncertainty()
	}
	period := &p.period
	period.slowdowns.add(slowdown, 1)
	period.others += (others - period.others) / period.slowdowns.count
	period.isLate = isLate
	if !isLate && r.startedAt <= p.steppedAt {
		return // it was ahead of the requests that are being tried, so it cannot end their period
	}
	isClear := isLate || r.typical.variance <= maxError*maxError*period.slowdowns.count
	if age := m.updatedAt - p.steppedAt; age >= maxGateStep || (age >= minGateStep && isClear) {
		m.stepGates(period.slowdowns.mean())
	}
}

// recordCallAtGate records a request that has waited, and was too short for a poll. On a site
// without pages, such as an API, the times of these requests must show how many the origin can take.
func (m *Meter) recordCallAtGate(g *pollGate, r *Metered) {
	p, took := &m.polls, m.updatedAt-r.startedAt
	if r.startedAt < p.steppedAt || took <= 0 {
		return
	}
	g.calls.add(math.Log(took.Seconds()), 1)
	age := m.updatedAt - p.steppedAt
	lacksPages := p.unanswered < 2 && (age >= maxGateStep || (age >= minGateStep && p.period.slowdowns.count == 0))
	if lacksPages && g.calls.count >= float64(max(minMeanSamples, g.open)) {
		seconds := math.Exp(g.calls.mean())
		g.quickest = min(cmp.Or(g.quickest, seconds), seconds)
		m.stepGates(math.Log(seconds / g.quickest))
	}
}

// weighPage closes the gates if pages turn clearly slow beside many new requests. By the time that
// they are late, a crawler has left the origin more work than it can do while a poll's client
// waits. The more a page's times usually vary, the more slow pages it takes.
func (m *Meter) weighPage(slowdown, variance float64) {
	const minVariance, minEvidence = 0.05, 6
	p, ifWork := &m.polls, math.Log(clearSlowdown)
	p.evidence = max(p.evidence+ifWork*(slowdown-ifWork/2)/max(variance, minVariance), 0)
	if p.evidence < minEvidence {
		return
	}
	p.evidence = 0
	if all, _ := p.mayWork(); all >= m.slots {
		m.closeGates()
	}
}

// closeGates limits each path to the requests that it has had beside timely pages.
func (m *Meter) closeGates() {
	p := &m.polls
	if m.options.Protect {
		p.findSuspect()
	}
	if p.isClosed && p.gates[p.turn].trial > 0 { // that trial has failed
		p.passTurn(p.turn + 1)
	}
	p.isClosed, p.lateAt = m.options.Protect, m.updatedAt
	for i := range p.gates {
		p.gates[i].trial = 0
	}
}

// findSuspect marks the path that has probably slowed the pages, unless a suspect explains that
// already. Of the paths with several new requests, it is the one that grew first, since polls may
// begin while pages are turning slow. The verdict cannot wait for isWork: by then each of a
// crawler's addresses has passed the gate.
func (p *pollGates) findSuspect() {
	const minRequests = 2
	var first *pollGate
	for i := range p.gates {
		g := &p.gates[i]
		hasGrown := g.mayWork() >= minRequests
		isHarmless := g.idle >= minRequests && !hasGrown && g.queue.Len() == 0
		if g.isSuspect && !isHarmless {
			return
		}
		if hasGrown && (first == nil || g.grewAt < first.grewAt) {
			first = g
		}
	}
	if first != nil {
		first.isSuspect = true
	}
}

// mayWork returns how many of the path's requests may have kept the origin busy in this period.
func (g *pollGate) mayWork() float64 {
	n := float64(max(g.open+g.abandoned, g.lastOpen))
	if g.isWork {
		return n
	}
	return max(n-g.idle, 0)
}

// mayWork returns the sum and the maximum over the gates.
func (p *pollGates) mayWork() (all, most float64) {
	for i := range p.gates {
		n := p.gates[i].mayWork()
		all, most = all+n, max(most, n)
	}
	return all, most
}

// hasOpenWork reports whether a path that is known to be work had requests open in this period.
func (p *pollGates) hasOpenWork() bool {
	return slices.ContainsFunc(p.gates[:], func(g pollGate) bool { return g.isWork && g.mayWork() > 0 })
}

// ownSlowdown follows the slowdown, as a logarithm, that the origin has without the gates' requests,
// as when its database is slow. It rises only while too few of them are open to be the cause.
func (p *pollGates) ownSlowdown(slowdown, slots float64) float64 {
	const memory = 4 // periods
	if all, _ := p.mayWork(); p.isClosed && !p.period.isLate && all <= max(slots, 2) {
		p.baseline += (slowdown - math.Log(max((all+1)/slots, 1)) - p.baseline) / memory
	}
	p.baseline = max(min(p.baseline, slowdown), 0)
	return p.baseline
}

// judgeGate learns from a period in which the gates may have slowed the pages by that factor, and
// reports whether the path has passed. isLargest says that no path has more that may be work.
func (m *Meter) judgeGate(g *pollGate, factor float64, isLargest bool) (hasPassed bool) {
	p := &m.polls
	n, others := g.mayWork(), max(p.period.others, m.slots)
	// This factor is halfway between those of polls and of work.
	halfway, limit := math.Sqrt(1+n/others), timelySlowdown
	if !g.isWork {
		limit = min(max(halfway, timelySlowdown), clearSlowdown)
	}
	hasPassed = !p.period.isLate && factor <= limit
	switch {
	case hasPassed && g.isWork && g.trial == 0 && g.queue.Len() > 0: // it waits for its turn
	case hasPassed:
		g.idle = max(g.idle, float64(min(g.open, g.lastOpen)))
		g.isWork = g.isWork && g.idle <= maxWorkFactor*others
	case !p.isClosed || factor <= halfway:
	case g.isWork && (isLargest || g == &p.gates[p.turn]):
		g.idle /= 2
	case g.idle > maxWorkFactor*others && p.hasOpenWork(): // polls have grown beside a crawler
	case isLargest && factor > clearSlowdown && n > max(others, g.idle):
		g.isWork = true
	}
	return hasPassed
}

// passTurn gives the turn to the first gate with a queue, from that index on. Work comes last.
func (p *pollGates) passTurn(first int) {
	for _, isWork := range [...]bool{false, true} {
		for i := range p.gates {
			next := (first + i) % len(p.gates)
			if g := &p.gates[next]; g.queue.Len() > 0 && g.isWork == isWork {
				p.turn = next
				return
			}
		}
	}
}

// nextTrial returns how many more requests than it has shown to be idle the path may try.
func (g *pollGate) nextTrial(slots float64) float64 {
	if g.isWork {
		return max(slots/2, 1)
	}
	places := g.idle + 1
	return max(trialFactor*places, float64(normalConcurrency(slots))) - places
}

// stepGates ends a period with that slowdown, which is a logarithm.
func (m *Meter) stepGates(slowdown float64) {
	p := &m.polls
	factor := math.Exp(slowdown - p.ownSlowdown(slowdown, m.slots))
	_, most := p.mayWork()
	var passed [len(p.gates)]bool
	for i := range p.gates {
		g := &p.gates[i]
		passed[i] = m.judgeGate(g, factor, g.mayWork() == most)
	}
	if p.gates[p.turn].trial > 0 && !passed[p.turn] {
		p.passTurn(p.turn + 1)
	} else {
		p.passTurn(p.turn)
	}
	for i := range p.gates {
		g := &p.gates[i]
		g.trial = 0
		if passed[i] && (i == p.turn || (!g.isWork && g.queue.Len() == 0)) {
			g.trial = g.nextTrial(m.slots)
		}
		if p.unanswered < 2 || (!p.period.isLate && factor <= timelySlowdown) {
			g.abandoned = 0
		}
		m.admitAtGate(g)
		g.lastOpen, g.calls = g.open, moments{}
	}
	p.steppedAt, p.period = m.updatedAt, gatePeriod{}
}

// reviewGates closes, widens or opens the gates after dt seconds without an event.
func (m *Meter) reviewGates(dt float64) {
	p, now := &m.polls, m.updatedAt
	switch {
	case p.unanswered >= 2 && now > p.dueAt && m.working() > 0 && m.options.Protect:
		if !p.isClosed {
			p.closedBy = p.stalledBy
		}
		m.closeGates()
		keep := math.Exp2(-dt / idleHalfLife.Seconds())
		for i := range p.gates {
			g := &p.gates[i]
			g.idle *= keep
			g.isSuspect = g.isSuspect || (now-p.stalledAt > longStall && p.isFull(g))
		}
	case !p.isClosed:
	case p.queued == 0 && now-p.lateAt > gateOpenDelay:
		m.openGates()
	case p.queued > 0 && now-max(p.lateAt, p.workedAt, p.steppedAt) > quietGateStep:
		p.period = gatePeriod{}
		m.stepGates(0)
	}
}

// openGates lets all requests pass.
func (m *Meter) openGates() {
	p := &m.polls
	p.isClosed, p.closedBy, p.baseline = false, 0, 0
	for i := range p.gates {
		g := &p.gates[i]
		g.isWork, g.isSuspect, g.abandoned, g.quickest = false, false, 0, 0
		m.admitAtGate(g)
	}
}
