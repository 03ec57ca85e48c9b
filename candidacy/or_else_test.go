package candidacy_test

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/admit"
	"backhand/gossip/node"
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

func TestOrElseSparesQuickFiles(t *testing.T) {
	for _, row := range []struct {
		name, path string
		took       time.Duration
		limit      float64
	}{
		{"the web server sends them", "/a.css", time.Millisecond, 12},
		{"they wait for a worker", "/a.css", 50 * time.Millisecond, 3},
		{"pages", "/", time.Millisecond, 3},
	} {
		f := candidacytest.Cluster("www1 slots=4 mu=10\nwww2 slots=4 mu=10")
		req := candidacytest.Request(f)
		req.Path = row.path
		sample := node.Sample{Class: node.ClassOf(req.Method, req.Host, req.Path), Result: node.Completed, Took: row.took}
		f.Members[0].Live.Record(req.Now, sample)
		selectFrom(req, "byHostname .", "orElse")
		if req.Limit != row.limit {
			t.Errorf("%s: got limit %v, want %v", row.name, req.Limit, row.limit)
		}
	}
}

func TestOrElseSendsNothingToADemotedMember(t *testing.T) {
	f := candidacytest.Cluster("www1 slots=4 mu=10 average=9\nwww2 slots=4 mu=10 average=9")
	f.Members[1].Demoted = candidacytest.Now()
	req := candidacytest.Request(f)
	selectFrom(req, "orElse")
	if req.Limit != 0 {
		t.Errorf("got limit %v, want 0: the only healthy member must not refuse", req.Limit)
	}
}

// The requests of a burst use separate connections, so they can reach a member in any order.
func TestOrElseRefusesOnlyForUnknownLoad(t *testing.T) {
	const burst = 48
	for _, row := range []struct {
		name, step  string
		otherRate   int // of a second front; this one has 100
		foreign     int // requests of that front at each member
		connections int
		older       bool // the members announce no LoadDetail
		refused     int
	}{
		{name: "one front", step: "byTraffic"},
		{name: "older members", step: "byTraffic", older: true},
		{name: "a monitored standby", step: "byTraffic", otherRate: 2},
		{name: "no free connection", step: "byTraffic", connections: 20, refused: burst - 2*20},
		{name: "load from an equal front", step: "byTraffic", otherRate: 100, foreign: 60, refused: burst},
		{name: "load from a small front", step: "byTraffic", otherRate: 10, foreign: 60, refused: burst},
		{name: "a chain that ignores load", step: "byHash path", refused: burst - 4},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := candidacytest.Cluster(fmt.Sprintf(`
				self front1 farm=other dispatched=100
				front2 farm=other dispatched=%d
				www1 slots=4 mu=10
				www2 slots=4 mu=10`, row.otherRate))
			now, meters := candidacytest.Now(), map[*node.Member]*admit.Meter{}
			for _, m := range f.Members {
				m.Service.Detailed, meters[m] = !row.older, admit.NewMeter(4, now)
				meters[m].Configure(admit.MeterOptions{Slots: 4, Connections: row.connections}, now)
				for range row.foreign {
					meters[m].Admit(new(admit.Metered), now, admit.Job{Limit: math.Inf(1)})
				}
			}
			chosen, jobs := make([]*node.Member, burst), make([]admit.Job, burst)
			for i := range burst {
				req := candidacytest.Request(f)
				chosen[i] = selectFrom(req, row.step, "orElse")[0]
				chosen[i].Live.Start()
				jobs[i].Limit = cmp.Or(req.Limit, math.Inf(1))
			}
			refused := 0
			for i, m := range slices.Backward(chosen) {
				if !meters[m].Admit(new(admit.Metered), now, jobs[i]) {
					refused++
				}
			}
			if refused != row.refused {
				t.Errorf("got %d refusals, want %d", refused, row.refused)
			}
		})
	}
}
