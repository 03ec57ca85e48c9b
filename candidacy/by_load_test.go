package candidacy_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

func TestByLoad(t *testing.T) {
	checkChainCases(t, []chainCase{
		{"the lowest load comes first", "www1 load=3\nwww2 load=0.2\nwww3 load=1", []string{"byLoad"}, "www2 www3 www1"},
		{"equal loads keep their order", "www1 load=1\nwww2\nwww3 load=1\nwww4", []string{"byLoad"}, "www2 www4 www1 www3"},
		{"a bias favours self", "self www1 load=0.7\nwww2 load=0.3", []string{"byLoad 0.5"}, "www1 www2"},
		{"a bias does not favour others", "www1 load=0.7\nwww2 load=0.3", []string{"byLoad 0.5"}, "www2 www1"},
		{"too small a bias changes nothing", "self www1 load=0.9\nwww2 load=0.3", []string{"byLoad 0.5"}, "www2 www1"},
		{"without a bias self is like the others", "self www1 load=0.7\nwww2 load=0.3", []string{"byLoad"}, "www2 www1"},
		{"predicted requests count", "www1 load=1 predicted=2\nwww2 load=2.5\nwww3 predicted=4", []string{"byLoad"}, "www2 www1 www3"},
		{"predicted requests and bias combine", "self www1 load=1 predicted=2\nwww2 load=2.7", []string{"byLoad 0.5"}, "www1 www2"},
		{"CPUs do not count", "www1 load=3 cpus=8\nwww2 load=2 cpus=1", []string{"byLoad"}, "www2 www1"},
		{
			"physicals come last, in input order", "www1 load=99\nphysical b\nphysical a", []string{"byLoad"}, "www1 b a",
		},
		{"empty farm", "", []string{"byLoad"}, ""},
	})
}

func TestNaNLoadSortsLast(t *testing.T) {
	f := candidacytest.Cluster("www1\nwww2 load=5")
	f.Members[0].Node.Stats.Load1 = math.NaN()
	if got := candidacytest.Names(selectFrom(candidacytest.Request(f), "byLoad")); got != "www2 www1" {
		t.Errorf("got order %s, want www2 www1", got)
	}
}

func TestSortLargeFarm(t *testing.T) {
	var b strings.Builder
	for i := range 500 {
		fmt.Fprintf(&b, "www%03d load=%d\n", i, 500-i)
	}
	f := candidacytest.Cluster(b.String())
	want := slices.Clone(f.Candidates)
	slices.Reverse(want)
	if got := explainOrder(t, f, 1, "byLoad"); got != candidacytest.Names(want) {
		t.Errorf("got order %s, want the reverse of the input", got)
	}
}

// A step sets Sorts if beats decide its order, and active requests do not.
func TestSortsIsSetOnlyForSharedMetrics(t *testing.T) {
	const calm, loaded = " load=0.1 idle=90% mem=10% busy=1", " load=3 idle=10% mem=80% busy=9"
	for _, s := range candidacy.Builtin().Specs() {
		step := candidacytest.Step(candidacy.Builtin(), s.Example)
		chooses := func(name, cluster string) bool {
			chosen := selectFrom(candidacytest.Request(candidacytest.Cluster(cluster)), s.Example)
			return len(chosen) == 2 && chosen[0].Name == name
		}
		want := chooses("a", "a"+calm+"\nb"+loaded) && chooses("b", "a"+loaded+"\nb"+calm) &&
			chooses("b", "a"+loaded+"\nb"+calm+" outstanding=100")
		if s.Name == "byStat" && !want {
			t.Error("byStat does not count as a step that sorts by beats alone")
		}
		if step.Sorts != want {
			t.Errorf("%s: Sorts = %v, want %v; see its documentation", s.Name, step.Sorts, want)
		}
		if got := candidacytest.Chain(candidacy.Builtin(), "byRandom", s.Example).Sorts(); got != want {
			t.Errorf("chain with %s: Sorts() = %v, want %v", s.Name, got, want)
		}
	}
}

func TestInvalidBiasIsRejected(t *testing.T) {
	checkErrors(t, map[string]string{
		"byLoad x":             `byLoad: BIAS is "x", want a number from 0 to 1e9 (usage: byLoad [BIAS])`,
		"byLoad -1":            `byLoad: BIAS is "-1", want a number from 0 to 1e9 (usage: byLoad [BIAS])`,
		"byLoad NaN":           `byLoad: BIAS is "NaN", want a number from 0 to 1e9 (usage: byLoad [BIAS])`,
		"byLoad inf":           `byLoad: BIAS is "inf", want a number from 0 to 1e9 (usage: byLoad [BIAS])`,
		"byLoad 1 2":           `byLoad: unexpected argument "2" (usage: byLoad [BIAS])`,
		"byCPU 1":              `byCPU: unexpected argument "1" (usage: byCPU)`,
		"byBusyChildren 0.5":   `byBusyChildren: BIAS is "0.5", want an integer from 0 to 1000000000 (usage: byBusyChildren [BIAS])`,
		"byBusyChildren -1":    `byBusyChildren: BIAS is "-1", want an integer from 0 to 1000000000 (usage: byBusyChildren [BIAS])`,
		"byBusyChildren 1 2 3": `byBusyChildren: unexpected argument "2" (usage: byBusyChildren [BIAS])`,
	})
}

func Example_byLoad() {
	explain("self www1 load=0.7\nwww2 load=0.31 outstanding=2\nwww3 load=4\nphysical app1", "byLoad 0.5")
	// Output:
	// byLoad 0.5
	//   www1 (load 0.70 + 0 active - 0.5 for this host)
	//   www2 (load 0.31 + 2 active)
	//   www3 (load 4.00 + 0 active)
	//   app1 (load unknown)
}

// BenchmarkSort measures sorting all 100 members of a farm. A typical chain would shorten the list
// with byLogWindow first.
func BenchmarkSort(b *testing.B) {
	f := hundredMembers()
	req := candidacytest.Request(f)
	c := candidacytest.Chain(candidacy.Builtin(), "byRandom", "byLoad")
	in := make([]*node.Member, 0, 101)
	b.ReportAllocs()
	for b.Loop() {
		c.Select(req, candidacy.AppendCandidates(in, req, nil))
	}
}
