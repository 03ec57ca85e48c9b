package pace

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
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

func TestTowardTick(t *testing.T) {
	for _, period := range []time.Duration{time.Second, 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Nanosecond + rand.N(time.Second))
			for range 10 {
				d := TowardTick(period)
				if d > period || d < period*9/10 {
					t.Errorf("a period of %v lasts %v", period, d)
				}
				time.Sleep(d)
			}
			if now := time.Now(); now.Nanosecond() != 0 {
				t.Errorf("ten periods of %v end at %v", period, now)
			}
		})
	}
}
