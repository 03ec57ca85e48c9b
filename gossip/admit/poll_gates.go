package admit

import (
	"math"
	"time"

	"backhand/gossip/node"
)

// Many silent requests of one path pass for long polls, which start no limit. A crawler on a costly
// path looks the same. Pages tell them apart, because polls do not delay them.
//
// So each such path has a gate, which closes while pages are late. The path may then have only as
// many requests at the origin as it has had beside timely pages, and the others wait. It may try
// twice as many while pages are timely, so real polls soon regain their number. The paths take turns
// at trying, or else a crawler would spoil the trials of the polls. They never take a page's place.
//
// A trial needs timely pages, which a crawler can prevent for longer than a poll's client waits. So
// each known visitor may also have a few polls beyond the gates.

const (
	// A page is late after so many typical times, and at least maxWorkSeconds.
	lateTypicalTimes = 4
	// minPollTime is the time within which most work ends, and few polls do.
	minPollTime = 5 * time.Second
	// gateOpenDelay is how long gates stay closed after the last late page.
	gateOpenDelay = 30 * time.Second
	// idleHalfLife is how quickly late pages outdate what timely ones have shown.
	idleHalfLife = 30 * time.Second
	// maxVisitorPolls is how many requests of one address may pass full gates.
	maxVisitorPolls = 2
	// Gates widen at most once per gateStep. Without pages to judge by, they do so after quietGateStep.
	gateStep, quietGateStep = maxWorkSeconds * time.Second, 8 * time.Second
)

// pollGate counts the supposed long polls of one path.
type pollGate struct {
	class     uint64
	open      int     // requests at the origin
	lastOpen  int     // those after the last step
	abandoned int     // since the last page in time; the origin may still work on them
	idle      float64 // how many have been open beside timely pages
	isWork    bool    // one that had waited has ended too soon for a poll, since the gates closed
	queue     *FairQueue[waiter]
}

// pollGates has the gates of an origin. Polls on further paths pass.
type pollGates struct {
	gates    [16]pollGate
	isClosed bool
	open     int // in all gates
	queued   int
	visitors map[uint64]int // the requests beyond the gates, by Job.Visitor

	unanswered int           // pages since the last one that ended in time
	dueAt      time.Duration // when the second of them is late
	lateAt     time.Duration // when pages were last seen to be late
	workedAt   time.Duration // the latest of all gates

	steppedAt time.Duration
	slowdowns moments // of the pages since then, as logarithms
	turn      int     // the gate that is judged by them
	isTrying  bool    // it may have twice its number
	before    float64 // the slowdown before its trials
}

// find returns the gate of a class, or nil if all are in use.
func (p *pollGates) find(class uint64) (unused *pollGate) {
	for i := range p.gates {
		g := &p.gates[i]
		if g.class == class {
			return g
		}
		if g.open+g.queue.Len() == 0 && (unused == nil || g.idle < unused.idle) {
			unused = g
		}
	}
	if unused != nil {
		*unused = pollGate{class: class}
	}
	return unused
}

// holdsBack reports whether requests of the class wait at a gate. Further ones must too, whatever
// they look like by now, or else the whole crawl would reach the origin at once.
func (p *pollGates) holdsBack(class uint64) bool {
	for i := 0; p.queued > 0 && i < len(p.gates); i++ {
		if g := &p.gates[i]; g.class == class && g.queue.Len() > 0 {
			return true
		}
	}
	return false
}

// isFull reports whether a further request of the path must wait.
func (p *pollGates) isFull(g *pollGate) bool {
	if judged := &p.gates[p.turn]; p.isTrying && (g == judged || judged.queue.Len() == 0) {
		return p.isClosed && g.open+g.abandoned > int(g.trial())
	}
	return p.isClosed && g.open+g.abandoned > int(g.idle)
}

// trial returns the number that replaces idle in a trial. Work is tried in small steps.
func (g *pollGate) trial() float64 {
	if g.isWork {
		return min(2*g.idle, g.idle+1)
	}
	return 2 * g.idle
}

// enterGate counts a request at its gate, and queues it if necessary.
func (m *Meter) enterGate(r *Metered, job *Job) {
	g := r.gate
	if !m.polls.isFull(g) {
		g.open++
		m.polls.open++
		return
	}
	isShort := r.typical != nil && r.typical.seconds > 0 && r.typical.seconds < minPollTime.Seconds()
	if !isShort && m.polls.admitVisitor(job.Visitor) {
		r.gate, r.visitor = nil, job.Visitor
		return
	}
	if g.queue == nil {
		g.queue = new(FairQueue[waiter])
	}
	r.entry = g.queue.Add(m.createdAt.Add(m.updatedAt), waiter{}, QueueGroups{})
	m.polls.queued++
}

// admitVisitor counts a request beyond the gates, if its visitor may have another.
func (p *pollGates) admitVisitor(visitor uint64) bool {
	if visitor == 0 || p.visitors[visitor] >= maxVisitorPolls {
		return false
	}
	if p.visitors == nil {
		p.visitors = map[uint64]int{}
	}
	p.visitors[visitor]++
	return true
}

func (p *pollGates) releaseVisitor(visitor uint64) {
	p.visitors[visitor]--
	if p.visitors[visitor] == 0 {
		delete(p.visitors, visitor)
	}
}

// MoveToGate is for a request that has just left the queue, and passes for a long poll by now. As a
// stream it would free its place for the next one, until the whole queue was at the origin. So it
// starts over at its gate, where it may be Queued again.
func (r *Metered) MoveToGate(job Job) {
	m := r.meter
	m.mu.Lock()
	defer m.mu.Unlock()
	m.releasePath(r)
	r.path, r.typical, r.entry = nil, nil, nil
	r.gate, r.waiting = m.polls.find(job.Class), true
	m.waiting++
	if r.gate != nil {
		m.enterGate(r, &job)
	}
	m.admitQueued()
	m.publishLoad()
}

// IsAtGate reports whether a Queued request waits as a supposed long poll.
func (r *Metered) IsAtGate() bool { return r.gate != nil }

// passGate moves a request from the gate's queue to the origin.
func (m *Meter) passGate(g *pollGate, e *QueueEntry[waiter]) {
	g.queue.Admit(e)
	g.open++
	m.polls.open++
	m.polls.queued--
	m.startWaiter(&e.Value)
}

func (m *Meter) admitAtGate(g *pollGate) {
	for g.queue.Len() > 0 && !m.polls.isFull(g) {
		m.passGate(g, g.queue.Next(m.createdAt.Add(m.updatedAt), nil))
	}
}

// leaveGate records the end of a request, and reports whether it had reached the origin.
func (m *Meter) leaveGate(r *Metered, result node.Result) bool {
	g := r.gate
	if r.entry != nil && !m.leaveQueue(g.queue, r, result) {
		m.polls.queued--
		return false
	}
	if r.entry != nil && result == node.Completed && m.updatedAt-r.startedAt < minPollTime {
		m.polls.workedAt, g.isWork = m.updatedAt, true
	}
	if result == node.GaveUp && m.polls.isClosed {
		g.abandoned++
	}
	g.open--
	m.polls.open--
	m.admitAtGate(g)
	return true
}

// lateAfter returns the time after which a page with that typical time is late.
func lateAfter(typical *pathTime) time.Duration {
	return time.Duration(max(lateTypicalTimes*typical.seconds, maxWorkSeconds) * float64(time.Second))
}

// awaitPage records the arrival of a request that needs a worker, and has a known time.
func (p *pollGates) awaitPage(now time.Duration, typical *pathTime, isAlone bool) {
	p.unanswered++
	if p.unanswered == 2 || isAlone {
		p.dueAt = now + lateAfter(typical)
	}
}

// recordPageBesidePolls records the end of such a request.
func (m *Meter) recordPageBesidePolls(r *Metered, result node.Result) {
	p, took := &m.polls, m.updatedAt-r.startedAt
	isLate := took > lateAfter(r.typical)
	if !isLate {
		p.unanswered = 0
	}
	if p.open+p.queued == 0 || took <= 0 || (!isLate && (result != node.Completed || r.typical.isCacheHit(took.Seconds()))) {
		return
	}
	p.slowdowns.add(math.Log(took.Seconds()/max(float64(r.concurrency)/m.slots, 1))-r.typical.logTime, 1)
	switch {
	case m.updatedAt-p.steppedAt < gateStep:
	case isLate:
		m.stepGates(math.Inf(1))
	default:
		m.stepGates(p.slowdowns.mean())
	}
}

// passTurn gives the turn to the next gate with a queue, and reports whether there is one.
func (p *pollGates) passTurn() bool {
	for i := 1; i < len(p.gates); i++ {
		if next := (p.turn + i) % len(p.gates); p.gates[next].queue.Len() > 0 {
			p.turn = next
			return true
		}
	}
	return false
}

// judgeTurn decides which gate may try more after a period with that slowdown. A path that has
// shown itself to be work loses half of its places until pages are timely. If it has none left, it
// is to blame for the slowdown, and a path with longer requests may try not to add to it.
func (p *pollGates) judgeTurn(slowdown float64, isTimely bool) {
	const maxChange = 1.2
	g := &p.gates[p.turn]
	switch {
	case p.isTrying && g.queue.Len() > 0 && (isTimely || slowdown <= p.before+math.Log(maxChange)):
		g.recordIdle()
	case isTimely:
		p.passTurn()
		p.isTrying, p.before = true, 0
	case g.queue.Len() > 0 && g.isWork && g.idle >= 1:
		g.idle /= 2
		p.isTrying = false
	default:
		p.isTrying = p.passTurn() && g.isWork && !p.gates[p.turn].isWork && !math.IsInf(slowdown, 1)
		p.before = slowdown
	}
}

// recordIdle says that the requests that were open throughout a period have delayed no page.
func (g *pollGate) recordIdle() { g.idle = max(g.idle, float64(min(g.open, g.lastOpen))) }

// stepGates ends a period. slowdown is the logarithm of the pages' times, beyond what the other
// pages explain. It is infinite if they are late.
func (m *Meter) stepGates(slowdown float64) {
	const maxSlowdown = 1.5
	p, isTimely := &m.polls, slowdown <= math.Log(maxSlowdown)
	p.judgeTurn(slowdown, isTimely)
	p.steppedAt, p.slowdowns = m.updatedAt, moments{}
	for i := range p.gates {
		g := &p.gates[i]
		if isTimely && (i == p.turn || !g.isWork) {
			g.recordIdle()
		}
		if p.unanswered < 2 || isTimely {
			g.abandoned = 0
		}
		m.admitAtGate(g)
		g.lastOpen = g.open
	}
}

// reviewGates closes, widens or opens the gates after dt seconds without an event.
func (m *Meter) reviewGates(dt float64) {
	p, now := &m.polls, m.updatedAt
	switch {
	case p.unanswered >= 2 && now > p.dueAt && m.working() > 0 && m.options.Protect:
		p.isClosed, p.isTrying, p.lateAt = true, false, now
		keep := math.Exp2(-dt / idleHalfLife.Seconds())
		for i := range p.gates {
			p.gates[i].idle *= keep
		}
	case !p.isClosed:
	case p.queued == 0 && now-p.lateAt > gateOpenDelay:
		p.isClosed = false
		for i := range p.gates {
			p.gates[i].isWork = false
		}
	case p.queued > 0 && now-max(p.lateAt, p.workedAt, p.steppedAt) > quietGateStep:
		m.stepGates(0)
	}
}

// openGates lets all waiting requests pass.
func (m *Meter) openGates() {
	m.polls.isClosed = false
	m.stepGates(math.Inf(1))
}
