package node

import (
	"math"
	"testing"
	"time"
)

// limitedMeter returns a meter that admits four concurrent requests and expects each to take 100
// ms.
func limitedMeter() *Meter {
	m := NewMeter(2, at(0))
	m.Configure(MeterOptions{Slots: 2, Protect: true}, at(0))
	for i := range 30 {
		m.paths.pages[i%3].addSample(0.1, math.Log(0.1), false)
	}
	m.meanCost, m.evidence.slots, m.limiter.base, m.limiter.responseGap = 0.1, 2, 4, 0.05
	m.limiter.hold(4, round{}, 0, holdPeriod)
	return m
}

// openMeter is like limitedMeter without the limit, after a minute at 20 requests per second.
func openMeter() *Meter {
	m := limitedMeter()
	m.limiter, m.firstRequestAt = limiter{}, -time.Minute
	m.evidence.throughput, m.evidence.baselineSamples, m.evidence.arrivalLag = 20, 100, 50*time.Millisecond
	return m
}

// admit starts n requests of the given request class on the meter. It returns the requests and the
// number that had to wait in the queue.
func admit(m *Meter, now time.Time, class uint64, n int) (all []Metered, queued int) {
	return admitJobs(m, now, Job{Class: class}, n)
}

func admitJobs(m *Meter, now time.Time, job Job, n int) (all []Metered, queued int) {
	all, job.Limit = make([]Metered, n), math.Inf(1)
	for i := range all {
		if m.Admit(&all[i], now, job); all[i].Queued() {
			queued++
		}
	}
	return all, queued
}

func TestBacklogOfOneClassDoesNotQueueOthers(t *testing.T) {
	m := limitedMeter()
	if _, queued := admit(m, at(0), 1, 30); queued != 26 {
		t.Errorf("%d of 30 logins were queued, want 26", queued)
	}
	if _, queued := admit(m, at(0), 2, 10); queued != 2 {
		t.Errorf("%d of 10 pages were queued, want those beyond twice the limit", queued)
	}
}

func TestClassThatKeepsItsSpeedIsNotQueued(t *testing.T) {
	for took, want := range map[float64]int{0.1: 0, 0.3: 20} {
		m := limitedMeter()
		admit(m, at(0), 1, 30)
		for round := range 2 {
			pages, _ := admit(m, at(float64(round)*took), 2, 7)
			for i := range pages {
				pages[i].End(at(float64(round+1)*took), Completed, 0, false)
			}
		}
		admit(m, at(2*took), 0, 30) // the backlog now has two classes
		if _, queued := admit(m, at(2*took), 2, 20); queued != want {
			t.Errorf("after pages of %v s, %d were queued, want %d", took, queued, want)
		}
	}
}

func TestSilenceRaisesTheLimitInSteps(t *testing.T) {
	m := limitedMeter()
	admit(m, at(0), 1, 30)
	for i, want := range []int{4, 8, 16, 16, 30} {
		if got := readMeter(m, at(0.6*float64(i))).Working; got != want {
			t.Errorf("step %d: the origin has %d requests, want %d", i, got, want)
		}
	}
}

// If no request completes for several seconds because all clients give up, the meter must set a
// concurrency limit. It must not do so at once, because the cause could be a brief stall.
func TestLastingCollapseSetsALimit(t *testing.T) {
	m := openMeter()
	var all [][]Metered
	for second := range 9 { // each client gives up after 3 s
		batch, queued := admit(m, at(float64(second)), 1, 15)
		if all = append(all, batch); second < 5 && queued > 0 || second == 8 && queued == 0 {
			t.Errorf("after %d s, %d requests were queued", second, queued)
		}
		for i := 0; second >= 3 && i < len(batch); i++ {
			all[second-3][i].End(at(float64(second)), GaveUp, 0, false)
		}
	}
}

func TestOnlyRequestsThatNeedAWorkerAreQueued(t *testing.T) {
	for _, tc := range []struct {
		name    string
		job     Job
		seconds float64 // 0: it has had no response
		want    int     // of 20
	}{
		{"a cached page", Job{}, 0.001, 0},
		{"possible long polls", Job{}, 0, 0},
		{"a new page in a browser", Job{Page: true}, 0, 20},
		{"a new file", Job{File: true}, 0, 0},
		{"a file from a slow disk", Job{File: true}, 0.04, 0},
		{"generated thumbnails", Job{File: true}, 0.3, 12},
	} {
		m := limitedMeter()
		admit(m, at(0), 1, 10)
		admit(m, at(0), 2, 10)
		if tc.job.Class = 3; tc.seconds > 0 {
			own, _ := m.paths.find(&tc.job)
			own.addSample(tc.seconds, math.Log(tc.seconds), false)
		}
		if _, got := admitJobs(m, at(0), tc.job, 20); got != tc.want {
			t.Errorf("%s: %d requests were queued, want %d", tc.name, got, tc.want)
		}
	}
}

func TestCollapseWithMoreArrivalsSetsALimitAtOnce(t *testing.T) {
	m := openMeter()
	m.evidence.baselineSamples, m.evidence.abandoned, m.evidence.timeout = 0, 1, 60
	admit(m, at(0), 1, 40)
	if _, queued := admit(m, at(1), 1, 10); queued == 0 {
		t.Error("no request was queued, want a limit")
	}
}

func TestOverloadIsDetected(t *testing.T) {
	for _, tc := range []struct {
		name                string
		baseline, idleCrowd float64
		perStep             int // arrivals per 100 ms; 2 is normal
		want                limitState
	}{
		{"a burst that gets no responses", 100, 0, 8, limitRaising},
		{"a stall without more arrivals", 100, 0, 2, limitSuspended},
		{"a burst right after the start", 0, 0, 8, limitOpen},
		{"a crowd of long polls", 100, 100, 8, limitOpen},
	} {
		m := openMeter()
		m.evidence.baselineSamples, m.evidence.idleCrowd = tc.baseline, tc.idleCrowd
		for step := range 20 {
			admit(m, at(float64(step)/10), 1, tc.perStep)
		}
		if got := m.limiter.state; got != tc.want {
			t.Errorf("%s: got state %d, want %d", tc.name, got, tc.want)
		}
	}
}

func TestLimitHasAReason(t *testing.T) {
	for want, prepare := range map[limitReason]func(*Meter){
		"":               func(m *Meter) { m.evidence.cacheHits = 1 },
		reasonSaturated:  func(*Meter) {},
		reasonCollapsed:  func(m *Meter) { m.evidence.abandoned = 1 },
		reasonFarmQueues: func(m *Meter) { m.evidence.baselineSamples, m.evidence.farmIsOverloaded = 0, true },
		reasonInherited:  func(m *Meter) { m.Restore(limitedMeter().State()) },
	} {
		m := openMeter()
		prepare(m)
		for step := range 30 {
			admit(m, at(float64(step)/10), 1, 8)
		}
		if got := m.LimitReason(); got != string(want) {
			t.Errorf("got the reason %q, want %q", got, want)
		}
	}
}

// A crawler that waits for each response arrives no faster than visitors did before.
func TestHugeBacklogNeedsNoMoreArrivals(t *testing.T) {
	for open, want := range map[int]limitReason{10: "", 30: reasonHuge} {
		m := openMeter()
		admit(m, at(0), 1, open)
		e := &m.evidence
		e.throughput, e.elapsed, e.arrivals, e.completions = 2, 3, 7, 7
		for range 10 {
			e.slowdowns.add(2, 1)
		}
		m.WorkLoad(at(0.01))
		if got := m.LimitReason(); got != string(want) {
			t.Errorf("with %d open requests, got the reason %q, want %q", open, got, want)
		}
	}
}

func TestCacheHitsDoNotCountAsThroughput(t *testing.T) {
	m := openMeter()
	if recordBatch(m, 0, 0.001, 0.001); m.evidence.completions > 0 {
		t.Errorf("%v completions were counted", m.evidence.completions)
	}
}
