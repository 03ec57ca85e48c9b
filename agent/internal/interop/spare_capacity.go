package interop

import (
	"sync"
	"time"

	"backhand/gossip/node"
)

// spareFraction returns the fraction of the origin's slots that were free on average since the last
// beat. An announce-only agent sees no requests and uses the status page instead.
func (s *Origin) spareFraction(svc *node.Service, direct bool) (free float64, known bool) {
	if !direct {
		return spareFractionOf(svc.Average, svc.Slots)
	}
	busy, _, ok := s.Health.Busy()
	switch {
	case !ok:
		return 0, false
	case svc.Workers > 0:
		return spareFractionOf(float64(busy), float64(svc.Workers))
	}
	return spareFractionOf(float64(busy-1), svc.Slots) // minus the status request
}

func spareFractionOf(busy, of float64) (free float64, known bool) {
	if of <= 0 {
		return 0, false
	}
	return min(1, max(0, 1-busy/of)), true
}

// Spare capacity maps to a percentage of the server's weight. It is never below 100: HAProxy rounds
// down, so 99% of the default weight of 1 would be 0. HAProxy's weights end at 256.
//
// HAProxy sends requests in proportion to the weights, which forms a feedback loop: a server that
// reports spare capacity gets more requests and reports less next time. With equal members at
// utilization u, a weight that is 10% too high comes back u/(1-u) times 10% too low. The minimum
// weight limits that gain, and smoothing damps it. With polls every 2 s, weights oscillate without
// smoothing and begin to with a time constant of 2 s (see TestWeightsDoNotOscillate). The larger
// constant also absorbs the noise of small samples.
const (
	idlePercent = 250
	fullPercent = 100

	smoothingTime    = 10 * time.Second // time constant of the moving average
	maxSmoothingStep = 0.2              // per beat, for long beat intervals
)

// spareCapacity is a moving average of the origin's spare fraction.
type spareCapacity struct {
	mu        sync.Mutex
	farm      string
	updatedAt time.Time // zero before the first beat
	fraction  float64
}

// record adds the spare fraction measured since the last beat.
func (f *spareCapacity) record(farm string, free float64, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.updatedAt.IsZero() || f.farm != farm {
		f.fraction = free
	} else {
		step := min(now.Sub(f.updatedAt).Seconds()/smoothingTime.Seconds(), maxSmoothingStep)
		f.fraction += max(0, step) * (free - f.fraction)
	}
	f.farm, f.updatedAt = farm, now
}

// percent returns the weight for HAProxy, or fullPercent (the configured weight) without data.
func (f *spareCapacity) percent() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.updatedAt.IsZero() {
		return fullPercent
	}
	return max(fullPercent, int(idlePercent*f.fraction+0.5))
}
