package interop

import (
	"sync"
	"time"

	"backhand/gossip/node"
)

// spareFraction returns which part of what the web server can do at once is spareFraction, from 0 to 1: of its slots, on average since the beat
// before. An agent that only announces sees no requests, and knows of them only by the status page.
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
	return spareFractionOf(float64(busy-1), svc.Slots) // without the one that made the page, which counts among so few
}

func spareFractionOf(busy, of float64) (free float64, known bool) {
	if of <= 0 {
		return 0, false
	}
	return min(1, max(0, 1-busy/of)), true
}

// How the free share becomes a percentage of the server's weight. It is never below 100: HAProxy rounds down, so that of a weight
// of 1, which a server line without one has, 99 % are none, and the server would get nothing. And weights end at 256.
//
// HAProxy sends requests in proportion to weights, so that these are a control loop: who says that it is free gets more, and is
// less free when it is asked next. With equal members that are busy to the part u, each of which takes over what another one
// loses, a weight that is 10 % too high comes back u/(1-u) times that too low. Hence both: the least weight keeps that gain low,
// and the average is slow. Where HAProxy asks every two seconds, weights swing for ever without it, and begin to do so with 2 s
// (see TestWeightsDoNotSwing); the rest is for the chance in requests, of which a second sees few.
const (
	idlePercent = 250
	fullPercent = 100

	smoothingTime    = 10 * time.Second // in which the average goes 63 % of the way
	maxSmoothingStep = 0.2              // of the way at one beat, where beats are rare
)

// spareCapacity is which part of a farm is free, smoothed.
type spareCapacity struct {
	mu        sync.Mutex
	farm      string
	updatedAt time.Time // of the last beat; zero: there was none
	fraction  float64
}

// record takes in what was free since the beat before.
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

// percent returns it as HAProxy is told; fullPercent, which is the server's own weight, as long as nothing is known.
func (f *spareCapacity) percent() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.updatedAt.IsZero() {
		return fullPercent
	}
	return max(fullPercent, int(idlePercent*f.fraction+0.5))
}
