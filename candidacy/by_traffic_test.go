package candidacy_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// A loadReport describes the load that a member reported to this front. Its ago field is
// the age of the report. Its own field is the number of requests that this front had in
// flight to the member when the report arrived.
type loadReport struct {
	member        string
	n, slots, mu  float64
	own           int
	ago           time.Duration
	begun, failed int // requests from this front since the report
}

// recordLoad applies the load reports to the farm's members.
func recordLoad(f *node.Farm, all ...loadReport) {
	for _, s := range all {
		l := candidacytest.Member(f, s.member).Live
		for range s.own {
			l.Start()
		}
		l.Heard(node.Load{InFlight: s.n, Slots: s.slots, Mu: s.mu}, candidacytest.Now().Add(-s.ago))
		for range s.begun {
			l.Start()
		}
		for range s.failed {
			l.Fail(candidacytest.Now())
		}
	}
}

// explainOrder runs a chain with Explain and returns the names of the resulting members, in
// order. It fails the test if Select chooses a different first member.
func explainOrder(t *testing.T, f *node.Farm, seed uint64, steps ...string) string {
	t.Helper()
	c := candidacytest.Chain(candidacy.Builtin(), steps...)
	req := candidacytest.Request(f)
	req.Rand = candidacytest.Rand(seed)
	stages := c.Explain(req, candidacy.AppendCandidates(nil, req, nil))
	var names []string
	for _, k := range stages[len(stages)-1].Kept {
		names = append(names, k.Member.Name)
	}
	req.Rand = candidacytest.Rand(seed)
	got := c.Select(req, c.AppendCandidates(nil, req, nil))
	if len(got) != len(names) || (len(got) > 0 && got[0].Name != names[0]) {
		t.Errorf("%q: Select returned %q, but Explain returned %q", steps, candidacytest.Names(got), names)
	}
	return strings.Join(names, " ")
}

func TestByTraffic(t *testing.T) {
	nodes := "www1 slots=4 mu=10\nwww2 slots=4 mu=10"
	oneSlow := "www1 slots=4 mu=5\nwww2 slots=4 mu=15\nwww3 slots=4 mu=15"
	for _, row := range []struct {
		name, cluster string
		reports       []loadReport
		change        func(f *node.Farm)
		step          string
		want          string
	}{
		{
			name: "lowest reported load comes first", cluster: nodes + "\nwww3 slots=4 mu=10",
			reports: []loadReport{{"www1", 7, 4, 10, 0, 0, 0, 0}, {"www2", 5, 4, 10, 0, 0, 0, 0}, {"www3", 6, 4, 10, 0, 0, 0, 0}},
			want:    "www2 www3 www1",
		},
		{
			name: "own requests since the report count", cluster: nodes,
			reports: []loadReport{{"www1", 5, 4, 10, 0, 0, 2, 0}, {"www2", 6, 4, 10, 0, 0, 0, 0}}, want: "www2 www1",
		},
		{
			name: "own requests before the report are not counted twice", cluster: nodes,
			reports: []loadReport{{"www1", 5, 4, 10, 5, 0, 0, 0}, {"www2", 6, 4, 10, 0, 0, 0, 0}}, want: "www1 www2",
		},
		{
			name: "estimate is at least the own in-flight count", cluster: nodes,
			reports: []loadReport{{"www1", 1, 4, 10, 9, 0, 0, 0}, {"www2", 6, 4, 10, 0, 0, 0, 0}}, want: "www2 www1",
		},
		{
			name: "one of ten fronts counts each new request ten times", cluster: nodes,
			reports: []loadReport{{"www1", 5, 4, 10, 0, 0, 1, 0}, {"www2", 9, 4, 10, 0, 0, 0, 0}},
			change:  func(f *node.Farm) { f.Share = 0.1 }, want: "www2 www1",
		},
		{
			name: "a new request still counts after an older one ends", cluster: nodes,
			reports: []loadReport{{"www1", 5, 4, 10, 2, 0, 1, 0}, {"www2", 9, 4, 10, 0, 0, 0, 0}},
			change:  func(f *node.Farm) { f.Share = 0.1; candidacytest.Member(f, "www1").Live.End() }, want: "www2 www1",
		},
		{
			name: "a finished request does not count", cluster: nodes,
			reports: []loadReport{{"www1", 5, 4, 10, 0, 0, 1, 0}, {"www2", 9, 4, 10, 0, 0, 0, 0}},
			change:  func(f *node.Farm) { f.Share = 0.1; candidacytest.Member(f, "www1").Live.End() }, want: "www1 www2",
		},
		{
			name: "the only front counts each request once", cluster: nodes,
			reports: []loadReport{{"www1", 5, 4, 10, 0, 0, 1, 0}, {"www2", 9, 4, 10, 0, 0, 0, 0}},
			change:  func(f *node.Farm) { f.Share = 1 }, want: "www1 www2",
		},
		{
			name: "explicit weight", cluster: nodes, step: "byTraffic 0.75 3 10",
			reports: []loadReport{{"www1", 5, 4, 10, 0, 0, 1, 0}, {"www2", 9, 4, 10, 0, 0, 0, 0}}, want: "www2 www1",
		},
		{
			name: "larger capacity takes more load", cluster: "www1 slots=16 mu=10\nwww2 slots=4 mu=10",
			reports: []loadReport{{"www1", 12, 16, 10, 0, 0, 0, 0}, {"www2", 5, 4, 10, 0, 0, 0, 0}}, want: "www1 www2",
		},
		{
			name: "a slow member comes last while others have free slots", cluster: oneSlow,
			reports: []loadReport{{"www2", 2, 4, 15, 0, 0, 0, 0}, {"www3", 3, 4, 15, 0, 0, 0, 0}}, want: "www2 www3 www1",
		},
		{
			name: "a fast member gets no bonus", cluster: "www1 slots=4 mu=500\nwww2 slots=4 mu=10\nwww3 slots=4 mu=10",
			reports: []loadReport{{"www1", 1, 4, 500, 0, 0, 0, 0}, {"www3", 2, 4, 10, 0, 0, 0, 0}}, want: "www2 www1 www3",
		},
		{
			name: "the penalty for slowness is bounded", cluster: "www1 slots=4 mu=0.01\nwww2 slots=4 mu=15\nwww3 slots=4 mu=15",
			reports: []loadReport{{"www2", 7, 4, 15, 0, 0, 0, 0}, {"www3", 8, 4, 15, 0, 0, 0, 0}}, want: "www1 www2 www3",
		},
		{
			name: "a slow member with a free slot comes before a queue", cluster: oneSlow,
			reports: []loadReport{{"www2", 7, 4, 15, 0, 0, 0, 0}, {"www3", 8, 4, 15, 0, 0, 0, 0}}, want: "www1 www2 www3",
		},
		{
			name: "a report from a minute ago counts half", cluster: nodes,
			reports: []loadReport{{"www1", 50, 4, 10, 0, time.Minute, 0, 0}, {"www2", 30, 4, 10, 0, 0, 0, 0}}, want: "www1 www2",
		},
		{
			name: "a beat never raises the reported load", cluster: "www1 slots=4 mu=10 inflight=9\nwww2 slots=4 mu=10",
			reports: []loadReport{{"www1", 1, 4, 10, 0, time.Minute, 0, 0}, {"www2", 2, 4, 10, 0, 0, 0, 0}}, want: "www1 www2",
		},
		{
			name:    "physicals are sorted by outstanding requests",
			cluster: "physical a outstanding=3\nphysical b outstanding=1\nphysical c outstanding=2", want: "b c a",
		},
		{
			name:    "a physical with more capacity takes more load",
			cluster: "physical a capacity=8 outstanding=4\nphysical b capacity=4 outstanding=3", want: "a b",
		},
		{
			name:    "a larger member with more requests wins even if it is listed last",
			cluster: "physical a capacity=4 outstanding=3\nphysical b capacity=8 outstanding=4", want: "b a",
		},
		{
			name:    "capacity counts when weights are equal",
			cluster: "physical a capacity=4 weight=2 outstanding=4\nphysical b capacity=2 weight=2 outstanding=3", want: "a b",
		},
		{
			name: "errors count after byError", cluster: nodes, step: "byError 5s,byTraffic",
			reports: []loadReport{{"www1", 4, 4, 10, 0, 0, 0, 3}, {"www2", 6, 4, 10, 0, 0, 0, 0}}, want: "www2 www1",
		},
		{
			name: "errors do not count without byError", cluster: nodes,
			reports: []loadReport{{"www1", 4, 4, 10, 0, 0, 0, 3}, {"www2", 6, 4, 10, 0, 0, 0, 0}}, want: "www1 www2",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := candidacytest.Cluster(row.cluster)
			recordLoad(f, row.reports...)
			if row.change != nil {
				row.change(f)
			}
			steps := []string{"byTraffic"}
			if row.step != "" {
				steps = strings.Split(row.step, ",")
			}
			for seed := range uint64(20) {
				if got := explainOrder(t, f, seed, steps...); got != row.want {
					t.Fatalf("got order %s, want %s", got, row.want)
				}
			}
		})
	}
}

func TestByTrafficBreaksTiesAtRandom(t *testing.T) {
	f := candidacytest.Cluster("physical a\nphysical b\nphysical c")
	seen := map[string]int{}
	for seed := range uint64(600) {
		seen[explainOrder(t, f, seed, "byTraffic")]++
	}
	for order, n := range seen {
		if n < 60 || n > 140 {
			t.Errorf("order %s occurred %d of 600 times, want about 100", order, n)
		}
	}
	if len(seen) != 6 {
		t.Errorf("got %d different orders, want 6", len(seen))
	}
}

func TestByTrafficArguments(t *testing.T) {
	const usage = " (usage: byTraffic [A [G [WEIGHT]]])"
	checkErrors(t, map[string]string{
		"byTraffic x":         `byTraffic: A is "x", want a number from 0 to 1e9` + usage,
		"byTraffic 2":         "byTraffic: A is 2, want a number from 0 to 1" + usage,
		"byTraffic 0.5 0.5":   `byTraffic: G is "0.5", want a number from 1 to 1e9` + usage,
		"byTraffic 0.5 3 0":   `byTraffic: WEIGHT is "0", want a number from 1 to 1e9` + usage,
		"byTraffic 0.5 3 1 1": `byTraffic: unexpected argument "1"` + usage,
		"byError 0":           `byError: SECONDS is "0", want seconds (5) or a duration (500ms), above 0 and at most 1m0s (usage: byError [SECONDS])`,
		"byError 61":          `byError: SECONDS is "61", want seconds (5) or a duration (500ms), above 0 and at most 1m0s (usage: byError [SECONDS])`,
		"bySubset 0":          `bySubset: K is "0", want an integer from 1 to 1000000000 (usage: bySubset [K])`,
		"orElse 9":            "orElse: HOPS is 9, want at most 8 (usage: orElse [HOPS [KAPPA]])",
		"orElse 2 -1":         `orElse: KAPPA is "-1", want a number from 0 to 1e9 (usage: orElse [HOPS [KAPPA]])`,
	})
}

func TestByTrafficExplainsALastResort(t *testing.T) {
	f := candidacytest.Cluster("www1 slots=4 inflight=500\nwww2 slots=4")
	candidacytest.Member(f, "www2").Service.Full = true
	req := candidacytest.Request(f)
	stages := candidacytest.Chain(candidacy.Builtin(), "byTraffic").Explain(req, candidacy.AppendCandidates(nil, req, nil))
	for i, want := range []string{"cost ", "last resort, "} {
		if got := stages[len(stages)-1].Kept[i]; !strings.HasPrefix(got.Note, want) {
			t.Errorf("%s: got %q, want the prefix %q", got.Member.Name, got.Note, want)
		}
	}
}

func ExampleBuiltin_auto() {
	f := candidacytest.Cluster("www1 slots=4 mu=20 inflight=3\nwww2 slots=4 mu=10 inflight=5 dispatched=20\nwww3 age=7s")
	recordLoad(f, loadReport{"www1", 5, 4, 20, 1, 50 * time.Millisecond, 1, 0}, loadReport{"www2", 3, 4, 10, 0, 0, 0, 1})
	explainRequest(candidacytest.Request(f), "auto")
	// Output:
	// byAge 6b
	//   www1 (age 0s)
	//   www2 (age 0s)
	//   dropped www3 (older than 6b: age 7s)
	// byError 5s
	//   www1
	//   www2 (1 failed)
	// bySubset 64
	//   www1 (hash d2de)
	//   www2 (hash fbb8)
	// byTraffic
	//   www2 (cost 3.38, 5 busy of 4, reported 0s ago)
	//   www1 (cost 8, 7 busy of 4, reported 50ms ago)
	// orElse 2
	//   www2 (may refuse above 3 in flight)
	//   www1 (may refuse above 6 in flight)
}

func TestAutoIsLeastConnectionsForStaticServers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var text strings.Builder
		capacity := rapid.SampledFrom([]int{0, 1, 4, 8}).Draw(t, "capacity")
		for i := range rapid.IntRange(1, 12).Draw(t, "members") {
			fmt.Fprintf(&text, "physical app%d outstanding=%d capacity=%d\n", i, rapid.IntRange(0, 9).Draw(t, "own"), capacity)
		}
		f := candidacytest.Cluster(text.String())
		first := selectFrom(candidacytest.Request(f), candidacy.Auto)[0]
		for _, m := range f.Members {
			if m.Live.Active() < first.Live.Active() {
				t.Errorf("chose %s with %d requests before %s with %d", first.Name, first.Live.Active(), m.Name, m.Live.Active())
			}
		}
	})
}

// A member reports its load both in responses and in periodic beats, and a beat eventually replaces
// the value from a response. With many fronts, the replacement must happen later. Otherwise
// all fronts would act on the same beat and choose the same member.
func TestBeatReplacesReportedLoadLaterWithManyFronts(t *testing.T) {
	for _, c := range []struct {
		step string
		ago  time.Duration
		want string
	}{
		{"byTraffic 0.75 3 10", 2 * time.Second, "recovered"},
		{"byTraffic 0.75 3 100", 2 * time.Second, "steady"},
		{"byTraffic 0.75 3 100", 11 * time.Second, "recovered"},
	} {
		f := candidacytest.Cluster("recovered slots=4 mu=10\nsteady slots=4 mu=10")
		recordLoad(f, loadReport{member: "recovered", n: 12, slots: 4, mu: 10, ago: c.ago},
			loadReport{member: "steady", n: 3, slots: 4, mu: 10})
		if got := selectFrom(candidacytest.Request(f), c.step)[0].Name; got != c.want {
			t.Errorf("%s, %v after the response: chose %s, want %s", c.step, c.ago, got, c.want)
		}
	}
}

func TestAutoRespectsWeights(t *testing.T) {
	for _, c := range []struct {
		name, cluster string
		share         float64 // expected share of the member "canary"
	}{
		{"physical with weight 5 against 95", "physical old weight=95\nphysical canary weight=5", 0.05},
		{"physical with weight 0.1 among three others", "physical a\nphysical b\nphysical c\nphysical canary weight=0.1", 0.1 / 3.1},
		{"faster node with weight 0.25", "old slots=4 mu=10 heard=0\ncanary slots=4 mu=50 heard=0 weight=0.25", 0.2},
		{"node with weight 3", "old slots=4 mu=10\ncanary slots=4 mu=10 weight=3", 0.75},
		{"hanging member gets nothing", "physical old weight=9\nphysical canary outstanding=40", 0},
		{"failing member gets nothing", "physical old weight=9\nphysical canary errors=20", 0},
		{"gets everything when the other member fails", "physical old weight=2 errors=200\nphysical canary", 1},
	} {
		for _, atOnce := range []int{1, 8, 64} {
			t.Run(fmt.Sprintf("%s, %d concurrent", c.name, atOnce), func(t *testing.T) {
				farm := candidacytest.Cluster(c.cluster)
				chain := candidacytest.Chain(candidacy.Builtin(), "auto")
				chain.Prepare(farm, candidacytest.Now())
				const requests = 5000
				req, inFlight := candidacytest.Request(farm), make([]*node.Member, atOnce)
				for i := range requests {
					if m := inFlight[i%atOnce]; m != nil {
						m.Live.End()
					}
					inFlight[i%atOnce] = chain.Select(req, chain.AppendCandidates(nil, req, nil))[0]
					inFlight[i%atOnce].Live.Start()
				}
				got := float64(candidacytest.Member(farm, "canary").Live.Chosen()) / requests
				tolerance := 0.01 + c.share/20
				if atOnce == 8 && strings.Contains(c.name, "node") {
					tolerance = 1.0 / 8 // one member is full, and the other takes one more request
				}
				if math.Abs(got-c.share) > tolerance || req.Hops != 0 {
					t.Errorf("canary got %.3f of the requests, want %.3f; Hops = %d, want 0", got, c.share, req.Hops)
				}
			})
		}
	}
}
