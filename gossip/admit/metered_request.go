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
	meter            *Meter              // nil if there is no request
	path, typical    *pathTime           // see pathTable.find; path is nil for a stream
	callPath         *pathTime           // see Meter.countCall
	earlierCalls     int                 // how many of callPath began before it
	entry            *QueueEntry[waiter] // nil if it was not queued
	gate             *pollGate           // nil unless it is a supposed long poll
	visitor          uint64              // not 0 if it has passed a full gate
	pinned, waiting  bool
	isFile, isPage   bool
	isWrite          bool
	light, mayBePoll bool
	hasIdlePlace     bool   // it is light only because of path.idlePlaces
	hasOwnWorker     bool   // it is light only because of typical.ownWorkers
	isSolo           bool   // no other request for its path was in flight when it began
	isBesidePolls    bool   // supposed long polls of its path were open when it began
	waitedLong       bool   // its response time is therefore meaningless
	marks            uint32 // Meter.marks when it began
	waitingSince     time.Duration
}

// judgesGates reports whether the request needs a worker, for a time that is known. The short polls
// of a lively chat look like that too, and must not close the gate of their own path.
func (r *Metered) judgesGates() bool {
	return !r.light && !r.mayBePoll && !r.isBesidePolls && r.typical.samples >= minPathSamples
}

// requestStart is the state of the origin when a request began.
type requestStart struct {
	startedAt    time.Duration
	concurrency  int    // working requests, including this one
	gated        int    // those of them that have a gate
	endedAtStart uint64 // Meter.ended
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
	switch {
	case r.entry.Value.admitted:
	case r.gate != nil:
		r.meter.passGate(r.gate, r.entry)
	default:
		r.meter.admitEntry(r.entry)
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
	r.path = nil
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
	if r.light && resting {
		m.light--
	} else if r.light {
		m.light++
	}
	if r.gate != nil && resting {
		m.polls.working--
	} else if r.gate != nil {
		m.polls.working++
	}
	r.waiting = resting
	if resting {
		m.waiting++
		r.waitingSince = m.updatedAt
		m.admitQueued()
	} else {
		m.waiting--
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
