package candidacy_test

import (
	"fmt"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

func TestByStat(t *testing.T) {
	const farm = "www1 load=3 mem=20%\nwww2 load=1 mem=90%\nwww3 load=2\nphysical app1"
	checkChainCases(t, []chainCase{
		{"the lowest comes first", farm, []string{"byStat load1"}, "www2 www3 www1 app1"},
		{"asc is the default", farm, []string{"byStat load1 asc"}, "www2 www3 www1 app1"},
		{"desc reverses the order", farm, []string{"byStat load1 desc"}, "www1 www3 www2 app1"},
		{"unknown values sort last", farm, []string{"byStat mem_used"}, "www1 www2 www3 app1"},
		{"unknown values sort last with desc", farm, []string{"byStat mem_used desc"}, "www2 www1 www3 app1"},
		{"equal values keep their order", "www2 load=1\nwww1 load=1\nwww3", []string{"byStat load1"}, "www3 www1 www2"},
		{"upper bound", farm, []string{"byStat load1 <3"}, "www2 www3"},
		{"lower bound", farm, []string{"byStat load1 >1"}, "www1 www3"},
		{"inclusive bound", farm, []string{"byStat load1 <=2"}, "www2 www3"},
		{"two bounds", farm, []string{"byStat load1 >=2 <=2"}, "www3"},
		{"a bound drops unknown values", farm, []string{"byStat mem_used >-1"}, "www1 www2"},
		{"a bound preserves the order", "www1 load=2\nwww2 load=1\nwww3 load=3", []string{"byStat load1 desc", "byStat load1 <3"}, "www1 www2"},
		{"bound with a sort order", farm, []string{"byStat load1 <3 desc"}, "www3 www2"},
		{"arguments in any order", farm, []string{"byStat load1 desc <3 >0"}, "www3 www2"},
		{"a bound can drop all members", farm, []string{"byStat load1 >99"}, ""},

		{"locally measured metric", "www1 outstanding=2\nwww2 outstanding=1", []string{"byStat outstanding"}, "www2 www1"},
		{"locally measured metric of a physical", "physical app1 latency=30ms\nphysical app2 latency=20ms", []string{"byStat latency_ms <25"}, "app2"},
		{"age", "www1 age=9s\nwww2 age=1s", []string{"byStat age <6"}, "www2"},
		{"the weight of a physical", "physical app1 weight=2\nphysical app2 weight=0.5\nwww1", []string{"byStat weight"}, "app2 www1 app1"},
		{"slots include the weight", "physical app1 capacity=2 weight=2\nphysical app2 capacity=3", []string{"byStat slots"}, "app2 app1"},
	})
}

func TestByStatWithPushedStats(t *testing.T) {
	const farm = "www1 stat.queue=2 load=9\nwww2\nphysical app1 stat.queue=3 stat.load1=0.5\nphysical app2 stat.queue=1"
	checkChainCases(t, []chainCase{
		{"sorts nodes and physicals, missing values last", farm, []string{"byStat stat.queue"}, "app2 www1 app1 www2"},
		{"missing values sort last with desc", farm, []string{"byStat stat.queue desc"}, "app1 www1 app2 www2"},
		{"a bound drops members without the statistic", farm, []string{"byStat stat.queue <3"}, "www1 app2"},
		{"bound with a sort order", farm, []string{"byStat stat.queue <=3 desc"}, "app1 www1 app2"},
		{"a plain name is the built-in metric", farm, []string{"byStat load1 <99"}, "www1 www2"},
		{"the stat. prefix selects the pushed statistic", farm, []string{"byStat stat.load1 <99"}, "app1"},
		{"sorting by a missing statistic preserves the order", farm, []string{"byStat stat.Queue"}, "www1 www2 app1 app2"},
		{"a bound on a missing statistic drops all members", farm, []string{"byStat stat.Queue >=0"}, ""},
		{"zero is a value", "www1 stat.x=0\nwww2", []string{"byStat stat.x >=0"}, "www1"},
	})
	step := candidacytest.Step(candidacy.Builtin(), "byStat stat.queue")
	if !step.Sorts || step.Ahead != candidacy.Never {
		t.Errorf("got Sorts %v, Ahead %v; want true, Never", step.Sorts, step.Ahead)
	}
	if ahead := candidacytest.Step(candidacy.Builtin(), "byStat stat.queue <3").Ahead; ahead != candidacy.Once {
		t.Errorf("bound: Ahead = %v, want Once", ahead)
	}
	for _, step := range []string{"byStat stat.queue", "byStat stat.queue <3", "byStat stat.a-b >=0 desc"} {
		t.Run(step, func(t *testing.T) { candidacytest.Check(t, candidacytest.Step(candidacy.Builtin(), step)) })
	}
}

// Pushed statistics can change between cluster snapshots, so a chain must not reuse a result that
// it precomputed for an earlier snapshot.
func TestPushedStatsAreRereadPerSnapshot(t *testing.T) {
	for _, text := range []string{"byStat stat.queue <3", `byExpr stat("queue") < 3`} {
		c := candidacytest.Chain(candidacy.Builtin(), text)
		for _, row := range []struct{ cluster, want string }{
			{"physical app1 stat.queue=2\nphysical app2 stat.queue=9", "app1"},
			{"physical app1 stat.queue=9\nphysical app2 stat.queue=2", "app2"},
		} {
			f := candidacytest.Cluster(row.cluster)
			c.Prepare(f, candidacytest.Now())
			req := candidacytest.Request(f)
			if got := candidacytest.Names(c.Select(req, c.AppendCandidates(nil, req, nil))); got != row.want {
				t.Errorf("%s: got %s from %q, want %s", text, got, row.cluster, row.want)
			}
		}
	}
}

func TestByStatSupportsAllMetrics(t *testing.T) {
	for _, f := range node.Figures() {
		step := candidacytest.Step(candidacy.Builtin(), "byStat "+f.Name)
		if step.Sorts == f.Own {
			t.Errorf("byStat %s: Sorts = %v, want %v", f.Name, step.Sorts, !f.Own)
		}
		ahead := candidacytest.Step(candidacy.Builtin(), "byStat "+f.Name+" <1").Ahead
		if want := map[bool]candidacy.Ahead{true: candidacy.Never, false: candidacy.Once}[f.Own]; ahead != want {
			t.Errorf("byStat %s <1: Ahead is %v, want %v", f.Name, ahead, want)
		}
	}
	for _, step := range []string{"byStat load1 desc", "byStat in_flight <2", "byStat outstanding >0 asc", "byStat age >0"} {
		t.Run(step, func(t *testing.T) { candidacytest.Check(t, candidacytest.Step(candidacy.Builtin(), step)) })
	}
}

func TestByStatRejectsInvalidArguments(t *testing.T) {
	const usage = " (usage: byStat NAME [asc|desc|<N|>N ...])"
	wants := map[string]string{
		"byStat":                    "byStat: NAME is missing" + usage,
		"byStat load1 asc desc":     `byStat: unexpected "desc": the sort order is already set` + usage,
		"byStat age <1 <2 <3 <4 <5": `byStat: unexpected argument "<5", want at most 4 bounds` + usage,
	}
	for _, w := range []string{"up", "<", ">x", "=3", "3", "<NaN", "<=inf", "< 3", "<3%"} {
		word, _, _ := strings.Cut(w, " ")
		wants["byStat load1 "+w] = `byStat: invalid order or bound "` + word + `", want asc, desc, <N, <=N, >N or >=N, ` +
			"with no space before the number" + usage
	}
	for _, name := range []string{"", "1", "a/b", "é", strings.Repeat("q", 33)} {
		wants["byStat stat."+name] = fmt.Sprintf("byStat: invalid statistic name %q, want 1 to 32 letters, digits, dots, hyphens and "+
			"underscores, starting with a letter", name) + usage
	}
	checkErrors(t, wants)
	_, err := candidacy.Builtin().Step("byStat queue")
	if err == nil || !strings.Contains(err.Error(), `unknown metric "queue", want one of load1, `) ||
		!strings.HasSuffix(err.Error(), ", stat.NAME"+usage) {
		t.Errorf("got %v, want an error that mentions stat.NAME", err)
	}
	_, err = candidacy.Builtin().Step("byStat load2")
	if err == nil || !strings.Contains(err.Error(), `unknown metric "load2", want one of load1, cpu_idle (share), `) {
		t.Errorf("got %v, want an error that lists the metrics", err)
	}
}

func Example_byStat() {
	explain("www1 load=3\nwww2 load=0.31 slots=4\nphysical app1", "byStat load1 <4 asc", "byStat slots >1", "byStat mem_total")
	// Output:
	// byStat load1 <4 asc
	//   www2 (load1 0.31)
	//   www1 (load1 3)
	//   dropped app1 (not <4: load1 unknown)
	// byStat slots >1
	//   www2 (slots 4)
	//   dropped www1 (not >1: slots 1)
	// byStat mem_total
	//   www2 (mem_total unknown)
}

func Example_byStat_pushed() {
	explain("physical app1 stat.queue=3\nphysical app2 stat.queue=1.5\nphysical app3", "byStat stat.queue <9 asc")
	// Output:
	// byStat stat.queue <9 asc
	//   app2 (stat.queue 1.5)
	//   app1 (stat.queue 3)
	//   dropped app3 (not <9: stat.queue unknown)
}

// FuzzByStat passes arbitrary arguments to the byStat function.
func FuzzByStat(f *testing.F) {
	for _, s := range []string{"load1 <4 asc", "stat.queue", "stat.a-b >=0 <=1e9 desc", "stat.", "stat.\x00 <1", "stat.é", "age <0x1p-2", "mu >-0 <1_0"} {
		f.Add(s)
	}
	farm := candidacytest.Cluster("self www1 load=1\nwww2 stat.queue=2\nphysical app3 stat.queue=1 stat.a-b=3")
	f.Fuzz(func(t *testing.T, text string) {
		step, err := candidacy.Builtin().Step("byStat " + text)
		if err != nil {
			if strings.ContainsAny(err.Error(), "\r\n") {
				t.Errorf("%q: error has a line break: %q", text, err)
			}
			return
		}
		req := candidacytest.Request(farm)
		in := candidacy.AppendCandidates(nil, req, nil)
		for _, m := range in {
			if n := step.Note(req, m); strings.ContainsAny(n, "\r\n") {
				t.Errorf("%q: note has a line break: %q", text, n)
			}
		}
		if out := step.Run(req, in); len(out) > len(farm.Candidates) {
			t.Errorf("%q: got %s, more members than the input", text, candidacytest.Names(out))
		}
	})
}
