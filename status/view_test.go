package status

import (
	"encoding/json"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/candidacy"
	"backhand/gossip/node"
)

func TestMemberState(t *testing.T) {
	tests := []struct {
		name   string
		change func(n *node.Node, s *node.Service)
		state  State
		why    string
	}{
		{"live and ready", func(*node.Node, *node.Service) {}, Up, ""},
		{"six missed beats are tolerated", func(n *node.Node, _ *node.Service) { n.Heard = Now.Add(-6600 * time.Millisecond) }, Up, ""},
		{
			"more than six missed beats", func(n *node.Node, _ *node.Service) { n.Heard = Now.Add(-6700 * time.Millisecond) },
			Stale, "silent for 6.7 s",
		},
		{
			"uses the node's own interval",
			func(n *node.Node, _ *node.Service) { n.Heard, n.Interval = Now.Add(-50*time.Second), 10*time.Second }, Up, "",
		},
		{
			"includes the age of the sample",
			func(n *node.Node, _ *node.Service) { n.SampleAge = 7 * time.Second }, Stale, "silent for 7.5 s",
		},
		{
			"kept node is up with an explanation",
			func(n *node.Node, _ *node.Service) { n.Kept, n.Heard = true, Now.Add(-time.Minute) }, Up,
			"silent for 60 s, but kept because this node may not be receiving beats",
		},
		{"draining", func(n *node.Node, _ *node.Service) { n.State = node.Draining }, Draining, "accepts no new requests"},
		{"leaving", func(n *node.Node, _ *node.Service) { n.State = node.Leaving }, Leaving, "shutting down"},
		{
			"node that shut down gracefully is not stale",
			func(n *node.Node, _ *node.Service) { n.State, n.Heard = node.Leaving, Now.Add(-time.Minute) },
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
				n.Heard, n.State, s.Ready = Now.Add(-time.Minute), node.Draining, false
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
			n := HealthyNode(2, "www1", "web")
			tt.change(n, &n.Services[0])
			r := NewView(Snapshot(node.NewLiveSet(), []*node.Node{n}), Info{}, Now).Rows[0]
			if r.State != tt.state || r.Why != tt.why {
				t.Errorf("state %q, why %q; want %q, %q", r.State, r.Why, tt.state, tt.why)
			}
		})
	}
}

func TestLocalNodeIsNeverStale(t *testing.T) {
	n := HealthyNode(1, "balancer", "web")
	n.Heard = Now.Add(-time.Hour)
	r := NewView(Snapshot(node.NewLiveSet(), []*node.Node{n}), Info{}, Now).Rows[0]
	if r.State != Up || r.Host.Age != 0 || !r.Self {
		t.Errorf("state %q, age %v, self %v; want up, 0, true", r.State, r.Host.Age, r.Self)
	}
}

func TestRowsFollowSnapshotOrder(t *testing.T) {
	v := NewView(SampleCluster(), SampleInfo(), Now)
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
	v := NewView(SampleCluster(), SampleInfo(), Now)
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
	n := HealthyNode(2, "www1", "a", "b", "c")
	n.Services[1].Ready = false
	v := NewView(Snapshot(node.NewLiveSet(), []*node.Node{n, HealthyNode(3, "www2", "a")}, Physical("a", "x", "http://h/")), Info{}, Now)
	if d := cmp.Diff([]Count{{"up", 2}, {"down", 1}}, v.States); d != "" || v.Nodes != 2 || v.Physicals != 1 {
		t.Errorf("%d nodes, %d physicals, states:\n%s", v.Nodes, v.Physicals, d)
	}
}

func TestRowsAreLimited(t *testing.T) {
	var all []node.Physical
	for i := range MaxRows + 3 {
		all = append(all, Physical("f", fmt.Sprintf("app%d", i), "http://h/"))
	}
	v := NewView(Snapshot(node.NewLiveSet(), nil, all...), Info{}, Now)
	if len(v.Rows) != MaxRows || v.Omitted != 3 || v.Physicals != MaxRows+3 {
		t.Errorf("%d rows, %d omitted, %d physicals", len(v.Rows), v.Omitted, v.Physicals)
	}
}

func TestViewJSONRoundTrip(t *testing.T) {
	n := HealthyNode(2, InjectionName(), "web")
	n.Stats.Load1, n.Stats.Speed, n.Services[0].Mu = math.NaN(), math.Inf(1), math.Inf(-1)
	for name, s := range map[string]*node.Snapshot{
		"the seed cluster": SampleCluster(), "nobody": Snapshot(node.NewLiveSet(), nil), "farms": node.NewSnapshot(FarmsParts()),
		"a hostile node": Snapshot(node.NewLiveSet(), []*node.Node{n}),
	} {
		want := NewView(s, SampleInfo(), Now)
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
	s := SampleCluster()
	before := fmt.Sprintf("%+v", s.Nodes[2].Services)
	a, b := NewView(s, SampleInfo(), Now), NewView(s, SampleInfo(), Now)
	if d := cmp.Diff(a, b); d != "" {
		t.Errorf("a second view differs:\n%s", d)
	}
	if after := fmt.Sprintf("%+v", s.Nodes[2].Services); after != before {
		t.Errorf("NewView modified the snapshot: was %s, now %s", before, after)
	}
}

// DrawCluster returns the snapshot of an arbitrary cluster with arbitrary names.
func DrawCluster(t *rapid.T) *node.Snapshot {
	farm := rapid.SampledFrom([]string{"a", "b", "c"})
	var nodes []*node.Node
	for i := range rapid.IntRange(0, 12).Draw(t, "nodes") {
		farms := rapid.SliceOfNDistinct(farm, 0, 3, rapid.ID[string]).Draw(t, "farms")
		n := HealthyNode(byte(i+1), rapid.SampledFrom([]string{"www", "www1", "", InjectionName()}).Draw(t, "name"), farms...)
		n.State = node.State(rapid.IntRange(0, 4).Draw(t, "state"))
		n.Heard = Now.Add(-time.Duration(rapid.IntRange(-5, 100).Draw(t, "age")) * 100 * time.Millisecond)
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
		p := Physical(farm.Draw(t, "farm"), fmt.Sprintf("app%d", i), "http://10.58.4.21/")
		p.Standing = drawAdminState(t)
		p.Standing.Out = rapid.IntRange(0, 4).Draw(t, "out") == 0
		physicals = append(physicals, p)
	}
	s := node.NewSnapshot(node.Parts{
		Taken: Now.Add(-100 * time.Millisecond), Self: FixtureID(1), Nodes: nodes, Physicals: physicals, HighWater: 8, Live: node.NewLiveSet(),
		Farms: []node.FarmInfo{{Name: "a", Standing: drawAdminState(t)}},
	})
	for _, f := range s.Farms {
		for _, m := range f.Members {
			for range rapid.IntRange(0, 5).Draw(t, "chosen") {
				m.Live.Start()
			}
			if rapid.Bool().Draw(t, "unreachable") {
				m.Live.ConnectFailed(Now)
			}
		}
	}
	return s
}

// drawAdminState returns a random state (off, draining or down) for a static server or a farm. Most
// often, none of these flags is set.
func drawAdminState(t *rapid.T) node.Standing {
	said := rapid.IntRange(0, 9).Draw(t, "said")
	return node.Standing{Off: said == 1 || said == 2, Drain: said == 4, Down: said == 2 || said == 3, Why: rapid.SampledFrom([]string{"", "disks", InjectionName()}).Draw(t, "why")}
}

// candidateKey returns a string that identifies a member within a farm. It needs both arguments,
// because nodes are identified by ID and static servers by name.
func candidateKey(id, name string) string { return id + "/" + name }

// candidateKeys returns an identifying string, made of ID and name, for each member that the proxy
// could choose from the farm.
func candidateKeys(f *node.Farm) []string {
	out := []string{}
	for _, m := range candidacy.AppendCandidates(nil, &candidacy.Request{Now: Now, Farm: f}, nil) {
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
		s := DrawCluster(t)
		v := NewView(s, Info{}, Now)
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
