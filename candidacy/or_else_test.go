package candidacy_test

import (
	"fmt"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

func TestOrElse(t *testing.T) {
	busy := func(n int) string { return fmt.Sprintf("www1 slots=4 mu=10 average=%d\n", n) }
	for _, row := range []struct {
		name, cluster string
		reports       []loadReport
		step          string
		limit         float64
		hops          int
	}{
		{"the limit is a tenth above the average", busy(9) + "www2 slots=4 mu=10 average=9\nwww3 slots=4 mu=10 average=9", nil, "orElse", 9.9, 2},
		{"a slow member has a lower limit", "www1 slots=4 mu=1.25 average=2\nwww2 slots=4 mu=10 average=16\nwww3 slots=4 mu=10 average=16", nil, "orElse", 8.8, 2},
		{"no refusal while a slot is free", busy(0) + "www2 slots=4 mu=10\nwww3 slots=4 mu=10", nil, "orElse", 3, 2},
		{"a larger kappa raises the limit", busy(8), nil, "orElse 3 8", 17.6, 3},
		{"a physical never refuses", "physical a", nil, "orElse", 0, 0},
		{"this host never refuses", "self " + busy(8), nil, "orElse", 0, 0},
		{"no refusal in a farm without metrics", "www1 slots=4", nil, "orElse", 0, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := candidacytest.Cluster(row.cluster)
			recordLoad(f, row.reports...)
			for _, ahead := range []bool{false, true} {
				c := candidacytest.Chain(candidacy.Builtin(), "byHostname .", row.step)
				req := candidacytest.Request(f)
				if ahead {
					c.Prepare(f, req.Now)
				}
				c.Select(req, c.AppendCandidates(nil, req, nil))
				if req.Hops != row.hops || req.Limit < row.limit-1e-5 || req.Limit > row.limit+1e-5 {
					t.Errorf("prepared %v: got limit %v, hops %d; want %v, %d", ahead, req.Limit, req.Hops, row.limit, row.hops)
				}
			}
		})
	}
}

func TestOrElseSendsNothingToADemotedMember(t *testing.T) {
	f := candidacytest.Cluster("www1 slots=4 mu=10 average=9\nwww2 slots=4 mu=10 average=9")
	f.Members[1].Demoted = candidacytest.Now()
	req := candidacytest.Request(f)
	if selectFrom(req, "orElse"); req.Limit != 0 {
		t.Errorf("got limit %v, want 0: the only healthy member must not refuse", req.Limit)
	}
}
