package status

import (
	"encoding/json"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/gossip/text/tabular"
)

func TestMemberState(t *testing.T) {
	tests := []struct {
		name   string
		change func(n *node.Node, s *node.Service)
		state  State
		why    string
	}{
		{"live and ready", func(*node.Node, *node.Service) {}, Up, ""},
		{"six missed beats are tolerated", func(n *node.Node, _ *node.Service) { n.Heard = now.Add(-6600 * time.Millisecond) }, Up, ""},
		{
			"more than six missed beats", func(n *node.Node, _ *node.Service) { n.Heard = now.Add(-6700 * time.Millisecond) },
			Stale, "silent for 6.7 s",
		},
		{
			"uses the node's own interval",
			func(n *node.Node, _ *node.Service) { n.Heard, n.Interval = now.Add(-50*time.Second), 10*time.Second }, Up, "",
		},
		{
			"includes the age of the sample",
			func(n *node.Node, _ *node.Service) { n.SampleAge = 7 * time.Second }, Stale, "silent for 7.5 s",
		},
		{
			"kept node is up with an explanation",
			func(n *node.Node, _ *node.Service) { n.Kept, n.Heard = true, now.Add(-time.Minute) }, Up,
			"silent for 60 s, but kept because this node may not be receiving beats",
		},
		{"draining", func(n *node.Node, _ *node.Service) { n.State = node.Draining }, Draining, "accepts no new requests"},
		{"leaving", func(n *node.Node, _ *node.Service) { n.State = node.Leaving }, Leaving, "shutting down"},
		{
			"node that shut down gracefully is not stale",
			func(n *node.Node, _ *node.Service) { n.State, n.Heard = node.Leaving, now.Add(-time.Minute) },
			Left, "shut down gracefully",
		},
		{
			"an origin that is down, with the reason",
			func(_ *node.Node, s *node.Service) { s.Ready, s.Why = false, "connection \x1b[31mrefused" },
			Down, "origin down: connection \uFFFD[31mrefused",
		},
		{"an origin that is down without a reason", func(_ *node.Node, s *node.Service) { s.Ready = false }, Down, "origin down"},
		{
			"worst state wins and all reasons are listed",
			func(n *node.Node, s *node.Service) {
				n.Heard, n.State, s.Ready = now.Add(-time.Minute), node.Draining, false
			},
			Stale, "silent for 60 s; accepts no new requests; origin down",
		},
		{
			"a state of a later version", func(n *node.Node, _ *node.Service) { n.State = 17 },
			Unknown, "reports a state unknown to this version",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			n := healthyNode(2, "www1", "web")
			tt.change(n, &n.Services[0])
			r := NewView(snapshot(node.NewLiveSet(), []*node.Node{n}), Info{}, now).Rows[0]
			if r.State != tt.state || r.Why != tt.why {
				t.Errorf("state %q, why %q; want %q, %q", r.State, r.Why, tt.state, tt.why)
			}
		})
	}
}

func TestLocalNodeIsNeverStale(t *testing.T) {
	n := healthyNode(1, "balancer", "web")
	n.Heard = now.Add(-time.Hour)
	r := NewView(snapshot(node.NewLiveSet(), []*node.Node{n}), Info{}, now).Rows[0]
	if r.State != Up || r.Host.Age != 0 || !r.Self {
		t.Errorf("state %q, age %v, self %v; want up, 0, true", r.State, r.Host.Age, r.Self)
	}
}

func TestRowsFollowSnapshotOrder(t *testing.T) {
	v := NewView(sampleCluster(), sampleInfo(), now)
	var got []string
	for i, r := range v.Rows {
		if r.Entry != i {
			t.Errorf("row %d has entry %d", i, r.Entry)
		}
		got = append(got, r.Name+"/"+r.Farm)
	}
	want := []string{
		"balancer/", "www1/reports", "www1/web", "www2/web", "www3/web", "www4/web", "www5/web", "www6/web", "www7/web",
		"app01/reports", "app02/reports",
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}

func TestRequestSharesArePerFarm(t *testing.T) {
	v := NewView(sampleCluster(), sampleInfo(), now)
	sum := map[string]float64{}
	for _, r := range v.Rows {
		sum[r.Farm] += r.Share
		if r.Name == "www2" && (r.Chosen != 300 || r.Outstanding != 1 || math.Abs(r.Share-300.0/998) > 1e-9) {
			t.Errorf("www2: got chosen %d, outstanding %d, share %v; want 300, 1, 300/998", r.Chosen, r.Outstanding, r.Share)
		}
	}
	for farm, want := range map[string]float64{"web": 1, "reports": 1, "": 0} {
		if math.Abs(sum[farm]-want) > 1e-9 {
			t.Errorf("the shares of farm %q add up to %v, want %v", farm, sum[farm], want)
		}
	}
}

func TestNodeCountsOnceInItsWorstState(t *testing.T) {
	n := healthyNode(2, "www1", "a", "b", "c")
	n.Services[1].Ready = false
	v := NewView(snapshot(node.NewLiveSet(), []*node.Node{n, healthyNode(3, "www2", "a")}, physical("a", "x", "http://h/")), Info{}, now)
	if d := cmp.Diff([]Count{{"up", 2}, {"down", 1}}, v.States); d != "" || v.Nodes != 2 || v.Physicals != 1 {
		t.Errorf("%d nodes, %d physicals, states:\n%s", v.Nodes, v.Physicals, d)
	}
}

func TestRouteRequestsPerBeat(t *testing.T) {
	rate := func(n *node.Node, perSecond float64) *node.Node { n.Services[0].Arrivals = perSecond; return n }
	silent := rate(healthyNode(4, "www3", "web"), 1e6)
	silent.Heard = now.Add(-time.Minute)
	slow := rate(healthyNode(3, "www2", "web"), 2)
	slow.Interval = 2 * time.Second
	s := snapshot(node.NewLiveSet(), []*node.Node{rate(healthyNode(2, "www1", "web"), 10), slow, silent}, physical("reports", "app01", "http://h/"))
	s = snapshot(node.NewLiveSet(), append(s.Nodes, rate(healthyNode(5, "few1", "few"), 5), rate(healthyNode(6, "much1", "much"), 20.5), rate(healthyNode(7, "one1", "one"), 99)),
		physical("reports", "app01", "http://h/"), physical("few", "few2", "http://h/"), physical("much", "much2", "http://h/"))
	tests := []struct {
		name  string
		route Route
		k     string
		herd  string
		warns bool
	}{
		{"mean over live nodes, by their own intervals", Route{Farm: "web"}, "7.00", "", false},
		{"warns about a sorting chain", Route{Name: "/", Farm: "web", Sorts: true}, "7.00", "herd", true},
		{"no warning up to five", Route{Name: "/", Farm: "few", Sorts: true}, "5.00", "", false},
		{"stronger warning when random would do better", Route{Name: "/", Farm: "much", Sorts: true}, "20.5", "herd much", true},
		{"no warning for a chain that does not sort", Route{Name: "/", Farm: "much"}, "20.5", "", false},
		{"no warning with a single member", Route{Name: "/", Farm: "one", Sorts: true}, "99.0", "", false},
		{"no value for a farm without nodes", Route{Farm: "reports", Sorts: true}, tabular.Missing, "", false},
		{"no value for an unknown farm", Route{Farm: "nobody", Sorts: true}, tabular.Missing, "", false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			v := NewView(s, Info{Routes: []Route{tt.route}}, now)
			if got := v.Routes[0].requestsPerBeatText(); got != tt.k {
				t.Errorf("K is %s, want %s", got, tt.k)
			}
			if got := v.Routes[0].herdingClass(); got != tt.herd {
				t.Errorf("herdingClass() = %q, want %q", got, tt.herd)
			}
			warns := len(v.Warnings) == 1 && strings.Contains(v.Warnings[0], `route "/"`) && strings.Contains(v.Warnings[0], `use "auto"`)
			if warns != tt.warns || (!warns && len(v.Warnings) > 0) {
				t.Errorf("warnings: %q", v.Warnings)
			}
		})
	}
}

func TestRowsAreLimited(t *testing.T) {
	var all []node.Physical
	for i := range MaxRows + 3 {
		all = append(all, physical("f", fmt.Sprintf("app%d", i), "http://h/"))
	}
	v := NewView(snapshot(node.NewLiveSet(), nil, all...), Info{}, now)
	if len(v.Rows) != MaxRows || v.Omitted != 3 || v.Physicals != MaxRows+3 {
		t.Errorf("%d rows, %d omitted, %d physicals", len(v.Rows), v.Omitted, v.Physicals)
	}
}

func TestViewJSONRoundTrip(t *testing.T) {
	n := healthyNode(2, injectionName(), "web")
	n.Stats.Load1, n.Stats.Speed, n.Services[0].Mu = math.NaN(), math.Inf(1), math.Inf(-1)
	for name, s := range map[string]*node.Snapshot{
		"the seed cluster": sampleCluster(), "nobody": snapshot(node.NewLiveSet(), nil), "farms": node.NewSnapshot(farmsParts()),
		"a hostile node": snapshot(node.NewLiveSet(), []*node.Node{n}),
	} {
		want := NewView(s, sampleInfo(), now)
		text, err := json.Marshal(want)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		var got View
		if err := json.Unmarshal(text, &got); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("%s:\n%s", name, d)
		}
	}
}

func TestNewViewHasNoSideEffects(t *testing.T) {
	s := sampleCluster()
	before := fmt.Sprintf("%+v", s.Nodes[2].Services)
	a, b := NewView(s, sampleInfo(), now), NewView(s, sampleInfo(), now)
	if d := cmp.Diff(a, b); d != "" {
		t.Errorf("a second view differs:\n%s", d)
	}
	if after := fmt.Sprintf("%+v", s.Nodes[2].Services); after != before {
		t.Errorf("NewView modified the snapshot: was %s, now %s", before, after)
	}
}

// drawCluster returns the snapshot of an arbitrary cluster with arbitrary names.
func drawCluster(t *rapid.T) *node.Snapshot {
	farm := rapid.SampledFrom([]string{"a", "b", "c"})
	var nodes []*node.Node
	for i := range rapid.IntRange(0, 12).Draw(t, "nodes") {
		farms := rapid.SliceOfNDistinct(farm, 0, 3, rapid.ID[string]).Draw(t, "farms")
		n := healthyNode(byte(i+1), rapid.SampledFrom([]string{"www", "www1", "", injectionName()}).Draw(t, "name"), farms...)
		n.State = node.State(rapid.IntRange(0, 4).Draw(t, "state"))
		n.Heard = now.Add(-time.Duration(rapid.IntRange(-5, 100).Draw(t, "age")) * 100 * time.Millisecond)
		if rapid.Bool().Draw(t, "same address") {
			n.Addr = netip.MustParseAddrPort("10.58.4.1:80")
		}
		for j := range n.Services {
			n.Services[j].Ready = rapid.Bool().Draw(t, "ready")
		}
		nodes = append(nodes, n)
	}
	var physicals []node.Physical
	for i := range rapid.IntRange(0, 4).Draw(t, "physicals") {
		p := physical(farm.Draw(t, "farm"), fmt.Sprintf("app%d", i), "http://10.58.4.21/")
		p.Standing = drawAdminState(t)
		p.Standing.Out = rapid.IntRange(0, 4).Draw(t, "out") == 0
		physicals = append(physicals, p)
	}
	s := node.NewSnapshot(node.Parts{
		Taken: now.Add(-100 * time.Millisecond), Self: id(1), Nodes: nodes, Physicals: physicals, HighWater: 8, Live: node.NewLiveSet(),
		Farms: []node.FarmInfo{{Name: "a", Standing: drawAdminState(t)}},
	})
	for _, f := range s.Farms {
		for _, m := range f.Members {
			for range rapid.IntRange(0, 5).Draw(t, "chosen") {
				m.Live.Start()
			}
			if rapid.Bool().Draw(t, "unreachable") {
				m.Live.ConnectFailed(now)
			}
		}
	}
	return s
}

// drawAdminState returns a random state (off, draining or down) for a static server or a farm. Most
// often, none of these flags is set.
func drawAdminState(t *rapid.T) node.Standing {
	said := rapid.IntRange(0, 9).Draw(t, "said")
	return node.Standing{Off: said == 1 || said == 2, Drain: said == 4, Down: said == 2 || said == 3, Why: rapid.SampledFrom([]string{"", "disks", injectionName()}).Draw(t, "why")}
}

// candidateKey returns a string that identifies a member within a farm. It needs both arguments,
// because nodes are identified by ID and static servers by name.
func candidateKey(id, name string) string { return id + "/" + name }

// candidateKeys returns an identifying string, made of ID and name, for each member that the proxy
// could choose from the farm.
func candidateKeys(f *node.Farm) []string {
	out := []string{}
	for _, m := range candidacy.AppendCandidates(nil, &candidacy.Request{Now: now, Farm: f}, nil) {
		if m.Node == nil {
			out = append(out, candidateKey("", m.Name))
		} else {
			out = append(out, candidateKey(m.Node.ID.String(), ""))
		}
	}
	slices.Sort(out)
	return out
}

func TestViewCandidatesMatchSnapshot(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := drawCluster(t)
		v := NewView(s, Info{}, now)
		members := 0
		for _, f := range s.Farms {
			members += len(f.Members)
			shown := []string{}
			for _, r := range v.Rows {
				switch {
				case r.Farm != f.Name || !r.Candidate:
				case r.Physical:
					shown = append(shown, candidateKey("", r.Name))
				default:
					shown = append(shown, candidateKey(r.ID, ""))
				}
			}
			slices.Sort(shown)
			if d := cmp.Diff(candidateKeys(f), shown); d != "" {
				t.Fatalf("farm %s (-candidates +shown as candidates):\n%s", f.Name, d)
			}
		}
		rows, idle := len(v.Rows), 0
		for _, n := range s.Nodes {
			if len(n.Services) == 0 {
				idle++
			}
		}
		if rows != members+idle {
			t.Fatalf("got %d rows for %d members and %d nodes without farms", rows, members, idle)
		}
	})
}

func TestUnreachableCandidatesAreShownAsLast(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := drawCluster(t)
		v := NewView(s, Info{}, now)
		for _, f := range s.Farms {
			late := 0
			for _, m := range candidacy.AppendCandidates(nil, &candidacy.Request{Now: now, Farm: f}, nil) {
				if m.Live.Unreachable(now) {
					late++
				}
			}
			shown := 0
			for _, r := range v.Rows {
				if r.Farm == f.Name && r.candidateCell() == "last" {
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
	s := newSimCluster(1)
	service := &s.node("www1").Services[0]
	service.Detailed, service.InFlight, service.Working, service.Queued = true, 5, 2, 3
	for _, want := range []int{5, 0} {
		if r := s.advance(30).view().Rows[1]; r.inFlight() != int64(want) || r.Active+r.Queued != want {
			t.Errorf("%s member: %d in flight (%s), want %d", r.State, r.inFlight(), r.loadCell(), want)
		}
		s.silent["www1"] = true
	}
}
