package candidacy_test

import (
	"fmt"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

func TestOrElse(t *testing.T) {
	busy := func(n int) string { return fmt.Sprintf("www1 slots=4 mu=10 inflight=%d\n", n) }
	for _, row := range []struct {
		name, cluster string
		said          []said
		step          string
		limit         float64
		hops          int
	}{
		{"the limit is what half of the members have", busy(9) + "www2 slots=4 mu=10 inflight=9\nwww3 slots=4 mu=10 inflight=20", nil, "orElse", 9, 2},
		{"a slow member may have fewer", "www1 slots=4 mu=1.25 inflight=9\nwww2 slots=4 mu=10 inflight=8\nwww3 slots=4 mu=10 inflight=8", nil, "orElse", 4, 2},
		{"nobody refuses while a slot is free", busy(0) + "www2 slots=4 mu=10\nwww3 slots=4 mu=10", nil, "orElse", 3, 2},
		{"a greater kappa allows more", busy(8), nil, "orElse 3 8", 16, 3},
		{"slots and rate are those that the member said last", busy(8), []said{{"www1", 1, 8, 80, 0, 0, 0, 0}}, "orElse", 32, 2},
		{"an announcer that is no agent never refuses", "physical a", nil, "orElse", 0, 0},
		{"nor does this host itself", "self " + busy(8), nil, "orElse", 0, 0},
		{"nor one in a farm of which nothing is known", "www1 slots=4", nil, "orElse", 0, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := candidacytest.Cluster(row.cluster)
			tell(f, row.said...)
			for _, ahead := range []bool{false, true} {
				c := candidacytest.Chain(candidacy.Builtin(), "byHostname .", row.step)
				req := candidacytest.Request(f)
				if ahead {
					c.Prepare(f, req.Now)
				}
				c.Select(req, c.AppendCandidates(nil, req, nil))
				if req.Hops != row.hops || req.Limit < row.limit-1e-5 || req.Limit > row.limit+1e-5 {
					t.Errorf("ahead %v: limit %v, hops %d, want %v, %d", ahead, req.Limit, req.Hops, row.limit, row.hops)
				}
			}
		})
	}
}
