package admit

import (
	"time"

	"backhand/gossip/node"
)

// waiter is a request in a Meter's queue.
type waiter struct {
	requestStart // when it was admitted
	admitted     bool
	isEarly      bool    // see Meter.admitEarly
	seconds      float64 // the typical time of its path
	wake         func()
}

// Pages and files up to these values of relativeCost are light: they probably need no worker, so
// they are never queued, and count neither toward the limit nor in learning the capacity.
const lightPageCost, lightFileCost = 0.1, 0.5

// costlySearchPages is the time, in mean pages, above which a search is costly.
const costlySearchPages = 2

// maxWorkSeconds is the typical time above which a path may be a long poll, unless browsers load
// it as a page. Its own response times then set no limit, but its effect on other paths does.
const maxWorkSeconds = 2

// unknownSeconds is added to the typical time of such a path, or of one with few samples, before
// its responses count as overdue.
const unknownSeconds = 4 * maxWorkSeconds

// relativeCost returns the typical time of a path relative to the mean of the pages, up to 1.
func (m *Meter) relativeCost(p *pathTime) float64 {
	if p.seconds == 0 || p.seconds >= m.meanCost {
		return 1
	}
	return p.seconds / m.meanCost
}

// working returns the number of active requests that are not light.
func (m *Meter) working() int { return m.active() - m.light }

// countArrival counts a request that is not a stream, and queues it if necessary.
func (m *Meter) countArrival(r *Metered, job *Job) {
	m.paths.keepsKnown = m.limiter.limit > 0 || m.evidence.elapsed > 0 || m.polls.queued > 0
	if job.Page && !m.hasPages {
		m.forgetCallsForPages()
	}
	r.path, r.typical = m.paths.find(job)
	r.path.hasPages = r.path.hasPages || job.Page
	r.isSolo = r.path.inFlight == 0
	cost := m.relativeCost(r.typical)
	r.path.inFlight++
	r.light = cost <= lightPageCost || (job.File && (cost <= lightFileCost || r.typical.samples == 0))
	if !r.light && r.path.idlePlaces.take(r.path.inFlight, m.updatedAt) {
		r.light, r.hasIdlePlace = true, true
	}
	if !r.light && m.limiter.limit > 0 && r.typical.ownWorkers.take() {
		r.light, r.hasOwnWorker = true, true
	}
	if r.light {
		m.light++
		return
	}
	r.mayBePoll = !job.Page && r.typical.seconds > maxWorkSeconds
	if !job.Page && !job.File && r.typical == r.path && (r.typical.seconds == 0 || (r.mayBePoll && m.limiter.limit == 0)) {
		r.gate = m.polls.find(job.Class)
	}
	if r.gate != nil && m.polls.isClosed { // its gate limits it, so it counts as a stream
		r.path.inFlight--
		r.path, r.waiting = nil, true
		return
	}
	if m.busiest == nil || r.path.inFlight > m.busiest.inFlight {
		m.busiest = r.path
	}
	r.isBesidePolls = !job.Page && m.polls.hasOpen(job.Class)
	if r.judgesGates() {
		m.polls.awaitPage(m.updatedAt, job, r.typical, m.working() == 0)
	}
	if r.typical.seconds > 0 || job.Page { // otherwise it is probably a long poll
		expected := r.typical.seconds
		if r.mayBePoll || r.typical.samples < minPathSamples {
			expected += unknownSeconds
		}
		m.evidence.addArrival(m.updatedAt, expected)
		if m.isAtLimit() {
			m.enqueue(r, job)
		} else {
			m.orphans.admittedAt = m.updatedAt
		}
	}
}

// enqueue adds a request to the queue. Rare paths count as one, unless one has its own backlog.
func (m *Meter) enqueue(r *Metered, job *Job) {
	if m.queue == nil {
		m.queue = new(FairQueue[waiter])
	}
	r.gate = nil
	path := r.typical
	if r.path.inFlight > m.limiter.limit {
		path = r.path
	}
	r.entry = m.queue.Add(m.createdAt.Add(m.updatedAt), waiter{seconds: path.seconds}, QueueGroups{})
	r.entry.path = path.key
	r.entry.isCostlySearch = job.Search && path.seconds > costlySearchPages*m.meanCost
}

// isAtLimit reports whether the origin has as many requests as the limit allows.
func (m *Meter) isAtLimit() bool {
	return m.limiter.limit > 0 && (m.working() >= m.limiter.limit || (m.awaitsOrphans() && !m.isProbeDue()))
}

// admitQueued starts as many queued requests as the limit allows.
func (m *Meter) admitQueued() {
	for m.queue.Len() > 0 && !m.isAtLimit() {
		// A limit that fails its experiment soon ends, and until then no path should wait longest.
		m.queue.comparesPaths = m.limiter.hasHeld
		m.admitEntry(m.queue.Next(m.createdAt.Add(m.updatedAt), nil))
	}
}

// admitEntry moves a request from the queue to the origin.
func (m *Meter) admitEntry(e *QueueEntry[waiter]) {
	m.queue.Admit(e)
	m.orphans.admittedAt = m.updatedAt
	m.startWaiter(&e.Value)
}

// startWaiter lets a request that has left its queue go on.
func (m *Meter) startWaiter(w *waiter) {
	w.requestStart, w.admitted = requestStart{m.updatedAt, m.working(), m.polls.working, m.ended}, true
	if w.wake != nil {
		w.wake()
	}
}

// leaveQueue records the end of a request that has waited in q, and reports whether it was admitted.
func (m *Meter) leaveQueue(q *FairQueue[waiter], r *Metered, result node.Result) bool {
	e := r.entry
	needed := m.updatedAt - e.Value.startedAt
	if result == node.GaveUp || !e.Value.admitted {
		q.Abandon(m.createdAt.Add(m.updatedAt), e)
		needed = m.updatedAt - r.startedAt // for all we know
	}
	if !e.Value.admitted {
		return false
	}
	q.atServer += (needed - q.atServer) / (queueMemory / 2)
	r.requestStart = e.Value.requestStart
	if !r.waiting && !r.waitedLong {
		q.Finish(e, m.estimateWorkTime(r))
	}
	return true
}

// estimateWorkTime returns the time of a request that is ending, without its wait for a worker. It
// had one once enough of the requests before it had ended.
func (m *Meter) estimateWorkTime(r *Metered) time.Duration {
	const minOwnTurns = 0.1
	ended, ahead := float64(m.ended-r.endedAtStart)+1, max(float64(r.concurrency)-m.slots, 0)
	return time.Duration(float64(m.updatedAt-r.startedAt) * max(ended-ahead, minOwnTurns) / ended)
}
