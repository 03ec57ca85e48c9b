package candidacy_test

import (
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

func TestByWater(t *testing.T) {
	for _, row := range []struct {
		name, cluster, step string
		want                map[string]float64
	}{
		{
			// With 10 requests in flight and 10 more expected, each member should end up with 10.
			// So www1 gets 2 of the new requests and www2 gets 8.
			"less loaded member gets more", "www1 mu=10 inflight=8 arrivals=5\nwww2 mu=10 inflight=2 arrivals=5", "byWater",
			map[string]float64{"www1": 0.2, "www2": 0.8},
		},
		{
			// With 10 requests in flight and 30 more expected, each member should end up with 20.
			// So www1 gets 12 of the new requests and www2 gets 18.
			"longer horizon evens out more slowly", "www1 mu=10 inflight=8 arrivals=5\nwww2 mu=10 inflight=2 arrivals=5", "byWater 3",
			map[string]float64{"www1": 0.4, "www2": 0.6},
		},
		{
			"horizon scales with the beat interval", "www1 mu=10 inflight=8 arrivals=5 interval=3s\nwww2 mu=10 inflight=2 arrivals=5 interval=3s", "byWater 1",
			map[string]float64{"www1": 0.4, "www2": 0.6},
		},
		{
			// The 6 requests in flight and the 6 expected ones are split by capacity, 9 to 3. So
			// each member gets 3 of the new requests.
			"more capacity allows more load", "www1 slots=3 mu=10 inflight=6 arrivals=3\nwww2 slots=1 mu=10 inflight=0 arrivals=3", "byWater",
			map[string]float64{"www1": 0.5, "www2": 0.5},
		},
		{
			"member above the level gets nothing", "www1 mu=10 inflight=20\nwww2 mu=10\nwww3 mu=10", "byWater 0",
			map[string]float64{"www2": 0.5, "www3": 0.5},
		},
		{
			"acts like byCapacity without metrics", "www1 slots=3\nwww2 slots=1", "byWater",
			map[string]float64{"www1": 0.75, "www2": 0.25},
		},
		{
			"acts like byCapacity if no member is below the level", "www1 slots=3 inflight=3\nwww2 slots=1 inflight=1", "byWater 0",
			map[string]float64{"www1": 0.75, "www2": 0.25},
		},
		{
			// www1 expects 10 new requests, so byWater aims for 10 requests per member. app1
			// already has 5 requests and can take 5 more, while www1 can take 10.
			"outstanding requests count for a physical", "www1 mu=10 inflight=0 arrivals=10\nphysical app1 outstanding=5", "byWater",
			map[string]float64{"www1": 10. / 15, "app1": 5. / 15},
		},
	} {
		t.Run(row.name, func(t *testing.T) { checkShares(t, candidacytest.Cluster(row.cluster), row.want, row.step) })
	}
}

func TestByWaterCountsErrorsAsInFlight(t *testing.T) {
	// Two equal members expect 10 new requests in total, so byWater aims for 5 per member. byError
	// counts the 3 errors of www1 as requests in flight, so www1 can take only 2 more.
	const two = "www1 mu=10 arrivals=5 errors=3\nwww2 mu=10 arrivals=5"
	checkShares(t, candidacytest.Cluster(two), map[string]float64{"www1": 2. / 7, "www2": 5. / 7}, "byError 5s", "byWater")
	checkShares(t, candidacytest.Cluster(two), map[string]float64{"www1": 0.5, "www2": 0.5}, "byWater")
}

func TestByWaterPreparedMatchesUnprepared(t *testing.T) {
	const text = "old age=9s inflight=50\nwww1 mu=10 inflight=8 arrivals=5\nwww2 mu=10 inflight=2 arrivals=5\nwww3 mu=10"
	plain, ahead := candidacytest.Cluster(text), candidacytest.Cluster(text)
	c := candidacytest.Chain(candidacy.Builtin(), "byAge 6", "byWater")
	c.Prepare(ahead, candidacytest.Now())
	for seed := range uint64(200) {
		var got [2]string
		for i, f := range []*node.Farm{plain, ahead} {
			req := candidacytest.Request(f)
			req.Rand = candidacytest.Rand(seed)
			got[i] = c.Select(req, c.AppendCandidates(nil, req, nil))[0].Name
		}
		if got[0] != got[1] {
			t.Fatalf("got %s without Prepare and %s with it, want the same member", got[0], got[1])
		}
	}
}

func TestByWaterRejectsInvalidHorizons(t *testing.T) {
	checkErrors(t, map[string]string{
		"byWater x":    `byWater: H is "x", want a number from 0 to 1e9 (usage: byWater [H])`,
		"byWater -1":   `byWater: H is "-1", want a number from 0 to 1e9 (usage: byWater [H])`,
		"byWater 1001": `byWater: H is 1001, want at most 1000 beats (usage: byWater [H])`,
		"byWater 1 2":  `byWater: unexpected argument "2" (usage: byWater [H])`,
	})
}

func Example_byWater() {
	explain("www1 slots=4 mu=10 inflight=8 arrivals=30\nwww2 slots=2 mu=10 inflight=1 arrivals=15", "byWater")
	// Unordered output:
	// byWater
	//   www1 (spare 28: 4 slots, 10/s each, level 0.9s, 8 in flight)
	//   www2 (spare 17: 2 slots, 10/s each, level 0.9s, 1 in flight)
}
