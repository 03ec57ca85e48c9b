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
	for class := range uint64(3) {
		m.classes[class].add(math.Log(0.1))
	}
	m.limiter.slots = 2
	m.limiter.setLimit(4, 0)
	return m
}

// admit starts n requests of the given request class on the meter. It returns the requests and the
// number that had to wait in the queue.
func admit(m *Meter, now time.Time, class uint64, n int) (all []Metered, queued int) {
	all = make([]Metered, n)
	for i := range all {
		if m.Admit(&all[i], now, Job{Class: class, Limit: math.Inf(1)}); all[i].Queued() {
			queued++
		}
	}
	return all, queued
}

func TestQueueOrder(t *testing.T) {
	const s = time.Second
	for _, tc := range []struct {
		name   string
		gaveUp int             // clients that gave up after 10 s
		waits  []time.Duration // waiting times of the queued requests
		want   time.Duration
	}{
		{"the oldest goes first", 0, []time.Duration{9 * s, 5 * s, s}, 9 * s},
		{"unless its client is about to give up", 5, []time.Duration{9 * s, 5 * s, s}, 5 * s},
		{"a client with a longer timeout keeps its place", 5, []time.Duration{13 * s, 9 * s, s}, 13 * s},
		{"no worker stays idle", 5, []time.Duration{9 * s}, 9 * s},
	} {
		q := waitQueue{atOrigin: s}
		for range tc.gaveUp {
			q.recordEnd(true, 10*s, 0)
		}
		for _, wait := range tc.waits {
			q.add(requestStart{startedAt: time.Minute - wait})
		}
		if got := time.Minute - q.next(time.Minute).startedAt; got != tc.want {
			t.Errorf("%s: admitted a request that has waited %v, want %v", tc.name, got, tc.want)
		}
	}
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
	for took, want := range map[float64]int{0.1: 0, 0.5: 20} {
		m := limitedMeter()
		admit(m, at(0), 1, 30)
		pages, _ := admit(m, at(0), 2, 7)
		for i := range pages {
			pages[i].End(at(took), Completed, 0, false)
		}
		admit(m, at(took), 0, 30) // the backlog now has two classes
		if _, queued := admit(m, at(took), 2, 20); queued != want {
			t.Errorf("after pages of %v s, %d were queued, want %d", took, queued, want)
		}
	}
}

// The meter must lift its concurrency limit if no request completes while the limit is in force.
// That can happen when an application sends requests to itself: the outer requests use up the limit
// while they wait for the inner requests, which are queued.
func TestLimitThatStopsThroughputIsLifted(t *testing.T) {
	m := limitedMeter()
	m.limiter.expectedThroughput = 20
	admit(m, at(0), 1, 30)
	if s := readMeter(m, at(1)); s.Queued != 0 {
		t.Errorf("%d requests are still queued after a second without a response", s.Queued)
	}
}

func TestSuspensionLastsAsLongAsTheBacklog(t *testing.T) {
	m := limitedMeter()
	m.suspendLimit()
	m.limiter.baselineSamples, m.firstRequestAt = minBaselineSamples, -time.Minute
	admit(m, at(0), 1, 40)
	for second := 1.0; second < 30; second++ {
		if readMeter(m, at(second)); !m.limitSuspended() {
			t.Fatalf("the suspension ended after %v s", second)
		}
	}
}

func TestLimitRisesWhileResponsesStayQuick(t *testing.T) {
	m := limitedMeter()
	all, _ := admit(m, at(0), 1, 40)
	for i := range 12 {
		all[i].End(at(0.1*float64(1+i/4)), Completed, 0, false)
	}
	if s := readMeter(m, at(0.31)); s.Working <= 4 {
		t.Errorf("the origin works on %d requests, want more than the first limit", s.Working)
	}
}

func TestLimitIsIneffectiveOnlyWithClearEvidence(t *testing.T) {
	for _, tc := range []struct {
		name        string
		concurrency int     // concurrent requests when the limit of 10 is off
		speedup     float64 // how much faster the origin is with the limit
		want        bool
	}{
		{"a saturated origin", 40, 4, false},
		{"a slow database", 40, 1, true},
		{"a difference within the noise", 13, 1.08, false},
	} {
		var e limiter
		for range 8 {
			e.unlimited.add(math.Log(tc.speedup / math.Sqrt(float64(tc.concurrency))))
			e.limited.add(-math.Log(10) / 2)
		}
		if got := e.isIneffective(); got != tc.want {
			t.Errorf("%s: ineffective: %v, want %v", tc.name, got, tc.want)
		}
	}
}

// If no request completes for several seconds because all clients give up, the meter must set a
// concurrency limit. It must not do so at once, because the cause could be a brief stall.
func TestLastingCollapseSetsALimit(t *testing.T) {
	m := limitedMeter()
	m.limiter.limit, m.limiter.throughput, m.limiter.baselineSamples = 0, 20, 100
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

func TestRequestsThatNeedNoWorkerAreNotQueued(t *testing.T) {
	m := limitedMeter()
	m.meanCost = 0.1
	m.classes[3].add(math.Log(0.001))
	admit(m, at(0), 1, 10)
	admit(m, at(0), 2, 10)
	_, files := admit(m, at(0), 3, 20)
	if _, polls := admit(m, at(0), 4, 20); files > 0 || polls > 0 {
		t.Errorf("queued %d static files, and %d requests of a class without a response", files, polls)
	}
}

func TestCollapseWithMoreArrivalsSetsALimitAtOnce(t *testing.T) {
	m := limitedMeter()
	m.limiter = limiter{slots: 2, throughput: 20, abandoned: 1, timeout: 60}
	admit(m, at(0), 1, 40)
	if _, queued := admit(m, at(1), 1, 10); queued == 0 {
		t.Error("no request was queued, want a limit")
	}
}

func TestCrowdOfLongPollsSetsNoLimit(t *testing.T) {
	m := limitedMeter()
	m.limiter = limiter{slots: 2, throughput: 20, baselineSamples: 100}
	m.firstRequestAt, m.idleCrowd = -time.Minute, 100
	for step := range 20 {
		if _, queued := admit(m, at(float64(step)/10), 1, 8); queued > 0 {
			t.Fatal("requests were queued")
		}
	}
}

func TestOverloadIsDetected(t *testing.T) {
	for _, tc := range []struct {
		name              string
		baseline, perStep int // number of earlier responses; arrivals per 100 ms (2 is normal)
		want              bool
	}{
		{"a burst that gets no responses", 100, 8, true},
		{"a stall without more arrivals", 100, 2, false},
		{"a burst right after the start", 0, 8, false},
	} {
		m := limitedMeter()
		m.limiter.limit, m.limiter.throughput, m.limiter.baselineSamples = 0, 20, float64(tc.baseline)
		m.firstRequestAt = -time.Minute
		queued := 0
		for step := range 20 {
			_, n := admit(m, at(float64(step)/10), 1, tc.perStep)
			queued += n
		}
		if stall := tc.perStep == 2; queued > 0 != tc.want || stall && !m.limitSuspended() {
			t.Errorf("%s: %d requests were queued; suspended: %v", tc.name, queued, m.limitSuspended())
		}
	}
}

func TestCacheHitsDoNotCountAsThroughput(t *testing.T) {
	m := limitedMeter()
	m.limiter.limit, m.classes[1].missSeconds = 0, 0.1
	if recordBatch(m, 0, 0.001, 0.001); m.limiter.completions > 0 {
		t.Errorf("%v completions were counted", m.limiter.completions)
	}
}

func TestLimitIsLooseUntilThroughputDropsOrClientsGiveUp(t *testing.T) {
	for completions, want := range map[float64]int{5: 4, 15: 8} {
		m := limitedMeter()
		m.updatedAt = time.Minute
		m.limiter = limiter{
			slots: 2, baselineSamples: 100, throughput: 10,
			elapsed: 1, arrivals: 40, completions: completions, slowdown: average{10, 10},
		}
		if m.detectOverload(30); m.limiter.limit != want {
			t.Errorf("at %v of 10 responses per second, the limit is %d, want %d", completions, m.limiter.limit, want)
		}
		for range 2 {
			m.limiter.addEnd(m.updatedAt, true, 5)
			if m.checkLimit(0); m.limiter.limit != 4 {
				t.Errorf("the limit is %d after a client gave up, want 4", m.limiter.limit)
			}
		}
	}
}
