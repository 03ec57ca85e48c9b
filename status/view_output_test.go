package status_test

import (
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
)

func TestRouteRequestsPerBeat(t *testing.T) {
	rate := func(n *node.Node, perSecond float64) *node.Node { n.Services[0].Arrivals = perSecond; return n }
	silent := rate(status.HealthyNode(4, "www3", "web"), 1e6)
	silent.Heard = status.Now.Add(-time.Minute)
	slow := rate(status.HealthyNode(3, "www2", "web"), 2)
	slow.Interval = 2 * time.Second
	s := status.Snapshot(node.NewLiveSet(), []*node.Node{rate(status.HealthyNode(2, "www1", "web"), 10), slow, silent}, status.Physical("reports", "app01", "http://h/"))
	s = status.Snapshot(node.NewLiveSet(), append(s.Nodes, rate(status.HealthyNode(5, "few1", "few"), 5), rate(status.HealthyNode(6, "much1", "much"), 20.5), rate(status.HealthyNode(7, "one1", "one"), 99)),
		status.Physical("reports", "app01", "http://h/"), status.Physical("few", "few2", "http://h/"), status.Physical("much", "much2", "http://h/"))
	tests := []struct {
		name  string
		route status.Route
		k     string
		herd  string
		warns bool
	}{
		{"mean over live nodes, by their own intervals", status.Route{Farm: "web"}, "7.00", "", false},
		{"warns about a sorting chain", status.Route{Name: "/", Farm: "web", Sorts: true}, "7.00", "herd", true},
		{"no warning up to five", status.Route{Name: "/", Farm: "few", Sorts: true}, "5.00", "", false},
		{"stronger warning when random would do better", status.Route{Name: "/", Farm: "much", Sorts: true}, "20.5", "herd much", true},
		{"no warning for a chain that does not sort", status.Route{Name: "/", Farm: "much"}, "20.5", "", false},
		{"no warning with a single member", status.Route{Name: "/", Farm: "one", Sorts: true}, "99.0", "", false},
		{"no value for a farm without nodes", status.Route{Farm: "reports", Sorts: true}, tabular.Missing, "", false},
		{"no value for an unknown farm", status.Route{Farm: "nobody", Sorts: true}, tabular.Missing, "", false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			v := status.NewView(s, status.Info{Routes: []status.Route{tt.route}}, status.Now)
			if got := cell.RequestsPerBeatText(v.Routes[0]); got != tt.k {
				t.Errorf("K is %s, want %s", got, tt.k)
			}
			if got := cell.HerdingClass(v.Routes[0]); got != tt.herd {
				t.Errorf("herdingClass() = %q, want %q", got, tt.herd)
			}
			warns := len(v.Warnings) == 1 && strings.Contains(v.Warnings[0], `route "/"`) && strings.Contains(v.Warnings[0], `use "auto"`)
			if warns != tt.warns || (!warns && len(v.Warnings) > 0) {
				t.Errorf("warnings: %q", v.Warnings)
			}
		})
	}
}

func TestUnreachableCandidatesAreShownAsLast(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := status.DrawCluster(t)
		v := status.NewView(s, status.Info{}, status.Now)
		for _, f := range s.Farms {
			late := 0
			for _, m := range candidacy.AppendCandidates(nil, &candidacy.Request{Now: status.Now, Farm: f}, nil) {
				if m.Live.Unreachable(status.Now) {
					late++
				}
			}
			shown := 0
			for _, r := range v.Rows {
				if r.Farm == f.Name && cell.CandidateCell(r) == "last" {
					shown++
				}
			}
			if late != shown {
				t.Fatalf("farm %s: %d members are unreachable, but %d are shown as last", f.Name, late, shown)
			}
		}
	})
}

func TestSilentMemberShowsNoOldRequests(t *testing.T) {
	s := status.NewSimCluster(1)
	service := &s.Node("www1").Services[0]
	service.Detailed, service.InFlight, service.Working, service.Queued = true, 5, 2, 3
	for _, want := range []int{5, 0} {
		if r := s.Advance(30).View().Rows[1]; cell.RowInFlight(&r) != int64(want) || r.Active+r.Queued != want {
			t.Errorf("%s member: %d in flight (%s), want %d", r.State, cell.RowInFlight(&r), cell.InFlightCell(r), want)
		}
		s.Silent["www1"] = true
	}
}
