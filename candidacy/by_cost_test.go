package candidacy_test

import (
	"math"
	"testing"

	"backhand/candidacy/candidacytest"
)

func TestByCost(t *testing.T) {
	checkChainCases(t, []chainCase{
		{"the lowest load is the cheapest", "www1 mem=50% load=3\nwww2 mem=50% load=1", []string{"byCost"}, "www2 www1"},
		{"the most free memory is the cheapest", "www1 mem=80% load=1\nwww2 mem=50% load=1", []string{"byCost"}, "www2 www1"},
		{
			"memory that is almost used up outweighs some load", "www1 mem=99% load=1\nwww2 mem=20% load=4\nwww3 mem=20% load=8",
			[]string{"byCost"},
			"www2 www1 www3",
		},
		{
			"the load of a slow host weighs more", "www1 mem=50% load=2 speed=50\nwww2 mem=50% load=3 speed=100",
			[]string{"byCost"},
			"www2 www1",
		},
		{"unknown speed defaults to the highest", "www1 mem=50% load=2\nwww2 mem=50% load=3 speed=100", []string{"byCost"}, "www1 www2"},
		{"unknown memory counts as full", "www1 load=1\nwww2 mem=90% load=1", []string{"byCost"}, "www2 www1"},
		{"equal costs keep their order", "www1 mem=50% load=9\nwww2 mem=50%\nwww3 mem=50% load=9", []string{"byCost"}, "www2 www1 www3"},
		{"predicted requests count as load", "www1 mem=50% predicted=2\nwww2 mem=50% load=1", []string{"byCost"}, "www2 www1"},
		{"physicals come last, in input order", "physical b\nwww1 mem=99% load=99\nphysical a", []string{"byCost"}, "www1 b a"},
		{"single member", "www1", []string{"byCost"}, "www1"},
		{"empty farm", "", []string{"byCost"}, ""},
	})
}

// byCost divides each host's load by the highest load seen in the cluster (the high-water mark).
// With a mark of 16, the overloaded host www2 must sort last. With a stale mark of 512, load hardly
// counts, so the hosts are sorted by memory alone.
func TestByCostDependsOnHighWaterMark(t *testing.T) {
	const hosts = "www1 mem=70% load=1\nwww2 mem=60% load=15\nwww3 mem=50% load=2"
	if got := explainOrder(t, candidacytest.Cluster(hosts), 1, "byCost"); got != "www3 www1 www2" {
		t.Errorf("high-water mark 16: got order %s, want www3 www1 www2", got)
	}
	blind := candidacytest.Cluster(hosts)
	blind.HighWater = 512
	if got := explainOrder(t, blind, 1, "byCost"); got != "www3 www2 www1" {
		t.Errorf("high-water mark 512: got order %s, want www3 www2 www1 (by memory only)", got)
	}
}

func TestByCostToleratesInvalidMetrics(t *testing.T) {
	f := candidacytest.Cluster("www1\nwww2 load=1e15\nwww3 mem=50%\nwww4 load=1")
	f.Members[0].Node.Stats.Load1 = math.NaN()
	f.Members[2].Node.Stats.MemAvailable = math.MaxUint64
	if got := explainOrder(t, f, 1, "byCost"); got != "www3 www4 www2 www1" {
		t.Errorf("got order %s, want www3 www4 www2 www1", got)
	}
}

func TestByCostTakesNoArguments(t *testing.T) {
	checkErrors(t, map[string]string{"byCost 1": `byCost: unexpected argument "1" (usage: byCost)`})
}

func Example_byCost() {
	explain("www1 mem=45% load=0.31 speed=50\nwww2 mem=90% load=3 speed=100 predicted=1\nwww3 load=1\nphysical app1", "byCost")
	// Output:
	// byCost
	//   www1 (cost 3.11: n 4, memory 45%, load 0.31 + 0 active, speed 50%, mark 4)
	//   www3 (cost 5.41: n 4, memory 100%, load 1.00 + 0 active, speed 100%, mark 4)
	//   www2 (cost 7.48: n 4, memory 90%, load 3.00 + 0 active + 1 predicted, speed 100%, mark 4)
	//   app1 (cost unknown)
}
