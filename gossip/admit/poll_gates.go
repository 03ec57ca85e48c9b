package admit

import (
	"time"

	"backhand/gossip/node"
)

// Many silent requests of one path pass for long polls, which start no limit. A crawler on a costly
// path looks the same. Pages tell them apart, because polls do not delay them.
//
// So each such path has a gate, which closes when pages turn slow. The path may then have only as
// many requests at the origin as it has had beside timely pages, and the others wait. They never
// take a page's place. gate_trials.go decides when the gates close and widen.
//
// Even a brief wait is a long one for a new page's first poll. So each known visitor may have a few
// polls beyond the gates. A crawler may have many known addresses, so that does not hold on a
// suspect path: one that has probably slowed the pages, or whose gate was full during a long stall.

// maxVisitorPolls is how many requests of one address may pass full gates.
const maxVisitorPolls = 2

// pollGate counts the supposed long polls of one path.
type pollGate struct {
	class     uint64
	open      int     // requests at the origin
	lastOpen  int     // those after the last step
	abandoned int     // since the last page in time; the origin may still work on them
	idle      float64 // how many have been open beside timely pages
	trial     float64 // how many more may be open in this period
	isWork    bool    // its requests have slowed the pages, since the gates closed
	isSuspect bool    // visitors must wait too, until the gates open
	isHung    bool    // only probes pass, see judgeHang

	calls    moments // the times, as logarithms, of this period's requests that were too short for polls
	quickest float64 // their lowest mean of a period in seconds, since the gates closed

	grewAt time.Duration // when the first of the requests that may be work arrived
	queue  *FairQueue[waiter]
}

// pollGates has the gates of an origin. Polls on further paths pass.
type pollGates struct {
	gates    [16]pollGate
	isClosed bool
	open     int // in all gates
	working  int // those of them that count as working requests
	queued   int
	visitors map[uint64]int // the requests beyond the gates, by Job.Visitor

	unanswered int           // pages since the last one that ended in time
	stalledAt  time.Duration // when the second of them arrived
	stalledBy  uint64        // the class of the first two; 0 if they differ, or are a browser's pages
	closedBy   uint64        // stalledBy when the gates closed
	dueAt      time.Duration // when it is late
	lateAt     time.Duration // when the gates last had a reason to close
	workedAt   time.Duration // when a request that had waited last ended too soon for a poll
	evidence   float64       // the log-likelihood ratio of slow pages to timely ones, see weighPage

	hasHung  bool // a gate may have isHung
	probedAt time.Duration

	steppedAt time.Duration
	period    gatePeriod
	turn      int     // the gate that may try more, although it has a queue
	baseline  float64 // see ownSlowdown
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

// hasOpen reports whether supposed long polls of a class are at the origin.
func (p *pollGates) hasOpen(class uint64) bool {
	for i := 0; p.open > 0 && i < len(p.gates); i++ {
		if g := &p.gates[i]; g.class == class {
			return g.open > 0
		}
	}
	return false
}

// holdsBack reports whether the job must wait at a gate, whatever its path looks like by now.
// Otherwise one early response would let the whole crawl reach the origin. A visitor would pass a
// full gate that is not suspect, so its job is left to the limit until others wait.
func (p *pollGates) holdsBack(job *Job) bool {
	for i := 0; p.isClosed && i < len(p.gates); i++ {
		if g := &p.gates[i]; g.class == job.Class {
			return g.queue.Len() > 0 || ((job.Visitor == 0 || g.isSuspect) && p.isFull(g))
		}
	}
	return false
}

// isFull reports whether a further request of the path must wait.
func (p *pollGates) isFull(g *pollGate) bool {
	return g.isHung || (p.isClosed && g.open+g.abandoned > int(g.idle+g.trial))
}

// enterGate counts a request at its gate, and queues it if necessary.
func (m *Meter) enterGate(r *Metered, job *Job) {
	p, g := &m.polls, r.gate
	isShort := r.typical != nil && r.typical.seconds > 0 && r.typical.seconds < minPollTime.Seconds()
	switch isProbe := m.judgeHang(r); {
	case isProbe, !p.isFull(g):
	case !g.isHung && !isShort && !g.isSuspect && p.admitVisitor(job.Visitor):
		r.gate, r.visitor = nil, job.Visitor
		return
	default:
		if g.queue == nil {
			g.queue = new(FairQueue[waiter])
		}
		r.entry = g.queue.Add(m.createdAt.Add(m.updatedAt), waiter{}, QueueGroups{})
		p.queued++
		return
	}
	if g.mayWork() == 0 {
		g.grewAt = m.updatedAt
	}
	g.open++
	p.open++
	if !r.waiting {
		p.working++
	}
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
// closes the gates and starts over at its own, where it may be Queued again.
func (r *Metered) MoveToGate(job Job) {
	m := r.meter
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.polls.isClosed {
		m.closeGates()
	}
	m.polls.closedBy = 0
	m.releasePath(r)
	r.path, r.typical, r.entry = nil, nil, nil
	r.gate, r.waiting = m.polls.find(job.Class), true
	m.waiting++
	if r.gate != nil {
		if r.callPath != nil { // so many have been open beside its own timely calls
			r.gate.idle = max(r.gate.idle, r.callPath.calls.usualOpen)
		}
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
		m.polls.workedAt = m.updatedAt
		m.recordCallAtGate(g, r)
	}
	if result == node.GaveUp && m.polls.isClosed {
		g.abandoned++
	}
	g.open--
	m.polls.open--
	m.admitAtGate(g)
	return true
}
