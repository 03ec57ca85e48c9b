package admit

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"backhand/gossip/node"
)

// meterLab sends single requests to a meter that knows pages of 0.1 s.
type meterLab struct {
	*Meter
	now time.Time
}

var (
	labPage = Job{Class: node.Mix(1), Limit: math.Inf(1), Page: true}
	labCall = Job{Class: node.Mix(2), Limit: math.Inf(1)}
)

func newMeterLab() *meterLab {
	l := &meterLab{NewMeter(2, at(0)), at(0)}
	l.Configure(MeterOptions{Slots: 2, Protect: true}, l.now)
	l.servePages(30)
	return l
}

func (l *meterLab) start(job Job, count int) (requests []*Metered) {
	for range count {
		r := new(Metered)
		l.Admit(r, l.now, job)
		requests = append(requests, r)
	}
	return requests
}

func (l *meterLab) wait(d time.Duration) {
	for end := l.now.Add(d); l.now.Before(end); l.WorkLoad(l.now) {
		l.now = l.now.Add(100 * time.Millisecond)
	}
}

func (l *meterLab) endAfter(d time.Duration, result node.Result, requests []*Metered) {
	l.wait(d)
	for _, r := range requests {
		r.End(l.now, result, d, false)
	}
}

// servePages sends a page each second.
func (l *meterLab) servePages(count int) {
	for range count {
		l.endAfter(100*time.Millisecond, node.Completed, l.start(labPage, 1))
		l.wait(900 * time.Millisecond)
	}
}

func (l *meterLab) wantQueued(t *testing.T, when string, want int) {
	t.Helper()
	var s node.Service
	l.Read(&s, l.now)
	if s.Queued != want {
		t.Errorf("%s, %d requests wait, want %d", when, s.Queued, want)
	}
}

// keepOpen starts calls that never end, and lets time pass beside timely pages.
func (l *meterLab) keepOpen(job Job, count int) []*Metered {
	calls := l.start(job, count)
	l.servePages(10)
	return calls
}

// delayPages sends a page each second, which takes 3 s.
func (l *meterLab) delayPages(seconds int) {
	var pages []*Metered
	for i := range seconds + 3 {
		if i < seconds {
			pages = append(pages, l.start(labPage, 1)...)
		}
		l.wait(time.Second)
		if i >= 2 && i-2 < seconds {
			l.endAfter(0, node.Completed, pages[i-2:i-1])
		}
	}
}

func TestBurstOfCallsIsAdmittedInSteps(t *testing.T) {
	supposedPoll, stream, file := labCall, labCall, labCall
	supposedPoll.Poll, stream.Stream, file.File = true, true, true
	for name, tc := range map[string]struct {
		job    Job
		queued int
	}{
		"calls":          {labCall, 60 - firstPlaces},
		"supposed polls": {supposedPoll, 60 - firstPlaces},
		"streams":        {stream, 0},
		"files":          {file, 0},
		"page loads":     {Job{Class: labCall.Class, Limit: math.Inf(1), Page: true}, 0},
	} {
		l := newMeterLab()
		l.start(tc.job, 60)
		l.wantQueued(t, "in a burst of "+name, tc.queued)
	}
}

func TestQuickCallsNeverWaitForPlaces(t *testing.T) {
	l := newMeterLab()
	for range 10 {
		l.endAfter(200*time.Millisecond, node.Completed, l.start(labCall, 1))
	}
	l.start(labCall, 60)
	l.wantQueued(t, "in a burst", 0)
}

func TestEarlyResponseExcusesNoBurst(t *testing.T) {
	l := newMeterLab()
	l.endAfter(100*time.Millisecond, node.Completed, l.start(labCall, 60)[:1])
	l.start(labPage, 2)
	l.wait(5 * time.Second)
	if got := l.inFlight - l.queued; got > 2+firstPlaces {
		t.Errorf("the origin has %d requests", got)
	}
}

func TestSlowDatabaseLeavesAChatItsPlaces(t *testing.T) {
	l := newMeterLab()
	polls := l.keepOpen(labCall, 100)
	l.servePages(15)
	l.delayPages(30)
	l.endAfter(0, node.Completed, polls)
	l.start(labCall, 120)
	l.wantQueued(t, "after late pages", 0)
}

func TestCallsGetPlacesBesidePagesThatStaySlow(t *testing.T) {
	l := newMeterLab()
	l.start(labPage, 2)
	calls := l.start(labCall, 60)
	l.delayPages(5)
	l.endAfter(0, node.Completed, calls[:firstPlaces])
	if l.queued == 0 {
		t.Fatal("no call waits beside late pages")
	}
	l.delayPages(120)
	l.wantQueued(t, "once the pages have been as slow without calls", 0)
}

func TestUnusedPlacesFade(t *testing.T) {
	l := newMeterLab()
	l.endAfter(0, node.Completed, l.keepOpen(labCall, 100))
	l.servePages(120)
	l.start(labCall, 60)
	l.wantQueued(t, "long after the last call", 60-firstPlaces)
}

func TestHungPathCollectsFewCalls(t *testing.T) {
	l, sent := newMeterLab(), 0
	for range 40 {
		l.endAfter(200*time.Millisecond, node.Completed, l.start(labCall, 1))
	}
	var waves [][]*Metered
	for second := range 240 { // the clients leave after 10 s
		waves = append(waves, l.start(labCall, 4))
		l.wait(time.Second)
		for i := 0; second >= 9 && i < 4; i++ {
			if r := waves[second-9][i]; !r.isQueued() {
				sent++
			}
			waves[second-9][i].End(l.now, node.GaveUp, 0, false)
		}
	}
	wantAtMost(t, "share that reaches the origin", float64(sent)/960, 0.4)
}

func TestWaitingCallsAreNotReleasedAtOnce(t *testing.T) {
	l := newMeterLab()
	l.limitPath(l.start(labCall, 60)[0].callPath, false)
	l.wantQueued(t, "once their path is left to the limit", 60-firstPlaces)
}

func TestCallsPassWithoutProtection(t *testing.T) {
	l := newMeterLab()
	calls := l.start(labCall, 60)
	l.Configure(MeterOptions{Slots: 2}, l.now)
	calls = append(calls, l.start(labCall, 60)...)
	l.wantQueued(t, "after a reload", 0)
	l.endAfter(time.Second, node.Completed, calls)
	if l.counts != (counts{}) {
		t.Errorf("without requests, the counts are %+v", l.counts)
	}
}

// Requests change their state, and paths turn slow and quick, in a random order.
func TestCountsReturnToZero(t *testing.T) {
	for seed := range uint64(100) {
		l, random := newMeterLab(), rand.New(rand.NewPCG(seed, 2))
		open := l.start(labCall, 1)
		for range 400 {
			r := open[random.IntN(len(open))]
			switch random.IntN(10) {
			case 0, 1:
				job := Job{Class: node.Mix(random.Uint64N(4)), Limit: math.Inf(1), Poll: random.IntN(3) == 0, Page: random.IntN(4) == 0}
				open = append(open, l.start(job, 1+random.IntN(12))...)
			case 2:
				l.wait(time.Duration(random.IntN(20)) * 100 * time.Millisecond)
			case 3:
				r.MarkPoll()
			case 4:
				if !r.isQueued() {
					[]func(time.Time){r.Rest, r.Work, r.MarkStream}[random.IntN(3)](l.now)
				}
			default:
				r.End(l.now, []node.Result{node.Completed, node.GaveUp}[random.IntN(2)], 0, false)
			}
		}
		l.endAfter(0, node.GaveUp, open)
		for i := range l.paths.pages {
			if c := &l.paths.pages[i].calls; c.open != 0 || c.heavy != 0 || c.queue.Len() != 0 {
				t.Errorf("seed %d: a path is left with %+v", seed, *c)
			}
		}
		if l.counts != (counts{}) || l.inFlight != 0 || l.queue.Len() != 0 || l.early != 0 {
			t.Errorf("seed %d: the counts are %+v", seed, l.counts)
		}
	}
}
