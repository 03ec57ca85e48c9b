package agent

import (
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestTrafficDetector(t *testing.T) {
	live := new(node.Live)
	s := &node.Snapshot{Taken: time.Now(), Farms: []*node.Farm{{Members: []*node.Member{{Live: live}}}}}
	var d trafficDetector
	for _, step := range []struct {
		name     string
		after    time.Duration
		requests int
		want     bool
	}{
		{"no request yet", 0, 0, false},
		{"a few requests", time.Second, busyRequests, false},
		{"a burst", 100 * time.Millisecond, busyRequests + 1, true},
		{"the next second", time.Second, 0, true},
		{"its middle", 500 * time.Millisecond, 0, true},
		{"only open requests", 500 * time.Millisecond, 0, false},
	} {
		s.Taken = s.Taken.Add(step.after)
		for range step.requests {
			live.Start()
		}
		if got := d.isBusy(s); got != step.want {
			t.Errorf("%s: isBusy = %v, want %v", step.name, got, step.want)
		}
	}
}
