package interop

import (
	"sync"
	"time"

	"backhand/gossip/node"
)

// free returns which part of what the web server can do at once is free, from 0 to 1: of its slots, on average since the beat
// before. An agent that only announces sees no requests, and knows of them only by the status page.
func (s *Origin) free(svc *node.Service, direct bool) (free float64, known bool) {
	if !direct {
		return freeOf(svc.Average, svc.Slots)
	}
	busy, _, ok := s.Health.Busy()
	switch {
	case !ok:
		return 0, false
	case svc.Workers > 0:
		return freeOf(float64(busy), float64(svc.Workers))
	}
	return freeOf(float64(busy-1), svc.Slots) // without the one that made the page, which counts among so few
}

func freeOf(busy, of float64) (free float64, known bool) {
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

	freeTime    = 10 * time.Second // in which the average goes 63 % of the way
	freeMostWay = 0.2              // of the way at one beat, where beats are rare
)

// freeShare is which part of a farm is free, smoothed.
type freeShare struct {
	mu    sync.Mutex
	farm  string
	at    time.Time // of the last beat; zero: there was none
	share float64
}

// note takes in what was free since the beat before.
func (f *freeShare) note(farm string, free float64, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.at.IsZero() || f.farm != farm {
		f.share = free
	} else {
		way := min(now.Sub(f.at).Seconds()/freeTime.Seconds(), freeMostWay)
		f.share += max(0, way) * (free - f.share)
	}
	f.farm, f.at = farm, now
}

// percent returns it as HAProxy is told; fullPercent, which is the server's own weight, as long as nothing is known.
func (f *freeShare) percent() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.at.IsZero() {
		return fullPercent
	}
	return max(fullPercent, int(idlePercent*f.share+0.5))
}
