package admit

import (
	"time"

	"backhand/gossip/node"
)

// waiter is a request in a Meter's queue.
type waiter struct {
	requestStart // when it was admitted
	request      *Metered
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

// relativeCost returns the typical time of a path relative to the mean of the pages, up to 1.
func (m *Meter) relativeCost(p *pathTime) float64 {
	if p.seconds == 0 || p.seconds >= m.meanCost {
		return 1
	}
	return p.seconds / m.meanCost
}

// countArrival counts a request that is not a stream, and queues it if necessary.
func (m *Meter) countArrival(r *Metered, job *Job) {
	m.paths.keepsKnown = m.limiter.limit > 0 || m.evidence.elapsed > 0 || m.queued > 0
	r.path, r.typical = m.paths.find(job)
	r.isSolo = r.path.inFlight == 0
	r.path.inFlight++
	if !job.Page && !job.File && m.countCall(r) {
		m.awaitPlace(r)
		return
	}
	cost := m.relativeCost(r.typical)
	r.light = cost <= lightPageCost || (job.File && (cost <= lightFileCost || r.typical.samples == 0))
	if r.callPath != nil && r.callPath.calls.isBacklog() {
		r.light = false
	}
	if !r.light && m.limiter.limit > 0 && r.typical.ownWorkers.take() {
		r.light, r.hasOwnWorker = true, true
	}
	if r.light {
		return
	}
	if m.busiest == nil || r.path.inFlight > m.busiest.inFlight {
		m.busiest = r.path
	}
	expected := r.typical.seconds
	if r.typical.samples < minPathSamples {
		expected = max(lateFactor*expected, 1)
	}
	m.evidence.addArrival(m.updatedAt, expected)
	if m.isAtLimit() {
		m.enqueue(r, job)
	} else {
		m.orphans.admittedAt = m.updatedAt
	}
}

func ensureQueue(q **FairQueue[waiter]) *FairQueue[waiter] {
	if *q == nil {
		*q = new(FairQueue[waiter])
	}
	return *q
}

func (m *Meter) addToQueue(q **FairQueue[waiter], r *Metered) {
	r.queue = ensureQueue(q)
	r.entry = r.queue.Add(m.createdAt.Add(m.updatedAt), waiter{request: r, seconds: r.typical.seconds}, QueueGroups{})
	r.entry.path = r.path.key
}

// enqueue adds a request to the queue. Rare paths count as one, unless one has its own backlog.
func (m *Meter) enqueue(r *Metered, job *Job) {
	m.addToQueue(&m.queue, r)
	path := r.typical
	if r.path.inFlight > m.limiter.limit {
		path = r.path
	}
	r.entry.Value.seconds, r.entry.path = path.seconds, path.key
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

// admitEntry moves a request from its queue to the origin.
func (m *Meter) admitEntry(e *QueueEntry[waiter]) {
	w, r := &e.Value, e.Value.request
	r.queue.Admit(e)
	m.count(r, -1)
	w.admitted = true
	m.count(r, 1)
	w.requestStart = m.startOf(r)
	if !r.isSlowCall() {
		m.orphans.admittedAt = m.updatedAt
	}
	if r.judgesCalls() {
		m.awaitPage(r)
	}
	if w.wake != nil {
		w.wake()
	}
}

// leaveQueue records the end of a request that has waited, and reports whether it was admitted.
func (m *Meter) leaveQueue(r *Metered, result node.Result) bool {
	q, e := r.queue, r.entry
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
