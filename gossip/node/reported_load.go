package node

import (
	"math"
	"sync/atomic"
	"time"
)

// Load is the load report that an agent attaches to each response to another agent. Unlike beats,
// which are a second old and the same for all fronts, it is fresh and seen by one front only.
type Load struct {
	InFlight float64 // active and queued requests, including this one; see [admit.Meter.WorkLoad]
	Slots    float64 // capacity: requests that the origin runs concurrently at full speed
	Mu       float64 // service rate of one busy slot in requests per second; 0 if unknown
}

// Heard is a member's latest load report, with this agent's own counts at that time.
type Heard struct {
	Load
	Own float64 // this agent's active requests at the member at the time of the report
	At  int64   // time of the report, see Nanos; 0 if there is none
}

// atomicLoadReport stores a Heard without a lock. Concurrent reports may mix, which is harmless.
type atomicLoadReport struct {
	receivedAt atomic.Int64
	counts     atomic.Uint64 // InFlight and Own, as float32
	chosen     atomic.Uint64 // Live.Chosen at the time of the report
	rates      atomic.Uint64 // 1/Mu and 1/Slots, to avoid divisions when choosing a member

	local atomic.Pointer[atomic.Int64] // the load of the local origin; nil for other members
}

// Heard records the load report from a response. It must be called before End.
func (l *Live) Heard(load Load, now time.Time) {
	l.report.counts.Store(packFloats(load.InFlight, float64(l.Active())))
	l.report.chosen.Store(l.Chosen())
	l.report.rates.Store(packFloats(1/load.Mu, 1/max(load.Slots, minSlots)))
	l.report.receivedAt.Store(Nanos(now))
}

// FollowLoad reads the member's load from the counter, which the local origin's meter updates.
func (l *Live) FollowLoad(counter *atomic.Int64) { l.report.local.Store(counter) }

// startedSinceReport returns the number of requests sent since the last report, capped at own.
func (l *Live) startedSinceReport(own int64) float64 {
	return float64(min(int64(l.chosen.Load()-l.report.chosen.Load()), own))
}

// EstimateLoad estimates the member's load, busy, from its last report and this agent's requests since,
// each of which counts weight times. seconds is the service time of a request (infinite if
// unknown), and part is 1/Slots. at is as in Heard; if it is 0, the other results are meaningless.
// Errors and overdue requests are not included: ok is false if there were any since the last
// success.
//
// The load of the local origin is exact after [Live.FollowLoad]. It never ages, so at is
// [math.MaxInt64].
func (l *Live) EstimateLoad(weight float64) (at int64, busy, seconds, part float64, ok bool) {
	own := l.Active()
	inFlight, then := unpackFloats(l.report.counts.Load())
	seconds, part = unpackFloats(l.report.rates.Load())
	at = l.report.receivedAt.Load()
	if local := l.report.local.Load(); local != nil {
		// Requests that the Athena API assigns may bypass the meter.
		at, busy = math.MaxInt64, float64(max(local.Load(), own))
	} else {
		busy = float64(own) + (weight-1)*l.startedSinceReport(own)
		if inFlight > then {
			busy += inFlight - then
		}
	}
	return at, busy, seconds, part, l.failed.Load() == l.failedAtLastSuccess.Load() && l.overdue.Load() == 0
}

// LastHeard returns the latest load report. Its At is 0 if there is none.
func (l *Live) LastHeard() Heard {
	var h Heard
	h.At = l.report.receivedAt.Load()
	if h.At != 0 {
		h.InFlight, h.Own = unpackFloats(l.report.counts.Load())
		perRequest, perSlot := unpackFloats(l.report.rates.Load())
		h.Slots, h.Mu = 1/perSlot, 1/perRequest
	}
	return h
}

func packFloats(a, b float64) uint64 {
	return uint64(math.Float32bits(float32(a)))<<32 | uint64(math.Float32bits(float32(b)))
}

func unpackFloats(v uint64) (a, b float64) {
	return float64(math.Float32frombits(uint32(v >> 32))), float64(math.Float32frombits(uint32(v)))
}

// MaxPending is the longest window that [Live.Pending] supports.
const MaxPending = time.Minute

const (
	errorLogStep  = 500 * time.Millisecond
	errorLogSteps = 128 // covers MaxPending, and is a power of two
)

// ErrorLog is a ring of error counts per half second, each tagged with the number of its step.
type ErrorLog [errorLogSteps]taggedCount

func errorLogStepAt(t time.Time) uint64 { return uint64(Nanos(t) / int64(errorLogStep)) }

func (e *ErrorLog) Add(now time.Time) {
	step := errorLogStepAt(now)
	e[step%errorLogSteps].add(step)
}

// CountWithin returns the number of errors in the steps that began within the window before now.
func (e *ErrorLog) CountWithin(now time.Time, window time.Duration) int {
	last := errorLogStepAt(now)
	n := 0
	for back := range uint64(min(window, MaxPending) / errorLogStep) {
		n += int(e[(last-back)%errorLogSteps].count(last - back))
	}
	return n
}

// taggedCount is a saturating counter that starts over when its tag changes.
type taggedCount struct{ word atomic.Uint64 } // the low 40 bits of the tag, and the count

const countBits, maxCount = 24, 1<<24 - 1

func (c *taggedCount) count(tag uint64) int64 { return int64(countIn(c.word.Load(), tag)) }

func (c *taggedCount) add(tag uint64) {
	for old := c.word.Load(); !c.word.CompareAndSwap(old, tag<<countBits|min(countIn(old, tag)+1, maxCount)); {
		old = c.word.Load()
	}
}

func countIn(word, tag uint64) uint64 {
	if word&^maxCount != tag<<countBits {
		return 0
	}
	return word & maxCount
}
