// Package hedging decides when a request is overdue, and limits how many hedged requests (copies
// sent to a second member) are allowed.
package hedging

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// FirstCheckDelay is how long a response may take before the client is watched, to see whether it goes away: most take less,
// and watching costs a goroutine. With 20 ms, a front on which 512 clients wait all the time, so that each answer takes
// longer, needed a tenth more CPU.
const FirstCheckDelay = 100 * time.Millisecond

const (
	// OverdueFactor is how many times longer than its like a request must have waited.
	OverdueFactor = 4
	// MinLatency answers are all the same to us, since nobody looks before watchAfter. So most routes and pages write nothing down.
	MinLatency = FirstCheckDelay / OverdueFactor
)

// RouteLatency is how long members take over the GETs of a route. Answers at the same time may get lost in it, which does no harm.
type RouteLatency struct {
	Median      atomic.Int64 // ns, quick at least; 0: nothing was answered yet
	P90         atomic.Int64 // ns within which nine of ten are answered, but no more than overdueTimes the usual
	lastOverdue atomic.Int64 // how long the last answer took, in ns, if it was overdue; else 0
}

// Record notes an answer, and reports whether it came in time. Each moves what is usual by a step, however far off it is: that finds the
// median, which a few long polls and reports leave alone.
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
	inTime = t < OverdueFactor*median
	switch {
	case !inTime:
		p.lastOverdue.Store(t)
	case p.lastOverdue.Load() != 0:
		p.lastOverdue.Store(0)
	}
	return inTime
}

// updateP90 moves up nine times as far as down. Where requests differ much, by their work or by queues, many take several times the
// median at members that are well: to run just those twice would cost a busy farm far more than their number says.
func (p *RouteLatency) updateP90(t, median int64) {
	before := p.P90.Load()
	p90 := max(before, median)
	if p90 = min(max(t, p90-p90/72), p90+p90/8, OverdueFactor*median); p90 != before {
		p.P90.Store(p90)
	}
}

// BeatsShowHealthy reports whether the member's beats show that it answers others, and not many times slower than its farm. One front of
// several sees too few of its answers to know. A wait that is short beside a beat is not judged by them.
func BeatsShowHealthy(member *node.Live, farm *node.Farm, now time.Time, waited time.Duration) bool {
	i := slices.IndexFunc(farm.Candidates, func(m *node.Member) bool { return m.Live == member })
	if i < 0 || !farm.Candidates[i].Answers() {
		return false
	}
	m := farm.Candidates[i]
	return waited >= m.Node.Interval/4 && m.Age(now) <= m.Node.Beats(1.5) && m.Service.Completions > 0 && 2*OverdueFactor*m.Mu() >= farm.Mu
}

// maxComparedMembers is with how many of a farm's members one is compared.
const maxComparedMembers = 64

// IsOutlier reports whether it is the member that is slow, and neither the page nor the farm, by what was answered in the second half of
// the wait.
func (p *RouteLatency) IsOutlier(member *node.Live, farm []*node.Member, now time.Time, waited time.Duration) bool {
	if len(farm) == 0 {
		return false
	}
	since := now.Add(-waited / 2)
	var healthy, lagging int
	var slowest time.Duration // of those that are well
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
	switch responds := member.InTimeSince(since); {
	case lagging > healthy:
		return false
	case healthy == 0: // nobody else was asked: it goes by the answer before
		return !responds && int64(waited) >= OverdueFactor*p.lastOverdue.Load()
	default:
		return !responds || member.Latency() > OverdueFactor*slowest
	}
}
