package status

import (
	"time"

	"backhand/gossip/node"
)

// A member's percentiles cover the current step and the ones before it: the last 40 to 60 seconds.
const (
	latencyStep  = 20 * time.Second
	latencySteps = 3
)

// With fewer requests than these, a percentile would be little more than one request's time.
const (
	minRequestsForP50 = 10
	minRequestsForP99 = 100
)

// latencyWindow turns a member's cumulative histogram into one of the last minute.
type latencyWindow struct {
	live      *node.Live
	stepStart time.Time
	baselines [latencySteps][node.WaitBuckets]uint32 // at the start of each step, oldest first
}

// advance starts the steps that are due.
func (w *latencyWindow) advance(live *node.Live, now time.Time) {
	if w.live != live { // the member is new, or left and returned with new counters
		*w = latencyWindow{live: live, stepStart: now}
	}
	steps := now.Sub(w.stepStart) / latencyStep
	w.stepStart = w.stepStart.Add(steps * latencyStep)
	for range min(steps, latencySteps) {
		copy(w.baselines[:], w.baselines[1:])
		w.baselines[latencySteps-1] = live.Waits()
	}
}

// fillRow sets the latency percentiles of r, the row of the member with the counters live.
func (w *latencyWindow) fillRow(r *Row, live *node.Live) {
	if w.live != live {
		return
	}
	var recent node.TrafficSum
	for i, total := range live.Waits() {
		n := total - w.baselines[0][i]
		recent.Waits[i] = float64(n)
		r.Timed += uint64(n)
	}
	if r.Timed >= minRequestsForP50 {
		r.P50 = recent.Wait(0.5).Seconds()
	}
	if r.Timed >= minRequestsForP99 {
		r.P99 = recent.Wait(0.99).Seconds()
	}
}
