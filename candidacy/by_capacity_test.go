package candidacy_test

import (
	"math"
	"slices"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// manyRequests is the number of requests that a test sends to measure a random distribution.
const manyRequests = 4000

// measureShares returns the fraction of requests for which each member is chosen. It fails the test
// if Explain disagrees with Select.
func measureShares(t *testing.T, f *node.Farm, steps ...string) map[string]float64 {
	t.Helper()
	c := candidacytest.Chain(candidacy.Builtin(), steps...)
	req := candidacytest.Request(f)
	all := map[string]float64{}
	buf := make([]*node.Member, 0, len(f.Candidates)+1)
	for range manyRequests {
		all[c.Select(req, candidacy.AppendCandidates(buf, req, nil))[0].Name] += 1. / manyRequests
	}
	for seed := range uint64(50) {
		explainOrder(t, f, seed, steps...)
	}
	return all
}

// checkShares checks that each member's fraction of the requests is within five standard deviations
// of want.
func checkShares(t *testing.T, f *node.Farm, want map[string]float64, steps ...string) {
	t.Helper()
	got := measureShares(t, f, steps...)
	for _, m := range f.Candidates {
		if diff := math.Abs(got[m.Name] - want[m.Name]); diff > 5*math.Sqrt(want[m.Name]*(1-want[m.Name])/manyRequests) {
			t.Errorf("%q chooses %s for %.3f of the requests, want %.3f", steps, m.Name, got[m.Name], want[m.Name])
		}
	}
}

func TestByCapacity(t *testing.T) {
	for _, row := range []struct {
		name, cluster string
		want          map[string]float64
	}{
		{"share is slots times rate", "www1 slots=4 mu=10\nwww2 slots=2 mu=20\nwww3 slots=2 mu=10", map[string]float64{"www1": 0.4, "www2": 0.4, "www3": 0.2}},
		{"more slots get more requests", "www1 slots=1 mu=5\nwww2 slots=9 mu=5", map[string]float64{"www1": 0.1, "www2": 0.9}},
		{"unknown rate defaults to the median", "www1 mu=10\nwww2\nwww3 mu=10", map[string]float64{"www1": 1. / 3, "www2": 1. / 3, "www3": 1. / 3}},
		{"only slots count if no rate is known", "www1 slots=3\nwww2 slots=1", map[string]float64{"www1": 0.75, "www2": 0.25}},
		{"a physical uses its configured capacity", "physical app1 capacity=3\nwww1 slots=1 mu=7", map[string]float64{"app1": 0.75, "www1": 0.25}},
		{"a physical without a capacity has one slot", "physical app1\nphysical app2 capacity=3", map[string]float64{"app1": 0.25, "app2": 0.75}},
		{"weight multiplies the capacity", "physical app1 capacity=2 weight=1.5\nphysical app2 weight=3\nwww1 slots=2", map[string]float64{"app1": 0.375, "app2": 0.375, "www1": 0.25}},
		{"in-flight requests do not count", "www1 inflight=99\nwww2", map[string]float64{"www1": 0.5, "www2": 0.5}},
	} {
		t.Run(row.name, func(t *testing.T) { checkShares(t, candidacytest.Cluster(row.cluster), row.want, "byCapacity") })
	}
}

// byCapacity must shuffle the whole list by weight, not only choose the first member by weight.
func TestByCapacityShufflesAll(t *testing.T) {
	f := candidacytest.Cluster("www1 slots=6\nwww2 slots=3\nwww3 slots=1")
	second := map[string]int{}
	const requests = 3000
	for seed := range uint64(requests) {
		got := explainOrder(t, f, seed, "byCapacity")
		second[got[5:9]]++
	}
	// www2 is second if the order starts with [www1 www2] or with [www3 www2]. The expected
	// frequency is the sum of these two probabilities.
	want := 0.6*3/4 + 0.1*3/9
	if got := float64(second["www2"]) / requests; math.Abs(got-want) > 5*math.Sqrt(want*(1-want)/requests) {
		t.Errorf("www2 was the second for %.3f of the requests, want %.3f", got, want)
	}
}

func TestByCapacityToleratesInvalidMetrics(t *testing.T) {
	f := candidacytest.Cluster("www1 slots=1e15 mu=1e15\nwww2\nwww3")
	f.Members[1].Service.Mu = math.NaN()
	f.Members[2].Service.Slots = math.Inf(1)
	if got := sortedNames(selectFrom(candidacytest.Request(f), "byCapacity")); !slices.Equal(got, []string{"www1", "www2", "www3"}) {
		t.Errorf("got %q, want all three members", got)
	}
	checkErrors(t, map[string]string{"byCapacity 1": `byCapacity: unexpected argument "1" (usage: byCapacity)`})
}

func Example_byCapacity() {
	explain("www1 slots=4 mu=10\nwww2 slots=2\nphysical app1 capacity=8", "byCapacity")
	// Unordered output:
	// byCapacity
	//   www1 (40/s: 4 slots, 10/s each)
	//   www2 (20/s: 2 slots, 10/s each)
	//   app1 (80/s: 8 slots, 10/s each)
}
