package admit

import (
	"math"
	"slices"
	"testing"
	"time"

	"backhand/gossip/node"
)

// recordBatch records a batch of requests that all start at the given time, one for each duration
// in seconds. It returns the time at which the last request ends.
func recordBatch(m *Meter, from float64, seconds ...float64) float64 {
	all, _ := admit(m, at(from), 1, len(seconds))
	sorted := slices.Sorted(slices.Values(seconds))
	for _, took := range slices.Compact(sorted) {
		for i := range all {
			if seconds[i] == took {
				all[i].End(at(from+took), node.Completed, 0, false)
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

func TestCapacityIsLearnedFromResponseTimes(t *testing.T) {
	m, now := learningMeter(4), 0.0
	for range 40 {
		now = recordBatch(m, recordBatch(m, now, 0.1), 0.1, 0.2, 0.3, 0.4)
	}
	if got := readMeter(m, at(now)).Slots; got != 1 {
		t.Errorf("got capacity %v for a single worker, want 1", got)
	}
}

func TestLearnedCapacityIsKeptUntilTheGuessChanges(t *testing.T) {
	m, now := learningMeter(4), 0.0
	for range 40 {
		now = recordBatch(m, recordBatch(m, now, 0.1), 0.1, 0.2, 0.3, 0.4)
	}
	for _, step := range []struct{ guess, want float64 }{{4, 1}, {8, 8}} {
		m.Configure(MeterOptions{Slots: step.guess, Learn: true}, at(now))
		if got := readMeter(m, at(now)).Slots; got != step.want {
			t.Errorf("with the guess %v, capacity is %v, want %v", step.guess, got, step.want)
		}
	}
}

// Time spent waiting for slow clients must not lower the meter's estimate of the origin's capacity.
// The origin itself takes 0.1 s for every request.
func TestSlowClientsAreNotLearnedAsLowCapacity(t *testing.T) {
	m, now := learningMeter(4), 0.0
	for range 40 {
		now = recordBatch(m, now, 0.1)
		all, _ := admit(m, at(now), 1, 4)
		for i := range all {
			all[i].Rest(at(now + 0.1))
		}
		now += 0.3
		for i := range all {
			all[i].Work(at(now))
			all[i].End(at(now), node.Completed, 0, false)
		}
	}
	if got := readMeter(m, at(now)).Slots; got != 4 {
		t.Errorf("capacity is %v, want 4", got)
	}
}

// When responses slow down under load, the capacity estimate must drop only if the requests finish
// in the order in which they started. Requests that finish out of order ran in parallel, so their
// slowness was not caused by a queue.
func TestSlownessIsNotLearnedAsLowCapacity(t *testing.T) {
	for overtaken, want := range map[float64]float64{0: 1, 3: 4} {
		var f capacityFit
		var got float64
		for range 100 {
			f.add(4, 1, 0, 0, 1)
			got = f.add(4, 4, overtaken, math.Log(4), 1)
		}
		if got != want {
			t.Errorf("after overtaking %v requests, capacity is %v, want %v", overtaken, got, want)
		}
	}
}

func TestNoiseFarBelowCapacityIsNotLearned(t *testing.T) {
	var f capacityFit
	for range 50 {
		f.add(8, 1, 0, -0.3, 1)
		if got := f.add(8, 3, 0, 0.3, 1); got != 8 {
			t.Fatalf("capacity is %v, want 8", got)
		}
	}
}

func TestCapacityDoesNotExceedTheConcurrencyTried(t *testing.T) {
	var f capacityFit
	for range 200 {
		f.add(4, 3, 0, 0.3, 1)
		if got := f.add(4, 6, 0, -0.3, 1); got > 7 {
			t.Fatalf("capacity is %v after at most 6 requests at once", got)
		}
	}
}

func TestNothingIsLearnedBesideLongPolls(t *testing.T) {
	m, now := learningMeter(4), 0.0
	for range 40 {
		now = recordBatch(m, now, 0.1)
	}
	admit(m, at(now), 9, 100)
	for range 100 {
		now = recordBatch(m, now, 0.1)
	}
	if got := readMeter(m, at(now)).Slots; got != 4 {
		t.Errorf("capacity is %v, want 4", got)
	}
}

func TestCacheHitsAreNotLearnedAsCapacity(t *testing.T) {
	m, now := learningMeter(2), 0.0
	for range 40 {
		now = recordBatch(m, recordBatch(m, now, 0.001), 0.5)
	}
	for range 20 {
		now = recordBatch(m, now, slices.Concat([]float64{0.5, 0.5}, slices.Repeat([]float64{0.001}, 14))...)
	}
	if got := readMeter(m, at(now)).Slots; got > 3 {
		t.Errorf("capacity is %v after two concurrent misses, want at most 3", got)
	}
}

func TestStallIsNotLearnedAsCapacity(t *testing.T) {
	m, now := learningMeter(8), 0.0
	for range 100 {
		now = recordBatch(m, now, 0.1, 0.1)
	}
	recordBatch(m, now, slices.Repeat([]float64{5}, 8)...)
	if got := readMeter(m, at(now+5)).Slots; got != 8 {
		t.Errorf("capacity is %v, want 8", got)
	}
}

func TestNothingIsLearnedDuringAStallOrCollapse(t *testing.T) {
	for state, abandoned := range map[limitState]float64{limitSuspended: 0, limitOpen: 1e9} {
		m, now := learningMeter(4), 0.0
		m.limiter.state, m.evidence.abandoned = state, abandoned
		for range 40 {
			now = recordBatch(m, recordBatch(m, now, 0.1), 0.1, 0.2, 0.3, 0.4)
		}
		if got := readMeter(m, at(now)).Slots; got != 4 {
			t.Errorf("capacity is %v, want 4", got)
		}
	}
}

func TestIdleOriginRemembersThatItIsSlow(t *testing.T) {
	m := NewMeter(4, at(0))
	m.SetPrior(10)
	if got := readMeter(m, at(recordBatch(m, 0, 1, 1, 1)+20)).Mu; got > 3 {
		t.Errorf("Mu is %v after 20 idle seconds, want at most 3", got)
	}
}

// In a long backlog, the concurrency at a request's start says little about its response time.
func TestBacklogIsNotLearnedAsCapacity(t *testing.T) {
	var f capacityFit
	for range 200 {
		f.add(2, 20, 0, math.Log(15), 1)
		if got := f.add(2, 40, 0, math.Log(15), 1); got != 2 {
			t.Fatalf("capacity is %v, want 2", got)
		}
	}
}

func TestFullCPUsBoundTheCapacity(t *testing.T) {
	for _, c := range []struct{ cpu, active, want float64 }{
		{.9, 2.5, 3}, // the requests fill the CPUs
		{.9, 10, 11}, // they mostly wait
		{.5, 1, 11},  // the CPUs have room
		{1, .5, 11},  // other programs fill them
	} {
		now := time.Now()
		m := NewMeter(2, now)
		m.Configure(MeterOptions{Slots: 2, Learn: true}, now)
		m.Restore(MeterState{Guess: 2, Slots: 11})
		for range 15 {
			m.BoundCapacity(node.HostUse{Cores: 2, CPU: c.cpu}, c.active)
		}
		if got := m.State().Slots; got != c.want {
			t.Errorf("%+v: the capacity is %v", c, got)
		}
	}
}
