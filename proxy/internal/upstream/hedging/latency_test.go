package hedging

import (
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestALongTailIsNotOverdue(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		every       int // one in this many requests takes 150 ms, the others 50 ms
		least, most time.Duration
	}{
		"one slow request in four is normal":      {4, 130 * ms, 150 * ms},
		"one slow request in fifty is not normal": {50, 50 * ms, 60 * ms},
	} {
		var p RouteLatency
		for i := 1; i <= 1000; i++ {
			if i%c.every == 0 {
				p.Record(150 * ms)
			} else {
				p.Record(50 * ms)
			}
		}
		if got := time.Duration(p.P90.Load()); got < c.least || got > c.most {
			t.Errorf("%s: got P90 %v, want %v to %v", name, got, c.least, c.most)
		}
	}
}

// A member with a high average latency must count as an outlier even if some of its responses, such
// as static files, are fast.
func TestIsOutlierWithSomeTimelyResponses(t *testing.T) {
	now := time.Now()
	for latency, want := range map[time.Duration]bool{3 * usualTime: false, 5 * usualTime: true} {
		var farm []*node.Member
		for _, took := range []time.Duration{latency, usualTime, usualTime / 2} {
			live := new(node.Live)
			live.Answered(took)
			live.AnsweredInTime(now)
			farm = append(farm, &node.Member{Live: live})
		}
		if got := new(RouteLatency).IsOutlier(farm[0].Live, farm, now, time.Second); got != want {
			t.Errorf("latency %v: IsOutlier = %v", latency, got)
		}
	}
}

const usualTime = 20 * time.Millisecond
