package admit

import (
	"fmt"
	"math"
	"slices"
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
	labPage  = Job{Class: node.Mix(1), Limit: math.Inf(1), Page: true}
	labPoll  = Job{Class: node.Mix(2), Limit: math.Inf(1), Stream: true, Poll: true}
	labCrawl = Job{Class: node.Mix(3), Limit: math.Inf(1), Stream: true, Poll: true}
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

// serveSlowPages sends a page each second, which takes five times as long but is not late.
func (l *meterLab) serveSlowPages(count int) {
	for range count {
		l.endAfter(500*time.Millisecond, node.Completed, l.start(labPage, 1))
		l.wait(500 * time.Millisecond)
	}
}

func (l *meterLab) stall() { l.endAfter(3*time.Second, node.Completed, l.start(labPage, 2)) }

func (l *meterLab) wantQueued(t *testing.T, when string, want int) {
	t.Helper()
	var s node.Service
	l.Read(&s, l.now)
	if s.Queued != want {
		t.Errorf("%s, %d requests wait, want %d", when, s.Queued, want)
	}
}

func TestGateOpensBesideTimelyPages(t *testing.T) {
	l := newMeterLab()
	l.stall()
	l.start(labPoll, 100)
	l.wantQueued(t, "after late pages", 99)
	l.start(Job{Class: labPoll.Class, Limit: math.Inf(1), Stream: true}, 5)
	l.wantQueued(t, "with further WebSockets", 99)
	l.servePages(16)
	l.wantQueued(t, "after timely pages", 0)
}

func TestGateOpensWithoutPages(t *testing.T) {
	l := newMeterLab()
	l.stall()
	l.start(labPoll, 10)
	l.wait(35 * time.Second)
	l.wantQueued(t, "on a quiet site", 0)
}

func TestKnownPollsPassAClosedGate(t *testing.T) {
	l := newMeterLab()
	polls := l.start(labPoll, 100)
	l.servePages(6)
	l.stall()
	l.endAfter(0, node.Completed, polls)
	l.start(labPoll, 95)
	l.wantQueued(t, "after late pages", 0)
}

func TestVisitorsPollsPassAClosedGate(t *testing.T) {
	l := newMeterLab()
	l.stall()
	l.start(labPoll, 1)
	poll := labPoll
	var open []*Metered
	for poll.Visitor = 1; poll.Visitor <= 100; poll.Visitor++ {
		open = append(open, l.start(poll, maxVisitorPolls)...)
	}
	l.wantQueued(t, "with many visitors", 0)
	poll.Visitor = 1
	l.start(poll, 30)
	l.wantQueued(t, "with a crawler at one address", 30)
	l.endAfter(0, node.Completed, open)
	if n := len(l.polls.visitors); n != 0 {
		t.Errorf("the meter remembers %d visitors without a poll", n)
	}
}

// startVisitors starts the job once for each of count known addresses.
func (l *meterLab) startVisitors(job Job, count int) {
	for range count {
		job.Visitor = uint64(l.inFlight + 1)
		l.start(job, 1)
	}
}

func TestVisitorsWaitOnThePathThatSlowedThePages(t *testing.T) {
	l := newMeterLab()
	l.start(labCrawl, 4)
	l.wait(100 * time.Millisecond)
	l.start(labPoll, 30)
	l.stall()
	l.startVisitors(labPoll, 40)
	l.wantQueued(t, "with visitors on the later path", 0)
	l.startVisitors(labCrawl, 40)
	l.wantQueued(t, "with visitors on the earlier path", 40)
	l.openGates()
	if l.polls.find(labCrawl.Class).isSuspect {
		t.Error("the path is still suspect after the gates have opened")
	}
}

func TestVisitorsWaitInALongStall(t *testing.T) {
	l := newMeterLab()
	l.start(labPage, 2)
	l.wait(3 * time.Second)
	l.startVisitors(labCrawl, 10)
	l.wantQueued(t, "in a short stall", 0)
	l.wait(longStall)
	l.startVisitors(labCrawl, 10)
	l.wantQueued(t, "in a long stall", 10)
}

func TestQueuedRequestsThatBecomePollsWaitAtTheirGate(t *testing.T) {
	l := newMeterLab()
	search := Job{Class: labPoll.Class, Limit: math.Inf(1)}
	l.endAfter(time.Second, node.Completed, l.start(search, 1))
	l.Restore(MeterState{PageSeconds: .1, Limit: 3})
	pages, queued := l.start(labPage, 3), l.start(search, 30)
	l.wantQueued(t, "at the limit", 30)
	l.endAfter(0, node.Completed, pages)
	for range queued {
		i := slices.IndexFunc(queued, func(r *Metered) bool { return r.Queued() && !r.IsAtGate() && r.entry.Value.admitted })
		if i < 0 {
			t.Fatal("a request has kept its place")
		}
		queued[i].MoveToGate(labPoll)
	}
	l.wantQueued(t, "at the gate", 29)
	l.endAfter(0, node.GaveUp, queued)
	if l.inFlight != 0 || l.waiting != 0 || l.polls.open+l.polls.queued != 0 {
		t.Errorf("at the end, %d requests are in flight, %d wait, and the gates are %+v", l.inFlight, l.waiting, l.polls)
	}
}

func TestWorkIsTriedInSmallSteps(t *testing.T) {
	for _, row := range []struct {
		gate pollGate
		want float64
	}{{pollGate{idle: 7}, 24}, {pollGate{idle: 7, isWork: true}, 1}, {pollGate{idle: .5, isWork: true}, 1}} {
		if got := row.gate.nextTrial(2); got != row.want {
			t.Errorf("%+v: the trial adds %v, want %v", row.gate, got, row.want)
		}
	}
}

func TestSlowPagesCloseTheGates(t *testing.T) {
	for _, row := range []struct{ open, wantQueued int }{{open: 1}, {open: 8, wantQueued: 20}} {
		l := newMeterLab()
		l.start(labPoll, row.open)
		l.serveSlowPages(1)
		l.start(labPoll, 20)
		l.wantQueued(t, fmt.Sprint("after a slow page beside ", row.open, " calls"), row.wantQueued)
	}
}

func TestEarlyResponseOpensNoGate(t *testing.T) {
	l := newMeterLab()
	search := Job{Class: labPoll.Class, Limit: math.Inf(1)}
	first := l.start(search, 8)[2:3]
	l.serveSlowPages(1)
	l.endAfter(0, node.Completed, first)
	l.start(search, 20)
	l.wantQueued(t, "after a quick search", 20)
}

// crawl starts calls that slow the pages until their path is known to be work.
func (l *meterLab) crawl(job Job) (requests []*Metered) {
	requests = l.start(job, 8)
	l.serveSlowPages(3)
	return requests
}

func TestPollsTryBeforeWork(t *testing.T) {
	l := newMeterLab()
	requests := l.crawl(labCrawl)
	l.start(labCrawl, 50)
	polls := l.start(labPoll, 100)
	l.endAfter(0, node.Completed, requests)
	l.servePages(4)
	l.endAfter(0, node.Completed, polls[:2]) // messages end them early
	l.servePages(8)
	l.wantQueued(t, "with only the crawler at its gate", 49)
}

// A stall closes the gates before the period ends, which must not hide that a trial has failed.
func TestStallPassesTheTurn(t *testing.T) {
	l := newMeterLab()
	l.closeGates()
	l.start(labCrawl, 50)
	l.start(labPoll, 50)
	first := l.polls.turn
	l.polls.gates[first].trial = 1
	l.stall()
	if l.polls.turn == first {
		t.Error("the path keeps its turn")
	}
}

// The page has passed the origin's queue before the requests of the trial reached it.
func TestEarlierPageJudgesNoTrial(t *testing.T) {
	l := newMeterLab()
	l.start(labCrawl, 2)
	l.closeGates()
	l.start(labCrawl, 50)
	l.wait(minGateStep)
	pages := l.start(labPage, 2)
	l.endAfter(100*time.Millisecond, node.Completed, pages[:1])
	queued := l.polls.queued
	pages[1].typical.logTime = 0 // so that it is timely after a whole period
	l.endAfter(minGateStep, node.Completed, pages[1:])
	l.wantQueued(t, "after an earlier page", queued)
}

func TestGateOpensAtAnOriginThatStaysSlow(t *testing.T) {
	l := newMeterLab()
	l.stall()
	l.start(labPoll, 100)
	l.serveSlowPages(40)
	l.wantQueued(t, "beside pages that are slow by themselves", 0)
}

// A few samples may be far from a page's usual time, and many are not.
func TestGateOpensDespiteFewSamples(t *testing.T) {
	for samples, isOpen := range map[float64]bool{minPathSamples: true, 30: false} {
		l := newMeterLab()
		page, _ := l.paths.find(&labPage)
		l.start(labPoll, 3)
		l.closeGates()
		l.start(labPoll, 100)
		page.samples, page.variance = samples, 0.2
		for range 100 {
			l.endAfter(200*time.Millisecond, node.Completed, l.start(labPage, 1))
		}
		if (l.polls.queued == 0) != isOpen {
			t.Errorf("%v samples: %d polls wait beside pages that take twice as long", samples, l.polls.queued)
		}
	}
}

func TestTypicalTimesDoNotFollowAGate(t *testing.T) {
	l := newMeterLab()
	l.crawl(labCrawl)
	l.start(labCrawl, 50)
	page, _ := l.paths.find(&labPage)
	before := page.seconds
	l.serveSlowPages(100)
	if page.seconds != before {
		t.Errorf("the typical time has moved from %v s to %v s", before, page.seconds)
	}
}

func TestCallsDoNotExcuseSlowPages(t *testing.T) {
	l := newMeterLab()
	search := Job{Class: labCrawl.Class, Limit: math.Inf(1)}
	requests := l.start(search, 12) // they count as working requests
	l.serveSlowPages(3)
	if g := l.polls.find(search.Class); g.idle > 0 || !g.isWork {
		t.Errorf("the gate is %+v, want work without idle places", *g)
	}
	requests[5].Rest(l.now)
	l.endAfter(0, node.Completed, requests)
	if l.polls.working != 0 {
		t.Errorf("at the end, %d requests of the gates work", l.polls.working)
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

// An API has only had very quick calls, so the first ones of a busy new path close the gates. No
// pages come that could widen them.
func TestGateWidensWithoutPages(t *testing.T) {
	start := func(seed uint64) (*modelSite, *modelClients) {
		s := newModelSite(seed)
		s.cores, s.workers, s.pageTime, s.options.Slots = 2, 100, 0.25, 2
		s.startAgent()
		quick := s.arrive(modelClients{load: 1, path: 7, serve: func(done func()) { s.after(0.001, done) }})
		s.runFor(5)
		quick.load = 0
		s.runFor(1)
		s.meter.closeGates()
		c := s.arrive(modelClients{load: 6, path: 8})
		for range 8 {
			c.request(func() {})
		}
		return s, c
	}
	for seed := range uint64(8) {
		s, calls := start(seed)
		calls.serve = func(done func()) { s.after(s.drawTime(), done) }
		s.runFor(30)
		s.measure(30, calls)
		wantAtMost(t, "failed share of calls that only wait", calls.failedShare(), 0)

		s, calls = start(seed)
		s.measure(120, calls)
		wantAtMost(t, "most requests at an origin with two cores", float64(s.peak), 48)
	}
}

// The polls of a lively chat pass for work until a lull shows what they are. A stall of pages, or of
// another path, says nothing about that.
func TestStallOfAPathDoesNotHoldItsOwnPolls(t *testing.T) {
	call, otherCall := Job{Class: labPoll.Class, Limit: math.Inf(1)}, Job{Class: labCrawl.Class, Limit: math.Inf(1)}
	for name, c := range map[string]struct {
		stalled Job
		want    int
	}{"its own calls": {call, 0}, "other calls": {otherCall, 9}, "pages": {labPage, 9}} {
		l := newMeterLab()
		for range 30 {
			l.endAfter(100*time.Millisecond, node.Completed, l.start(c.stalled, 1))
		}
		l.start(c.stalled, 2)
		l.wait(3 * time.Second)
		l.start(labPoll, 10)
		l.wantQueued(t, "beside "+name, c.want)
	}
}

// A listener's poll is open while two users talk. Their lull is no stall.
func TestCallsBesidePollsOfTheirPathCloseNoGate(t *testing.T) {
	l, call := newMeterLab(), Job{Class: labPoll.Class, Limit: math.Inf(1)}
	l.start(labPoll, 1)
	for range 60 {
		l.endAfter(100*time.Millisecond, node.Completed, l.start(call, 1))
	}
	l.start(call, 2)
	l.wait(3 * time.Second)
	if l.polls.isClosed {
		t.Error("the gates have closed")
	}
}
