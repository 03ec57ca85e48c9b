package admit

import (
	"math"
	"testing"
	"time"

	"backhand/gossip/node"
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

// admit starts n page loads of the given request class on the meter. It returns the requests and the
// number that had to wait in the queue.
func admit(m *Meter, now time.Time, class uint64, n int) (all []Metered, queued int) {
	return admitJobs(m, now, Job{Class: class, Page: true}, n)
}

func admitJobs(m *Meter, now time.Time, job Job, n int) (all []Metered, queued int) {
	all, job.Limit = make([]Metered, n), math.Inf(1)
	for i := range all {
		m.Admit(&all[i], now, job)
		if all[i].Queued() {
			queued++
		}
	}
	return all, queued
}

// learnTime gives a class a typical time.
func learnTime(m *Meter, job Job, seconds float64) *pathTime {
	own, _ := m.paths.find(&job)
	for range 100 {
		own.addSample(seconds, math.Log(seconds), false)
	}
	return own
}

func TestOtherPathWaitsButGoesFirst(t *testing.T) {
	m := limitedMeter()
	learnTime(m, Job{Class: node.Mix(1)}, 0.1)
	learnTime(m, Job{Class: node.Mix(2)}, 0.1)
	logins, _ := admit(m, at(0), node.Mix(1), 30)
	logins[0].End(at(0.1), node.Completed, 0, false)
	pages, queued := admit(m, at(0.1), node.Mix(2), 10)
	if queued != 10 {
		t.Fatalf("%d of 10 pages were queued, want all", queued)
	}
	logins[1].End(at(0.1), node.Completed, 0, false)
	if !pages[0].entry.Value.admitted {
		t.Error("a login has got the free place, want the first page")
	}
}

// Logins take three times as long as usual.
func TestPathEarnsPlacesByKeepingItsSpeed(t *testing.T) {
	pages, logins := node.Mix(1), node.Mix(2)
	m := limitedMeter()
	path := learnTime(m, Job{Class: pages}, 0.1)
	learnTime(m, Job{Class: logins}, 0.1)
	admit(m, at(0), logins, 30)
	places := func(slowdown float64, responses int) int {
		for range responses {
			m.congestion.add(math.Log(3), 0.1)
			m.compareWithOtherPaths(&Metered{typical: path, light: true}, math.Log(slowdown))
		}
		all, queued := admit(m, at(0), pages, 50)
		for i := range all {
			all[i].End(at(0), node.GaveUp, 0, false)
		}
		return len(all) - queued
	}
	for _, step := range []struct {
		name            string
		slowdown        float64
		responses, want int
	}{
		{"as slow as the logins", 3, 100, 0},
		{"a few very quick responses", 0.2, 4, 0},
		{"many at the usual speed, of which few are open at once", 1, 1000, 3},
		{"one slow response", 3, 1, 0},
	} {
		if got := places(step.slowdown, step.responses); got != step.want {
			t.Errorf("%s: %d requests passed the queue, want %d", step.name, got, step.want)
		}
	}
}

// Searches of 0.1 s fill the limit of 4 and the queue. Their clients have used the server most.
func TestCheapPageTakesItsTurnInAdvance(t *testing.T) {
	crawler, visitor := QueueGroups{Kind: 1}, QueueGroups{Network: 2, Kind: 2}
	for _, tc := range []struct {
		name           string
		seconds        float64
		groups, waiter QueueGroups // of the pages, and of one of the searches
		earlier, want  int         // pages that are waiting, and that start of 20
	}{
		{"up to twice the limit", 0.03, visitor, crawler, 0, 8},
		{"a first page that looks like the crawler", 0.03, crawler, crawler, 0, 8},
		{"as costly as the searches", 0.1, visitor, crawler, 0, 0},
		{"a visitor's search is waiting", 0.03, crawler, visitor, 0, 0},
		{"its own path has a backlog", 0.03, crawler, crawler, 8, 0},
	} {
		m := limitedMeter()
		learnTime(m, Job{Class: node.Mix(1)}, 0.1)
		learnTime(m, Job{Class: node.Mix(2)}, tc.seconds)
		searches, _ := admit(m, at(0), node.Mix(1), 100)
		m.queue.shares.add(crawler, 0, 50)
		for i := 4; i < len(searches); i++ {
			searches[i].SetGroups(crawler)
		}
		searches[50].SetGroups(tc.waiter)
		earlier, _ := admit(m, at(0), node.Mix(2), tc.earlier)
		for i := range earlier {
			earlier[i].entry.groups = tc.groups
		}
		for range 20 {
			page, _ := admit(m, at(0), node.Mix(2), 1)
			page[0].SetGroups(tc.groups)
		}
		if got := m.working() - 4; got != tc.want {
			t.Errorf("%s: %d pages have started, want %d", tc.name, got, tc.want)
		}
	}
}

func TestCrawlerDisplacesNoKnownPathDuringALimit(t *testing.T) {
	m := limitedMeter()
	home := Job{Class: node.Mix(0)}
	learnTime(m, home, 0.1)
	for i := range uint64(1000) {
		admitJobs(m, at(0), Job{Class: node.Mix(i + 1), Page: true}, 1)
	}
	if own, _ := m.paths.find(&home); own.samples == 0 {
		t.Error("the home page's typical time is lost")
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
		all = append(all, batch)
		if (second < 5 && queued > 0) || (second == 8 && queued == 0) {
			t.Errorf("after %d s, %d requests were queued", second, queued)
		}
		for i := 0; second >= 3 && i < len(batch); i++ {
			all[second-3][i].End(at(float64(second)), node.GaveUp, 0, false)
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
		{"calls on a new path", Job{}, 0, 20},
		{"a new page in a browser", Job{Page: true}, 0, 20},
		{"a new file", Job{File: true}, 0, 0},
		{"a file from a slow disk", Job{File: true}, 0.04, 0},
		{"generated thumbnails", Job{File: true}, 0.3, 20},
	} {
		m := limitedMeter()
		admit(m, at(0), 1, 10)
		admit(m, at(0), 2, 10)
		tc.job.Class = 3
		if tc.seconds > 0 {
			own, _ := m.paths.find(&tc.job)
			own.addSample(tc.seconds, math.Log(tc.seconds), false)
			own.calls.responses = minPathSamples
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
		for step := range 30 {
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
		e.hasSurged = true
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
	recordBatch(m, 0, 0.001, 0.001)
	if m.evidence.completions > 0 {
		t.Errorf("%v completions were counted", m.evidence.completions)
	}
}

func TestWaitForOrphansEnds(t *testing.T) {
	for name, end := range map[string]func(*meterLab, []*Metered){
		"with a response": func(l *meterLab, pages []*Metered) { l.endAfter(time.Second, node.Completed, pages[:1]) },
		"with time":       func(l *meterLab, _ []*Metered) { l.wait(maxOrphanWait) },
	} {
		l := newMeterLab()
		abandoned := l.start(labPage, minOrphans)
		l.Restore(MeterState{PageSeconds: .1, Limit: 3})
		l.endAfter(5*time.Second, node.GaveUp, abandoned)
		pages := l.start(labPage, 3)
		l.wantQueued(t, "behind orphans", 2)
		end(l, pages)
		if l.awaitsOrphans() {
			t.Errorf("the wait does not end %s", name)
		}
	}
}
