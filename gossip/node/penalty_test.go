package node

import (
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"
)

// testFarm is a farm of static servers to which a test reports results.
type testFarm struct {
	parts Parts
	*Farm
}

func newTestFarm(members int) *testFarm {
	f := &testFarm{parts: Parts{Taken: at(0), Live: NewLiveSet()}}
	for i := range members {
		name := fmt.Sprint("m", i)
		f.parts.Physicals = append(f.parts.Physicals, Physical{Farm: "web", Name: name, URL: &url.URL{Host: name}})
	}
	f.advance(0)
	return f
}

// advance moves the clock forward by d and takes a new snapshot.
func (f *testFarm) advance(d time.Duration) {
	f.parts.Taken = f.parts.Taken.Add(d)
	f.Farm = NewSnapshot(f.parts).Farm("web")
}

func (f *testFarm) send(member int, path string, r Result, took time.Duration) {
	l, c := f.Members[member].Live, ClassOf("GET", "shop", path)
	l.StartClass(c)
	l.Record(f.parts.Taken, Sample{Class: c, Method: "GET", Host: "shop", Path: path, Result: r, Took: took})
	l.End()
}

// runRounds simulates n rounds of one request per member, and takes a snapshot after each
// round. Requests to the first member end with result r after the given duration. Requests to the
// other members succeed after 100 ms.
func (f *testFarm) runRounds(n int, path string, r Result, took time.Duration) {
	for range n {
		for i := 1; i < len(f.Members); i++ {
			f.send(i, path, Completed, 100*time.Millisecond)
		}
		f.send(0, path, r, took)
		f.advance(100 * time.Millisecond)
	}
}

// sendToSecond records n successful requests to the second member, and none to the first member.
func (f *testFarm) sendToSecond(n int, path string) {
	for range n {
		f.send(1, path, Completed, 0)
	}
}

func (f *testFarm) penalty(path string) Penalty {
	return f.Members[0].Penalty(ClassOf("GET", "shop", path))
}

func FuzzClassOf(f *testing.F) {
	for _, path := range []string{"", "/", ".", "//", "/.js", "/a/b.woff2", "*", "/a.b/"} {
		f.Add("GET", "shop", path)
	}
	f.Fuzz(func(t *testing.T, method, host, path string) {
		if c := ClassOf(method, host, path); c >= allPages {
			t.Errorf("class %d is out of range", c)
		}
		if c := ClassOf(method, host, path+"/app.js"); c < pageClasses {
			t.Errorf("a static file has the page class %d", c)
		}
	})
}

func TestClassesIgnoreTheRestOfThePath(t *testing.T) {
	for _, paths := range [][2]string{{"/post/a", "/post/b/c"}, {"/", "/about"}, {"/a.php", "/b.php"}} {
		if ClassOf("GET", "shop", paths[0]) != ClassOf("GET", "shop", paths[1]) {
			t.Errorf("%q have different classes", paths)
		}
	}
}

func TestDemotion(t *testing.T) {
	for _, tc := range []struct {
		name   string
		bad    int // how many of the six members are bad
		result Result
		pinned bool
		want   int
	}{
		{"one returns 404", 1, Rejected, false, 1},
		{"two fail", 2, Failed, false, 2},
		{"half", 3, Rejected, false, 3},
		{"more than half", 4, Rejected, false, 0},
		{"all", 6, Failed, false, 0},
		{"a sticky client", 1, Rejected, true, 0},
		{"clients give up", 1, GaveUp, false, 0},
	} {
		f := newTestFarm(6)
		for range 20 {
			for i, m := range f.Members {
				result := Completed
				if i < tc.bad {
					result = tc.result
				}
				m.Live.Start()
				m.Live.Record(at(0), Sample{Class: allPages, Result: result, Pinned: tc.pinned})
			}
		}
		f.advance(0)
		for i, m := range f.Members {
			want := i < tc.want
			if m.Demoted.IsZero() == want || m.Penalty(ClassOf("POST", "shop", "/any")).Down != want {
				t.Errorf("%s: member %d: demoted at %v, want demoted: %v", tc.name, i, m.Demoted, want)
			}
		}
	}
}

func TestDemotionCoversOnlyTheFailingClass(t *testing.T) {
	for _, tc := range [][3]string{
		{"/shop/7.php", "/assets/app.js", "GET shop/shop/*.php"},
		{"/assets/app.js", "/", "GET shop/assets/*.js"},
		{"/api/items", "/", "GET shop/api/*"},
	} {
		f := newTestFarm(4)
		for range 5 {
			f.runRounds(3, tc[1], Completed, 100*time.Millisecond)
			f.sendToSecond(minRequestsPerProbe, tc[0])
			f.runRounds(1, tc[0], Rejected, 0)
		}
		if !f.penalty(tc[0]).Down || f.penalty(tc[1]).Failing {
			t.Errorf("%s: %+v; %s: %+v", tc[0], f.penalty(tc[0]), tc[1], f.penalty(tc[1]))
		}
		if got := f.Members[0].FailingRequests(); !slices.Equal(got, tc[2:]) {
			t.Errorf("failing requests are %q, want %q", got, tc[2])
		}
	}
}

func TestFailuresInThreeClassesDemoteForAllPages(t *testing.T) {
	f := newTestFarm(4)
	for _, path := range []string{"/", "/post/a", "/api/b"} {
		f.runRounds(1, path, Failed, 0)
		f.runRounds(1, "/app.js", Completed, 0)
	}
	if got := f.Members[0].FailingRequests(); !slices.Equal(got, []string{"GET shop/api/*"}) {
		t.Errorf("failing requests are %q, want the last one", got)
	}
	if !f.penalty("/cart/").Down || f.penalty("/app.js").Failing {
		t.Errorf("pages: %+v; files: %+v", f.penalty("/cart/"), f.penalty("/app.js"))
	}
}

func TestMemberThatSometimesSucceedsIsNotDown(t *testing.T) {
	f := newTestFarm(4)
	for range 6 {
		f.runRounds(2, "/", Completed, 0)
		f.runRounds(1, "/", Failed, 0)
	}
	if p := f.penalty("/"); !p.Failing || p.Down {
		t.Errorf("%+v, want failing but not down", p)
	}
}

func TestDemotionEnds(t *testing.T) {
	f := newTestFarm(4)
	check := func(when string, want bool) {
		t.Helper()
		if got := f.penalty("/").Failing; got != want {
			t.Errorf("%s: avoided: %v, want %v", when, got, want)
		}
	}
	f.runRounds(4, "/", Failed, 0)
	f.sendToSecond(minRequestsPerProbe, "/")
	check("before the probe interval", true)
	f.advance(probeInterval)
	check("when a probe is due", false)
	f.send(0, "/", Failed, 0)
	f.advance(2 * probeInterval)
	check("a few requests after a failed probe", true)
	f.advance(maxProbeInterval)
	check("a minute after the last failure", false)
	f.runRounds(1, "/", Failed, 0)
	check("after one more failure", true)
	f.runRounds(1, "/", Completed, 0)
	check("after a success", false)
}

// A member that announces failures in its beats must be demoted even if this agent has seen none of
// its responses. That is the case when the agent only chooses members for the Athena API.
func TestAnnouncedFailuresDemoteWithoutOwnResults(t *testing.T) {
	p := Parts{Taken: at(0), Live: NewLiveSet()}
	for i := range 3 {
		detail := LoadDetail{Detailed: true, Outlier: i == 0, Mix: StatusMix{Failed: []float64{1, 0, 0}[i]}}
		p.Nodes = append(p.Nodes, &Node{
			ID: ID{byte(i + 1)}, State: Up, Heard: at(0), Interval: time.Second,
			Services: []Service{{Farm: "web", Ready: true, LoadDetail: detail}},
		})
	}
	members := NewSnapshot(p).Farm("web").Members
	if !members[0].Penalty(0).Down || members[1].Penalty(0).Failing {
		t.Errorf("penalties are %+v and %+v", members[0].Penalty(0), members[1].Penalty(0))
	}
}

func TestSlowMemberKeepsPartOfItsShare(t *testing.T) {
	f := newTestFarm(4)
	f.runRounds(20, "/search/", Completed, time.Second)
	f.runRounds(20, "/", Completed, 120*time.Millisecond)
	if slow, usual := f.penalty("/search/"), f.penalty("/"); slow.Slowness < 5 || usual != (Penalty{}) {
		t.Errorf("slow class: %+v; other class: %+v", slow, usual)
	}
	f.sendToSecond(4/minSlowShare, "/search/")
	if p := f.penalty("/search/"); p != (Penalty{}) {
		t.Errorf("%+v after a long time without a request", p)
	}
	f.runRounds(60, "/search/", Completed, 100*time.Millisecond)
	if p := f.penalty("/search/"); p != (Penalty{}) {
		t.Errorf("%+v after it has recovered", p)
	}
}

func TestSlowMemberOfAQuietFarmCanWarmUp(t *testing.T) {
	f := newTestFarm(4)
	for range 20 {
		f.advance(time.Second)
		f.runRounds(1, "/", Completed, time.Second)
	}
	slow := f.penalty("/")
	f.sendToSecond(4/maxSlowShare, "/")
	if slow.Slowness < 5 || f.penalty("/").Slowness != 0 {
		t.Errorf("%+v at first, and %+v after three rounds", slow, f.penalty("/"))
	}
}

func TestOwnSamplesOverruleReportedSlowness(t *testing.T) {
	f := newTestFarm(1)
	f.parts.Physicals = nil
	for i, mu := range []float64{2, 10, 10} {
		f.parts.Nodes = append(f.parts.Nodes, &Node{
			ID: ID{byte(i + 1)}, State: Up, Heard: at(0), Interval: time.Minute,
			Services: []Service{{Farm: "web", Ready: true, Mu: mu}},
		})
	}
	f.advance(0)
	reported := f.penalty("/")
	f.runRounds(10, "/", Completed, 100*time.Millisecond)
	if reported.Slowness != 5 || f.penalty("/").Slowness != 0 {
		t.Errorf("%+v by its beats, and %+v after equal response times", reported, f.penalty("/"))
	}
	f.runRounds(1, "/report/", Completed, 500*time.Millisecond)
	if f.penalty("/report/").Slowness == 0 {
		t.Error("one slow sample does not confirm the beats")
	}
	for i := range f.Members {
		f.send(i, "/search/", Completed, 500*time.Millisecond)
	}
	f.advance(0)
	if f.penalty("/search/").Slowness != 0 {
		t.Error("the member is penalized for a class that takes as long everywhere as it reports")
	}
	for i := range 4 * len(f.Members) {
		f.send(2-i/4, "/graphql/", Completed, []time.Duration{time.Millisecond, time.Second}[i%2])
	}
	f.advance(0)
	if f.penalty("/graphql/").Slowness != 0 {
		t.Error("the member is penalized for a class whose times vary more than its reported speed")
	}
}

func TestImplausiblyQuickMemberGetsHalfItsShare(t *testing.T) {
	f := newTestFarm(4)
	f.runRounds(6, "/", Completed, time.Millisecond)
	for skipped, want := range []bool{true, true, true, true, true, true, true, false} {
		if got := f.penalty("/").Quick; got != want {
			t.Errorf("after %d other requests: avoided: %v, want %v", skipped, got, want)
		}
		f.sendToSecond(1, "/")
	}
}

func TestImplausiblyQuickMemberOfTwoTakesTurns(t *testing.T) {
	for _, capacity := range []float64{8, 20, 80} {
		f := newTestFarm(2)
		f.parts.Physicals[0].Capacity, f.parts.Physicals[1].Capacity = capacity, 8
		f.advance(0)
		f.runRounds(6, "/", Completed, time.Millisecond)
		for skipped, want := range []bool{true, false} {
			if got := f.penalty("/").Quick; got != want {
				t.Errorf("capacity %v beside 8, after %d other requests: avoided: %v, want %v", capacity, skipped, got, want)
			}
			f.sendToSecond(1, "/")
		}
	}
}

func TestDistantPeersDoNotMakeTheLocalOriginImplausiblyQuick(t *testing.T) {
	for peerRate, want := range map[float64]bool{1000: false, 10: true} {
		f := newTestFarm(1)
		f.parts.Physicals, f.parts.Self = nil, ID{1}
		for i, rate := range []float64{1000, peerRate, peerRate} {
			f.parts.Nodes = append(f.parts.Nodes, &Node{
				ID: ID{byte(i + 1)}, State: Up, Heard: at(0), Interval: time.Minute,
				Services: []Service{{Farm: "web", Ready: true, Mu: rate}},
			})
		}
		f.advance(0)
		f.runRounds(6, "/", Completed, time.Millisecond)
		if f.penalty("/").Quick != want {
			t.Errorf("the peers serve %v requests/s: got %+v", peerRate, f.penalty("/"))
		}
	}
}

func TestLearnedCapacityIsBounded(t *testing.T) {
	f := newTestFarm(1)
	f.parts.Physicals = nil
	for i, slots := range []float64{64, 1, 8, 8, 12} {
		f.parts.Nodes = append(f.parts.Nodes, &Node{
			ID: ID{byte(i + 1)}, State: Up, Heard: at(0), Interval: time.Minute,
			Services: []Service{{Farm: "web", Ready: true, Slots: slots, Learned: true}},
		})
	}
	f.advance(0)
	for i, want := range []float64{64, 4, 8, 8, 8} {
		if m := f.Members[i]; m.Capacity() != want {
			t.Errorf("%v slots count as %v, want %v", m.Slots(), m.Capacity(), want)
		}
	}
	f.runRounds(30, "/", Completed, 200*time.Millisecond)
	if got := f.Members[0].Capacity(); got != 8 {
		t.Errorf("a large member that falls behind has capacity %v, want the median", got)
	}
	f.runRounds(200, "/", Completed, 50*time.Millisecond)
	if f.Members[0].Capacity() != 64 {
		t.Errorf("its capacity is %v when it is quicker than the others, want 64", f.Members[0].Capacity())
	}
}

func TestUnknownCapacityFollowsTheUsualLoad(t *testing.T) {
	f := newTestFarm(2)
	for range 100 {
		f.Members[0].Live.Start()
	}
	f.advance(time.Minute)
	if f.Members[1].Capacity() != 50 {
		t.Errorf("capacity is %v, want 50", f.Members[1].Capacity())
	}
}

func TestReturningMemberTakesTurnsWithItsReplacement(t *testing.T) {
	f := newTestFarm(1)
	old := f.parts.Physicals[0]
	f.parts.Physicals[0].Name = "new"
	f.advance(0)
	f.parts.Physicals = append(f.parts.Physicals, old)
	f.advance(0)
	f.runRounds(1, "/", Completed, 0)
	if got := f.Members[1].Live.Skipped(ClassOf("GET", "shop", "/")); got != 1 {
		t.Errorf("the member has skipped %d requests, want 1", got)
	}
}

func TestPinnedRequestsDoNotMakeAMemberQuick(t *testing.T) {
	f := newTestFarm(4)
	f.runRounds(3, "/", Completed, 100*time.Millisecond)
	for range 10 {
		f.Members[0].Live.Record(at(0), Sample{Class: ClassOf("GET", "shop", "/"), Took: 1, Pinned: true})
	}
	f.advance(0)
	if f.penalty("/") != (Penalty{}) {
		t.Errorf("%+v after the polls of a sticky client", f.penalty("/"))
	}
}

// A member must not be demoted for errors on a URL path that no other member serves, because there
// is nothing to compare it with. For example, byHash sends all requests for a missing file to the
// same member.
func TestClassOfOneMemberIsNotCompared(t *testing.T) {
	f := newTestFarm(4)
	f.runRounds(3, "/", Completed, 0)
	for range 10 {
		f.send(0, "/favicon.ico", Rejected, 0)
	}
	f.advance(0)
	if !f.Members[0].Demoted.IsZero() {
		t.Error("the member is demoted")
	}
}

func TestAnnouncedFailuresNeedOneOwnFailureAndFewerProbes(t *testing.T) {
	f := newTestFarm(1)
	f.parts.Physicals = nil
	for i, failed := range []float64{1, 0, 0} {
		detail := LoadDetail{Detailed: true, Outlier: i == 0, Mix: StatusMix{Failed: failed}}
		f.parts.Nodes = append(f.parts.Nodes, &Node{
			ID: ID{byte(i + 1)}, State: Up, Heard: at(0), Interval: time.Minute, Stats: Stats{Dispatched: 1},
			Services: []Service{{Farm: "web", Ready: true, LoadDetail: detail}},
		})
	}
	f.advance(0)
	f.runRounds(1, "/", Failed, 0)
	f.advance(probeInterval)
	for _, want := range []bool{true, false} {
		f.sendToSecond(minRequestsPerProbe, "/")
		if f.penalty("/").Down != want {
			t.Errorf("%+v, want down: %v", f.penalty("/"), want)
		}
	}
}

func TestTimesAreComparedAfterFarmHadNoCandidate(t *testing.T) {
	f := newTestFarm(3)
	for _, drain := range []bool{true, false} {
		for i := range f.parts.Physicals {
			f.parts.Physicals[i].Standing.Drain = drain
		}
		f.advance(time.Second)
	}
	f.runRounds(100, "/", Completed, 400*time.Millisecond)
	if got := f.Members[0].Live.times.logRatio(); !(got > 0) {
		t.Errorf("the slow member has the relative time %v, want more than 0", got)
	}
}

// The sums of the failing member's old response times decay until they underflow.
func TestLongFailureDoesNotPenalizeTheOtherMember(t *testing.T) {
	f := newTestFarm(2)
	f.send(0, "/", Completed, 10*time.Millisecond)
	for i := range 2000 {
		f.send(0, "/", Failed, 0)
		for range memoryRounds {
			f.send(1, "/", Completed, 10*time.Millisecond)
		}
		f.advance(500 * time.Millisecond)
		if p := f.Members[1].Penalty(ClassOf("GET", "shop", "/")); p != (Penalty{}) {
			t.Fatalf("after %d s, the healthy member has the penalty %+v", i/2, p)
		}
	}
}
