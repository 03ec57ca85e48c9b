// Package hedging decides when a request is overdue, and limits how many hedged requests (copies
// sent to a second member) are allowed.
package hedging

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// FirstCheckDelay is how long a request waits at least before it is first checked and its client is
// watched, which costs a goroutine. At 20 ms, a front with 512 waiting clients used 10% more CPU.
const FirstCheckDelay = 100 * time.Millisecond

const (
	// OverdueFactor is how many times longer than similar requests an overdue one has waited.
	OverdueFactor = 4
	// MinLatency is the floor for samples, because no request is checked before FirstCheckDelay. As
	// a result, fast routes rarely write to shared memory.
	MinLatency = FirstCheckDelay / OverdueFactor
)

// RouteLatency estimates the latency of a route's GETs. Concurrent samples may be lost, harmlessly.
type RouteLatency struct {
	Median atomic.Int64 // ns, at least MinLatency; 0: no sample yet
	P90    atomic.Int64 // ns, at most OverdueFactor times Median
}

// Record adds a sample and reports whether it was in time. Each sample moves the estimate by a
// fixed ratio, so it converges on the median and is robust against a few long polls.
func (p *RouteLatency) Record(took time.Duration) (inTime bool) {
	t, median := int64(max(took, MinLatency)), p.Median.Load()
	switch {
	case median == 0:
		p.Median.Store(t)
		return true
	case t > median:
		p.Median.Store(min(t, median+median/8))
	case t < median:
		p.Median.Store(max(t, median-median/9))
	}
	p.updateP90(t, median)
	return t < OverdueFactor*median
}

// OverdueAfter returns the wait before which no request of the route is overdue. It is 0 without
// samples.
func (p *RouteLatency) OverdueAfter() time.Duration {
	return OverdueFactor * time.Duration(max(p.Median.Load(), p.P90.Load()))
}

// updateP90 moves up nine times as far as down. If latencies vary widely, healthy members often
// exceed the median severalfold, and hedging those expensive requests would burden a busy farm.
func (p *RouteLatency) updateP90(t, median int64) {
	before := p.P90.Load()
	p90 := max(before, median)
	p90 = min(max(t, p90-p90/72), p90+p90/8, OverdueFactor*median)
	if p90 != before {
		p.P90.Store(p90)
	}
}

const maxComparedMembers = 64

// IsOutlier reports whether the member is slow, rather than the page or the whole farm, judging by
// the responses in the second half of the wait.
func (p *RouteLatency) IsOutlier(member *node.Live, farm []*node.Member, now time.Time, waited time.Duration) bool {
	if len(farm) == 0 {
		return false
	}
	since := now.Add(-waited / 2)
	var healthy, lagging int
	var slowest time.Duration // among the healthy members
	from := rand.N(len(farm))
	for i := range min(len(farm), maxComparedMembers) {
		switch other := farm[(from+i)%len(farm)].Live; {
		case other == member:
		case other.InTimeSince(since):
			healthy++
			slowest = max(slowest, other.Latency())
		case other.Active() > 0:
			lagging++
		}
	}
	return lagging <= healthy &&
		(!member.InTimeSince(since) || (healthy > 0 && member.Latency() > OverdueFactor*slowest))
}
