package pace

import (
	"testing"
	"time"
)

func TestThrottleCountsWhatItDrops(t *testing.T) {
	var throttle Throttle
	for _, step := range []struct {
		second  int64
		ok      bool
		dropped int
	}{{0, true, 0}, {1, true, 0}, {2, false, 0}, {9, false, 0}, {10, true, 2}, {11, true, 0}, {12, false, 0}} {
		if ok, dropped := throttle.Allow(time.Unix(step.second, 0), 2, 10*time.Second); ok != step.ok || dropped != step.dropped {
			t.Errorf("got %v and %d dropped, want %+v", ok, dropped, step)
		}
	}
}
