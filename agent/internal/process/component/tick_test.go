package component

import (
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/pace"
)

func TestTicksCoincide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now() // midnight
		pace.Sleep(t.Context(), 130*time.Millisecond)
		for _, step := range []struct{ period, want time.Duration }{
			{250 * time.Millisecond, 250 * time.Millisecond},
			{250 * time.Millisecond, 500 * time.Millisecond},
			{time.Second, time.Second},
		} {
			pace.Tick(t.Context(), step.period)
			if time.Since(start) != step.want {
				t.Errorf("Tick(%v) returned at %v, want %v", step.period, time.Since(start), step.want)
			}
		}
	})
}
