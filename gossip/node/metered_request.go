package node

import "time"

// Metered is one request at the origin, from [Meter.Begin] to End: what the meter must know of it so that nothing is
// counted twice or forgotten. The zero value, and one that has ended, is no request, and all its methods do nothing. It
// may be used by one goroutine at a time and must not be copied once a method was called.
//
//	r := meter.Begin(now)
//	r.Rest(now) // the origin waits until the reader takes more
//	r.Work(now) // it did
//	r.End(now, node.Completed, took, forPeer)
type Metered struct {
	_            noCopy
	meter        *Meter // nil: no request
	job          Job
	startedAt    time.Duration
	concurrency  int     // active requests when it began, itself included
	endedAtStart uint64  // turnover.ended when it began
	waiter       *waiter // nil: it was not queued
	waiting      bool
	waitedLong   bool // for long enough to make its response time meaningless
	waitingSince time.Duration
}

// Queued reports whether the request must wait for OnAdmit before it is sent to the origin.
func (r *Metered) Queued() bool { return r.waiter != nil }

// OnAdmit calls wake when a Queued request may be sent, at once if it already may. wake must not
// block or use the meter. End removes a request from the queue.
func (r *Metered) OnAdmit(wake func()) {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	if r.waiter.wake = wake; r.waiter.elem == nil {
		wake()
	}
}

// SkipQueue admits a Queued request regardless of the limit. If many do, the limit is lifted.
func (r *Metered) SkipQueue() {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	if r.waiter.elem != nil {
		r.meter.admitWaiter(r.waiter)
		r.meter.limiter.skipped++
	}
}

// MarkStream says that the request has turned out to be a stream, so its duration is not measured.
// If it has counted as work for long, the capacity measured beside it is too high and is discarded.
func (r *Metered) MarkStream(now time.Time) {
	m := r.meter
	if m == nil || r.job.Stream {
		return
	}
	r.job.Stream = true
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.advance(now); m.options.Learn && m.updatedAt-r.startedAt > time.Second && !r.waiting {
		m.fit, m.slots = capacityFit{}, min(m.slots, m.options.Slots)
	}
}

// Rest says that the origin waits, for the client or for an event. Until Work or End the request
// counts as a stream and not as load. Calling it again changes nothing.
func (r *Metered) Rest(now time.Time) { r.setWaiting(now, true) }

// Work says that the origin goes on. Without a Rest before, it changes nothing.
func (r *Metered) Work(now time.Time) { r.setWaiting(now, false) }

func (r *Metered) setWaiting(now time.Time, resting bool) {
	m := r.meter
	if m == nil || r.waiting == resting {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	if r.waiting = resting; resting {
		m.waiting++
		r.waitingSince = m.updatedAt
		m.admitQueued()
	} else {
		m.waiting--
		r.waitedLong = r.waitedLong || m.updatedAt-r.waitingSince > (m.updatedAt-r.startedAt)/4
	}
}

// End counts the end of the request, which took that long; forPeer says that it came over a hop. It may rest until then.
func (r *Metered) End(now time.Time, result Result, took time.Duration, forPeer bool) {
	if r.meter == nil {
		return
	}
	r.meter.endRequest(r, now, result, took, forPeer)
	*r = Metered{}
}

// noCopy makes go vet complain where the struct that has it is copied.
type noCopy struct{}

func (*noCopy) Lock()   {}
func (*noCopy) Unlock() {}
