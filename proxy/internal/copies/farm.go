package copies

import "time"

// A farm is busy while its members have used busyShare of their capacity, averaged over loadMemory.
// A shorter time would take one page, or the agent's own fetch, for a load.
const busyShare, loadMemory = 0.4, 10 * time.Second

// FarmState is what the members' beats and health checks say.
type FarmState struct {
	Load      float64 // the share of their capacity that is in use
	IsQueued  bool    // a member announces a queue
	IsDown    bool    // no member passes its health check, or is known to work despite it
	IsOut     bool    // an operator has drained all, or switched the farm off
	Rejection int     // the 4xx status of the health checks, if none passes
}

// farm holds what is known about a farm.
type farm struct {
	FarmState
	observedAt time.Time
	meanLoad   float64
	downSince  time.Time // zero unless IsDown

	hangEvidence
	confirmations
	doubts
	queuedAt       time.Time // when a request last returned from a long wait in a queue
	personalHeader string    // has last kept a request without a cookie from a crowd's copy

	backoff    time.Duration // follows the next fetch that fails
	resumeAt   time.Time
	timedOutAt time.Time // a scheduled fetch
}

// farmOf returns the farm of a key. Only routes name farms, so their number is bounded.
func (s *Store) farmOf(k Key) *farm {
	f := s.farms[k.Farm]
	if f == nil {
		f = new(farm)
		s.farms[k.Clone().Farm] = f
	}
	return f
}

func (f *farm) isBusy() bool { return f.meanLoad > busyShare }

func (f *farm) hasTime(now time.Time) bool { return !f.IsQueued && now.Sub(f.timedOutAt) >= maxPause }

// acceptsFetches reports whether the agent may request pages that no visitor has just got.
func (f *farm) acceptsFetches(now time.Time) bool {
	isServing := !f.IsDown && !f.IsOut && f.Rejection == 0
	return isServing && f.hasTime(now) && !now.Before(f.resumeAt)
}

// observe updates a farm. It doubts all copies once its health checks get a 4xx status, because a
// quiet site can be locked without any client noticing.
func (s *Store) observe(name string, f *farm, state FarmState, now time.Time) {
	if state.Rejection != 0 && state.Rejection != f.Rejection {
		s.doubtAll(func(k Key) bool { return k.Farm == name })
	}
	if !state.IsDown || state.IsOut {
		f.downSince = time.Time{}
	} else if f.downSince.IsZero() {
		f.downSince = now
	}
	if elapsed := now.Sub(f.observedAt); elapsed > 0 {
		weight := min(elapsed, time.Second).Seconds() / loadMemory.Seconds() // a beat covers no more
		f.meanLoad += weight * (min(state.Load, 1) - f.meanLoad)
		f.observedAt = now
	}
	f.FarmState = state
}
