package node

import (
	"slices"
	"testing"
	"time"
)

// serve sends a batch of requests at once and ends each after its time. It returns when the last
// one has ended.
func serve(m *Meter, from float64, seconds ...float64) float64 {
	all, _ := admit(m, at(from), 1, len(seconds))
	sorted := slices.Sorted(slices.Values(seconds))
	for _, took := range slices.Compact(sorted) {
		for i := range all {
			if seconds[i] == took {
				all[i].End(at(from+took), Completed, 0, false)
			}
		}
	}
	return from + slices.Max(seconds)
}

func learningMeter(cpus float64) *Meter {
	m := NewMeter(cpus, at(0))
	m.Configure(MeterOptions{Slots: cpus, Learn: true}, at(0))
	return m
}

func TestSlownessIsNotLearnedAsLowCapacity(t *testing.T) {
	for _, tc := range []struct {
		name  string
		batch []float64
		want  float64
	}{
		{"one worker", []float64{0.1, 0.2, 0.3, 0.4}, 1},
		{"four cold workers", []float64{0.4, 0.35, 0.3, 0.25}, 4},
	} {
		m, now := learningMeter(4), 0.0
		for range 40 {
			now = serve(m, now, 0.1)
		}
		for range 20 {
			now = serve(m, now, tc.batch...)
		}
		if got := read(m, at(now)).Slots; got != tc.want {
			t.Errorf("%s: capacity is %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestCacheHitsAreNotLearnedAsCapacity(t *testing.T) {
	m, now := learningMeter(2), 0.0
	for range 40 {
		now = serve(m, serve(m, now, 0.001), 0.5)
	}
	for range 20 {
		now = serve(m, now, slices.Concat([]float64{0.5, 0.5}, slices.Repeat([]float64{0.001}, 14))...)
	}
	if got := read(m, at(now)).Slots; got > 3 {
		t.Errorf("capacity is %v after two concurrent misses, want at most 3", got)
	}
}

func TestNothingIsLearnedDuringAStallOrCollapse(t *testing.T) {
	for _, l := range []limiter{{suspendedUntil: time.Hour}, {abandoned: 1e9}} {
		m, now := learningMeter(4), 0.0
		m.limiter.suspendedUntil, m.limiter.abandoned = l.suspendedUntil, l.abandoned
		for range 40 {
			now = serve(m, serve(m, now, 0.1), 0.1, 0.2, 0.3, 0.4)
		}
		if got := read(m, at(now)).Slots; got != 4 {
			t.Errorf("capacity is %v, want 4", got)
		}
	}
}

func TestIdleOriginRemembersThatItIsSlow(t *testing.T) {
	m := NewMeter(4, at(0))
	m.SetPrior(10)
	if got := read(m, at(serve(m, 0, 1, 1, 1)+20)).Mu; got > 3 {
		t.Errorf("Mu is %v after 20 idle seconds, want at most 3", got)
	}
}
