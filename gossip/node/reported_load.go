package node

import (
	"math"
	"sync/atomic"
	"time"
)

// Load is what an agent says of a farm that it serves with each response to another agent. What multicast says is known
// to all alike, and a second old; this only to who was answered, and fresh (reference: balancing, 3.2).
type Load struct {
	InFlight float64 // active and queued requests, the answered one included; see [Meter.WorkLoad]
	Slots    float64 // requests that the origin runs at full speed at once
	Mu       float64 // requests a second that one busy slot completes; 0 if not known
}

// Heard is the last Load that a member has sent to this agent.
type Heard struct {
	Load
	Own     float64 // requests that this agent itself had under way at the member then
	Begun   float64 // requests that it has handed to the member since, and that are not over
	Failed  uint32  // requests that it had failed until then: the end of the count
	Pending uint32  // of these, those of the last five seconds: as many as the member counts itself
	At      int64   // when that was, by Nanos; 0: never
}

// Since returns how many of the requests that the member has failed within the window before now came after that was
// heard, and how many fewer of those before are within it than were then.
func (h *Heard) Since(l *Live, now time.Time, window time.Duration) (failed, forgotten float64) {
	pending := uint32(l.Pending(now, window))
	since := min(uint32(l.Failed())-h.Failed, pending)
	before := pending - since
	if h.Pending > before {
		forgotten = float64(h.Pending - before)
	}
	return float64(since), forgotten
}

// atomicLoadReport keeps a Heard without a lock. Its words may be of two responses that came at the same time, which does no harm.
type atomicLoadReport struct {
	receivedAt atomic.Int64
	counts     atomic.Uint64 // InFlight and Own, as float32
	chosen     atomic.Uint64 // requests that were ever handed to the member until then
	rates      atomic.Uint64 // the time of a request, and the part of a slot, that is 1/Mu and 1/Slots: what is divided by often
	failed     atomic.Uint64 // Failed and Pending
}

// Heard notes what the member has said with a response, before the request is counted as ended.
func (l *Live) Heard(load Load, now time.Time) {
	l.report.counts.Store(packFloats(load.InFlight, float64(l.Active())))
	l.report.chosen.Store(l.Chosen())
	l.report.rates.Store(packFloats(1/load.Mu, 1/max(load.Slots, minSlots)))
	if n := l.Failed(); n > 0 {
		l.report.failed.Store(n<<32 | uint64(uint32(l.Pending(now, errorWindow))))
	}
	l.report.receivedAt.Store(Nanos(now))
}

// startedSinceReport returns how many requests were handed to the member since it was heard last and are not over, of those that this
// agent has under way there.
func (l *Live) startedSinceReport(own float64) float64 {
	return min(float64(int64(l.chosen.Load()-l.report.chosen.Load())), own)
}

// Reckon returns how busy the member is by what it said last and by our own requests since then, each of which counts
// weight times, and what a request costs there: the seconds that a slot needs for it (infinite if not known) and the part
// of the slots that it takes. at is when it was said, as in Heard: if that is 0, the rest means nothing. Errors are not in
// it, nor are overdue requests: ok is false if there were any since the last success.
func (l *Live) Reckon(weight float64) (at int64, busy, seconds, part float64, ok bool) {
	own := float64(l.Active())
	inFlight, then := unpackFloats(l.report.counts.Load())
	seconds, part = unpackFloats(l.report.rates.Load())
	busy = max(own, inFlight+own-then) + (weight-1)*l.startedSinceReport(own)
	return l.report.receivedAt.Load(), busy, seconds, part, l.failed.Load() == l.failedAtLastSuccess.Load() && l.overdue.Load() == 0
}

// LastHeard returns what was noted last; At is 0 if nothing was.
func (l *Live) LastHeard() Heard {
	var h Heard
	if h.At = l.report.receivedAt.Load(); h.At != 0 {
		h.InFlight, h.Own = unpackFloats(l.report.counts.Load())
		h.Begun = l.startedSinceReport(float64(l.Active()))
		perRequest, perSlot := unpackFloats(l.report.rates.Load())
		h.Slots, h.Mu = 1/perSlot, 1/perRequest
		failed := l.report.failed.Load()
		h.Failed, h.Pending = uint32(failed>>32), uint32(failed)
	}
	return h
}

func packFloats(a, b float64) uint64 {
	return uint64(math.Float32bits(float32(a)))<<32 | uint64(math.Float32bits(float32(b)))
}

func unpackFloats(v uint64) (a, b float64) {
	return float64(math.Float32frombits(uint32(v >> 32))), float64(math.Float32frombits(uint32(v)))
}

// MaxPending is for how long an error can be asked for.
const MaxPending = time.Minute

const (
	errorLogStep  = 500 * time.Millisecond
	errorLogSteps = 128 // more than MaxPending, and a power of two
)

// errorLog counts errors by half seconds. Each word holds the number of the half second and the count in it.
type errorLog [errorLogSteps]atomic.Uint64

func errorLogStepAt(t time.Time) uint64 { return uint64(Nanos(t) / int64(errorLogStep)) }

const errorCountBits = 24

func (e *errorLog) add(now time.Time) {
	step := errorLogStepAt(now)
	w := &e[step%errorLogSteps]
	for {
		old := w.Load()
		next := old + 1
		if old>>errorCountBits != step {
			next = step<<errorCountBits | 1
		}
		if next>>errorCountBits != step || w.CompareAndSwap(old, next) { // no more than the word can count
			return
		}
	}
}

// countWithin counts the errors in the half seconds that began less than the window before now, or now.
func (e *errorLog) countWithin(now time.Time, window time.Duration) int {
	last := errorLogStepAt(now)
	n := 0
	for back := range uint64(min(window, MaxPending) / errorLogStep) {
		if w := e[(last-back)%errorLogSteps].Load(); w>>errorCountBits == last-back {
			n += int(w & (1<<errorCountBits - 1))
		}
	}
	return n
}
