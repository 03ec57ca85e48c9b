package candidacy_test

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

var loadSorters = []string{"byLoad", "byCPU", "byBusyChildren", "byCost"}

// valueInBeat returns what the function sorts by if only the beat counts, as in mod_backhand.
func valueInBeat(function string, f *node.Farm, m *node.Member) float64 {
	switch {
	case function == "byBusyChildren" && m.Node == nil:
		return 0
	case function == "byBusyChildren":
		return float64(m.Service.Busy)
	case m.Node == nil:
		return math.Inf(1)
	case function == "byLoad":
		return m.Stats().Load1
	case function == "byCPU":
		return -m.Stats().CPUIdle
	}
	n, load := float64(max(2, len(f.Candidates))), m.Stats().Load1*(f.Fastest/m.Stats().Speed)
	return math.Pow(n, m.Stats().MemUsed()) + math.Pow(n, load/f.HighWater)
}

// Finished requests, the load reports of a past burst and idle streams do not affect the order.
func TestIdleFarmIsSortedByItsBeats(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func(name string, limit int) int { return rapid.IntRange(0, limit).Draw(t, name) }
		var text strings.Builder
		for i := range 1 + draw("nodes", 7) {
			fmt.Fprintf(&text, "www%d load=%v idle=%d%% mem=%d%% speed=%d cpus=%d slots=%d workers=%d busy=%d dispatched=%d\n",
				i, float64(draw("load", 200))/10, draw("idle", 100), draw("mem", 99), 50+draw("speed", 50),
				1+draw("cpus", 15), draw("slots", 16), 50*draw("workers", 1), draw("busy", 9), draw("dispatched", 9))
		}
		for i := range draw("static servers", 2) {
			fmt.Fprintf(&text, "physical app%d\n", i)
		}
		f := candidacytest.Cluster(text.String())
		for _, m := range f.Members {
			if m.Node != nil {
				m.Node.AnnounceOnly = draw("announces", 1) == 1
			}
			burst, others, age := draw("burst", 20), draw("from other fronts", 50), draw("age", 5000)
			if others > 0 {
				age += 1001 // a front believes for a second that these are in flight
			}
			for range burst {
				m.Live.Start()
			}
			if m.Answers() && burst > 0 {
				at := candidacytest.Now().Add(-time.Duration(age) * time.Millisecond)
				m.Live.Heard(node.Load{InFlight: float64(burst + others), Slots: 4}, at)
			}
			for range burst {
				m.Live.End()
			}
			m.Live.AddTunnels(int64(draw("WebSockets", 500)))
			for range draw("event streams", 5) {
				m.Live.Start()
				m.Live.ChangeActivity(node.Working, node.Waiting)
			}
		}
		for _, function := range loadSorters {
			want := slices.SortedStableFunc(slices.Values(f.Candidates), func(a, b *node.Member) int {
				return cmp.Compare(valueInBeat(function, f, a), valueInBeat(function, f, b))
			})
			step, req := candidacytest.Step(candidacy.Builtin(), function), candidacytest.Request(f)
			got, first := step.Run(req, slices.Clone(f.Candidates)), selectFrom(req, function)[0]
			if !slices.Equal(got, want) || first != want[0] {
				t.Fatalf("%s: got order %s and chose %s, want %s",
					function, candidacytest.Names(got), first.Name, candidacytest.Names(want))
			}
		}
	})
}

func TestActiveRequestsCountAsLoad(t *testing.T) {
	const other = "\nwww2 slots=4 load=0.4 idle=90% busy=1"
	for _, function := range loadSorters {
		chain := []string{function}
		checkChainCases(t, []chainCase{
			{"own requests", "www1 slots=4 outstanding=2" + other, chain, "www2 www1"},
			{"requests of other fronts", "www1 slots=4 heard=2" + other, chain, "www2 www1"},
			{"a batch job", "www1 slots=4 load=12 idle=0% busy=12" + other + " outstanding=3", chain, "www2 www1"},
			{"a large burst", "www1 heard=90000\nwww2 heard=80000", chain, "www2 www1"},
			{"an Athena assignment counts once", "www1 outstanding=3\nwww2 outstanding=2 predicted=2", chain, "www2 www1"},
		})
	}
	checkChainCases(t, []chainCase{
		{
			"a high mark does not hide a queue",
			"www1 slots=4 mem=20% outstanding=8\nwww2 slots=4 mem=60%\ndb farm=other load=500",
			[]string{"byCost"},
			"www2 www1",
		},
		{"byStat is raw", "www1 outstanding=9" + other, []string{"byStat load1"}, "www1 www2"},
		{"byExpr is raw", "www1 outstanding=9" + other, []string{"byExpr load1"}, "www1 www2"},
	})
}

// withSnapshots returns a function that takes snapshots of the cluster which share their history.
func withSnapshots(cluster string) (takeSnapshot func() *node.Farm) {
	parts := node.Parts{Taken: candidacytest.Now(), Nodes: candidacytest.Snapshot(cluster).Nodes, Live: node.NewLiveSet()}
	return func() *node.Farm { return node.NewSnapshot(parts).Farm(candidacytest.Farm) }
}

func TestByBusyChildrenCountsEachRequestOnce(t *testing.T) {
	check := func(f *node.Farm, want string) {
		t.Helper()
		step := candidacytest.Step(candidacy.Builtin(), "byBusyChildren")
		if got := step.Note(candidacytest.Request(f), f.Members[0]); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	check(candidacytest.Cluster("www1 workers=50 busy=7 inflight=5 heard=3"), "2 busy + 3 active")

	streams := candidacytest.Cluster("www1 busy=400 inflight=400")
	streams.Members[0].Service.LoadDetail = node.LoadDetail{Detailed: true, Streams: 400}
	check(streams, "0 busy + 0 active")
	streams.Members[0].Service.Workers = 500
	check(streams, "400 busy + 0 active")

	oldReport := candidacytest.Cluster("www1 inflight=9")
	oldReport.Members[0].Live.Heard(node.Load{InFlight: 2}, candidacytest.Now().Add(-time.Minute))
	check(oldReport, "7 busy + 2 active")

	takeSnapshot := withSnapshots("www1 workers=50 busy=1")
	announcing := takeSnapshot().Members[0]
	announcing.Node.AnnounceOnly = true
	announcing.Live.Start()
	announcing.Live.Start()
	check(takeSnapshot(), "1 busy + 2 active")
	announcing.Node.Sequence++
	announcing.Service.Busy = 3
	check(takeSnapshot(), "1 busy + 2 active")
	announcing.Live.End()
	check(takeSnapshot(), "1 busy + 1 active")
}

func TestFailingMemberDoesNotLookIdle(t *testing.T) {
	// Results are x for a failure and . for a success.
	const dead, flaky = "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxx", "x.x.x.x.x.x.x"
	for _, c := range []struct {
		name, path string
		results    [2]string
		peerActive int
		want       string
	}{
		{"dead", "/", [2]string{dead, "."}, 0, "www2 www1"},
		{"dead, with an overloaded peer", "/", [2]string{dead, "."}, 100, "www2 www1"},
		{"flaky", "/", [2]string{flaky, "."}, 7, "www2 www1"},
		{"flaky, with an overloaded peer", "/", [2]string{flaky, "."}, 8, "www1 www2"},
		{"another class", "/a.css", [2]string{flaky, "."}, 0, "www1 www2"},
		{"one failure", "/", [2]string{"x", "."}, 0, "www1 www2"},
		{"all dead", "/", [2]string{dead, dead}, 0, "www1 www2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			takeSnapshot := withSnapshots("www1 slots=4\nwww2 slots=4 load=500 idle=0% busy=500")
			req := candidacytest.Request(takeSnapshot())
			class := node.ClassOf(req.Method, req.Host, "/")
			for i, m := range req.Farm.Members {
				for _, r := range c.results[i] {
					sample := node.Sample{Class: class, Result: node.Completed}
					m.Live.StartClass(class)
					if r == 'x' {
						sample.Result = node.Failed
						m.Live.Fail(req.Now)
					}
					m.Live.Record(req.Now, sample)
					m.Live.End()
				}
			}
			req.Farm, req.Path = takeSnapshot(), c.path
			for range c.peerActive {
				req.Farm.Members[1].Live.Start()
			}
			for _, function := range loadSorters {
				if got := candidacytest.Names(selectFrom(req, function)); got != c.want {
					t.Errorf("%s: got %s, want %s", function, got, c.want)
				}
			}
		})
	}
}

func TestUnavailableMembersComeLast(t *testing.T) {
	f := candidacytest.Cluster("www1 unreachable=true\nwww2\nphysical app1 unreachable=true\nphysical app2 outstanding=1")
	f.Members[1].Service.Full = true
	for _, function := range loadSorters {
		if got, want := explainOrder(t, f, 1, function), "app2 www2 www1 app1"; got != want {
			t.Errorf("%s: got %s, want %s", function, got, want)
		}
		c, req := candidacytest.Chain(candidacy.Builtin(), function), candidacytest.Request(f)
		buf := make([]*node.Member, 0, len(f.Candidates)+1)
		n := testing.AllocsPerRun(20, func() { c.Select(req, c.AppendCandidates(buf, req, nil)) })
		if n > 0 && !hasRaceDetector() {
			t.Errorf("%s: got %v allocations, want 0", function, n)
		}
	}
}

// Redirected requests never become active, so the chain has only the beats and its predictions.
func TestRedirectingChainCanHerd(t *testing.T) {
	for _, function := range loadSorters {
		for last, want := range map[string]int{"byError": 1, "addPrediction": 0} {
			c := candidacytest.Chain(candidacy.Builtin(), "byAge", "byRandom", "byLogWindow", function, "HTTPRedirectToIP", last)
			advice := candidacy.Advise([]candidacy.Use{{Chain: c, Interval: time.Second, Busy: true}})
			if !c.Sorts() || len(advice) != want || (want > 0 && !strings.Contains(advice[0].Text, "addPrediction")) {
				t.Errorf("%q: got Sorts %v and %v, want true and %d warnings", c.Text(), c.Sorts(), advice, want)
			}
		}
	}
}

// Each request ends before the next, so the load is always equal.
func TestAddPredictionSpreadsSequentialRequests(t *testing.T) {
	for _, function := range loadSorters {
		req := candidacytest.Request(withSnapshots("www1\nwww2")())
		c := candidacytest.Chain(candidacy.Builtin(), function, "addPrediction")
		buf := make([]*node.Member, 0, 3)
		allocations := testing.AllocsPerRun(9, func() { // and once to warm up
			m := c.Select(req, c.AppendCandidates(buf, req, nil))[0]
			m.Live.StartClass(node.ClassOf(req.Method, req.Host, req.Path))
			m.Live.End()
		})
		if n := req.Farm.Members[0].Live.Chosen(); n != 5 || (allocations > 0 && !hasRaceDetector()) {
			t.Errorf("%s: www1 got %d of 10 requests, with %v allocations each", function, n, allocations)
		}
	}
}
