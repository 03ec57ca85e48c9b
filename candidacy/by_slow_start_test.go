package candidacy_test

import (
	"fmt"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

func TestBySlowStart(t *testing.T) {
	for _, row := range []struct {
		name, cluster, step string
		want                map[string]float64 // fraction of requests for which each member is kept
	}{
		{"new member is kept in proportion to its age", "www1\nwww2 since=3s", "bySlowStart 30s", map[string]float64{"www1": 1, "www2": 0.1}},
		{"older member is kept more often", "www1\nwww2 since=24s", "bySlowStart 30s", map[string]float64{"www1": 1, "www2": 0.8}},
		{"always kept after the duration", "www1\nwww2 since=30s", "bySlowStart 30s", map[string]float64{"www1": 1, "www2": 1}},
		{"never kept at age zero", "www1\nwww2 since=0s", "bySlowStart 30s", map[string]float64{"www1": 1}},
		{"default duration is 30 seconds", "www1\nwww2 since=15s", "bySlowStart", map[string]float64{"www1": 1, "www2": 0.5}},
		{"a bare number is in seconds", "www1\nwww2 since=15s", "bySlowStart 60", map[string]float64{"www1": 1, "www2": 0.25}},
		{"new physical", "www1\nphysical app1 since=15s", "bySlowStart", map[string]float64{"www1": 1, "app1": 0.5}},
		{"the only member is always kept", "www1 since=0s", "bySlowStart", map[string]float64{"www1": 1}},
		{"if all are new, all stay", "www1 since=0s\nwww2 since=0s", "bySlowStart", map[string]float64{"www1": 1, "www2": 1}},
		{ // The step picks www1, www2, both or neither equally often. Picking neither keeps both.
			"if all would be dropped, all stay", "www1 since=15s\nwww2 since=15s", "bySlowStart",
			map[string]float64{"www1": 0.75, "www2": 0.75},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			req := candidacytest.Request(candidacytest.Cluster(row.cluster))
			c := candidacytest.Chain(candidacy.Builtin(), row.step)
			left := map[string]float64{}
			for range manyRequests {
				for _, m := range c.Select(req, c.AppendCandidates(nil, req, nil)) {
					left[m.Name] += 1. / manyRequests
				}
			}
			for _, m := range req.Farm.Members {
				if diff := left[m.Name] - row.want[m.Name]; diff > 0.04 || diff < -0.04 { // allow five standard deviations
					t.Errorf("%s is kept for %.3f of the requests, want %.3f", m.Name, left[m.Name], row.want[m.Name])
				}
			}
		})
	}
}

func TestBySlowStartKeepsTheMemberOfASession(t *testing.T) {
	f := candidacytest.Cluster("www1 addr=10.0.0.1:80\nwww2 addr=10.0.0.2:80 since=0s")
	c := candidacytest.Chain(candidacy.Builtin(), "bySlowStart", "bySession", "auto")
	for cookie, want := range map[string]string{"PHPSESSID=0a000002": "www2", "other=0a000002": "www1"} {
		req := candidacytest.Request(f)
		req.Fields = candidacytest.Fields{Cookie: []string{cookie}}
		if got := candidacytest.Names(c.Select(req, c.AppendCandidates(nil, req, nil))); got != want {
			t.Errorf("with %s, the chain leaves %q, want %q", cookie, got, want)
		}
	}
}

func TestBySlowStartRejectsInvalidDurations(t *testing.T) {
	wants := map[string]string{"bySlowStart 1 2": `bySlowStart: unexpected argument "2" (usage: bySlowStart [SECONDS])`}
	for _, w := range []string{"0", "-1", "x", "2h", "6b", "NaN", "inf"} {
		wants["bySlowStart "+w] = fmt.Sprintf("bySlowStart: SECONDS is %q, want seconds (5) or a duration (500ms), above 0 and at most 1h0m0s"+
			" (usage: bySlowStart [SECONDS])", w)
	}
	checkErrors(t, wants)
}

func Example_bySlowStart() {
	explain("www1\nwww2 since=0s", "bySlowStart 30s")
	// Output:
	// bySlowStart 30s
	//   www1
	//   dropped www2 (in slow start: eligible for 0s, kept for 0% of requests)
}
