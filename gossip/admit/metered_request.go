package admit

import (
	"sync"
	"time"

	"backhand/gossip/node"
)

// Metered tracks one request at the origin from [Meter.Admit] to End, so that it is counted exactly
// once. The methods do nothing on the zero value or after End. A Metered is not safe for concurrent
// use and must not be copied after first use.
//
//	var r Metered
//	meter.Admit(&r, now, Job{Limit: math.Inf(1)})
//	r.Rest(now) // the origin is blocked on a slow client
//	r.Work(now) // the client has caught up
//	r.End(now, node.Completed, took, forPeer)
type Metered struct {
	_ [0]sync.Mutex // makes go vet report copies
	requestStart
	meter           *Meter              // nil if there is no request
	path, typical   *pathTime           // see pathTable.find; path is nil for a stream
	callPath        *pathTime           // nil unless it is a call; see Meter.countCall
	entry           *QueueEntry[waiter] // nil if it was not queued
	queue           *FairQueue[waiter]  // of entry
	pinned, waiting bool
	isFile, isPage  bool
	isWrite, isPoll bool
	light           bool
	hasOwnWorker    bool   // it is light only because of typical.ownWorkers
	isSolo          bool   // no other request for its path was in flight when it began
	waitedLong      bool   // its response time is therefore meaningless
	marks           uint32 // Meter.marks when it began
	waitingSince    time.Duration
}

func (r *Metered) isQueued() bool   { return r.entry != nil && !r.entry.Value.admitted }
func (r *Metered) isSlowCall() bool { return r.callPath != nil && r.callPath.calls.isSlow }

// requestStart is the state of the origin when a request began.
type requestStart struct {
	startedAt         time.Duration
	concurrency       int    // working requests, including this one
	endedAtStart      uint64 // Meter.ended
	calls, endedCalls int    // the same two for the calls of its path
}

// startOf describes the origin for a request that has just been counted there.
func (m *Meter) startOf(r *Metered) requestStart {
	s := requestStart{startedAt: m.updatedAt, concurrency: m.working(), endedAtStart: m.ended}
	if r.light || r.waiting || r.isQueued() || r.isSlowCall() {
		s.concurrency++
	}
	if r.callPath != nil {
		s.calls, s.endedCalls = r.callPath.calls.open, r.callPath.calls.responses
	}
	return s
}

// Queued reports whether the request must wait for OnAdmit before it is sent to the origin.
func (r *Metered) Queued() bool { return r.entry != nil }

// SetGroups gives a Queued request its place in the order of a [FairQueue].
func (r *Metered) SetGroups(g QueueGroups) {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	g.File = false // a file waits here only if it costs about as much as a page
	r.entry.groups = g
	r.meter.admitEarly()
}

// OnAdmit calls wake when a Queued request may be sent, at once if it already may. wake must not
// block or use the meter. End removes a request from the queue.
func (r *Metered) OnAdmit(wake func()) {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	r.entry.Value.wake = wake
	if r.entry.Value.admitted {
		wake()
	}
}

// SkipQueue admits a Queued request regardless of the limit.
func (r *Metered) SkipQueue() {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	if r.isQueued() {
		r.meter.admitEntry(r.entry)
	}
}

// MarkPoll sets [Job.Poll] for a request that has already begun.
func (r *Metered) MarkPoll() {
	if m := r.meter; m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.count(r, -1)
		r.isPoll = true
		m.count(r, 1)
		m.publishLoad()
	}
}

// MarkStream says that the request has turned out to be a stream, so its duration is not measured.
func (r *Metered) MarkStream(time.Time) {
	if r.path == nil {
		return
	}
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	r.meter.releasePath(r)
	r.meter.count(r, -1)
	r.path, r.callPath, r.isPoll = nil, nil, false
	r.meter.count(r, 1)
}

// Rest marks the request as waiting for the client or for an event. Until Work or End, it counts as
// a stream and not as load. Rest is idempotent.
func (r *Metered) Rest(now time.Time) { r.setWaiting(now, true) }

// Work marks the request as active again after Rest. Otherwise it does nothing.
func (r *Metered) Work(now time.Time) { r.setWaiting(now, false) }

func (r *Metered) setWaiting(now time.Time, resting bool) {
	m := r.meter
	if m == nil || r.waiting == resting {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	m.count(r, -1)
	r.waiting = resting
	m.count(r, 1)
	if resting {
		r.waitingSince = m.updatedAt
		m.admitQueued()
	} else {
		r.waitedLong = r.waitedLong || m.updatedAt-r.waitingSince > (m.updatedAt-r.startedAt)/4
	}
	m.publishLoad()
}

// End records the request's result and duration, even during Rest. forPeer means it came by a hop.
func (r *Metered) End(now time.Time, result node.Result, took time.Duration, forPeer bool) {
	if r.meter != nil {
		r.meter.endRequest(r, now, result, took, forPeer)
		*r = Metered{}
	}
}
