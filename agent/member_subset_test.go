package agent

import (
	"fmt"
	"net/netip"
	"net/url"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/agent/config"
	"backhand/agent/internal/cluster/focus"
	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy"
)

func parseChain(t *testing.T, steps ...string) *candidacy.Chain {
	t.Helper()
	c, errs := candidacy.Builtin().Parse(steps)
	if errs != nil {
		t.Fatal(errs)
	}
	return c
}

// nodeWithBeatAge returns a node that serves the farms and whose last beat has the given age.
func nodeWithBeatAge(n byte, now time.Time, silent time.Duration, farms ...string) *node.Node {
	out := &node.Node{
		ID: node.ID{n}, Name: fmt.Sprintf("www%d", n), Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, 4, n}), 80),
		State: node.Up, Interval: time.Second, Heard: now.Add(-silent),
	}
	for _, f := range farms {
		out.Services = append(out.Services, node.Service{Farm: f, Ready: true, Slots: 4})
	}
	return out
}

func staticServer(farm, name string, to node.Forwards) node.Physical {
	return node.Physical{Farm: farm, Name: name, URL: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}, Forwards: to}
}

func toFarm(name string) node.Forward { return node.Forward{Farm: name} }

func TestChainsArePrecomputedForFallbackFarms(t *testing.T) {
	now := time.Now()
	for _, row := range []struct {
		what  string
		farms []node.FarmInfo
		web   time.Duration // how long the only node of web has been silent
		want  []string
	}{
		{"the farm has a member", []node.FarmInfo{{Name: "web", Forwards: node.Forwards{Down: toFarm("spare")}}}, 0, []string{"web"}},
		{
			"all members are silent",
			[]node.FarmInfo{{Name: "web", Forwards: node.Forwards{Down: toFarm("spare")}}},
			time.Minute,
			[]string{"spare", "web"},
		},
		{
			"the farm is off", []node.FarmInfo{{
				Name: "web", Standing: node.Standing{Off: true}, Forwards: node.Forwards{Off: toFarm("spare"), Down: toFarm("other")},
			}}, 0, []string{"spare", "web"},
		},
		{
			"the fallback has a fallback", []node.FarmInfo{
				{Name: "web", Standing: node.Standing{Down: true}, Forwards: node.Forwards{Down: toFarm("empty")}},
				{Name: "empty", Forwards: node.Forwards{Down: toFarm("spare")}},
			}, 0, []string{"empty", "spare", "web"},
		},
		{
			"the fallbacks form a cycle", []node.FarmInfo{
				{Name: "web", Standing: node.Standing{Down: true}, Forwards: node.Forwards{Down: toFarm("empty")}},
				{Name: "empty", Forwards: node.Forwards{Down: toFarm("web")}},
			}, 0, []string{"empty", "web"},
		},
		{
			"the fallback has no members", []node.FarmInfo{{
				Name: "web", Standing: node.Standing{Down: true}, Forwards: node.Forwards{Down: toFarm("unknown")},
			}}, 0, []string{"web"},
		},
		{
			"the fallback is a URL", []node.FarmInfo{{
				Name: "web", Standing: node.Standing{Down: true}, Forwards: node.Forwards{Down: node.Forward{URL: &url.URL{Scheme: "http", Host: "a"}}},
			}}, 0, []string{"web"},
		},
	} {
		s := node.NewSnapshot(node.Parts{
			Taken: now, Farms: row.farms, Live: node.NewLiveSet(),
			Nodes: []*node.Node{nodeWithBeatAge(1, now, row.web, "web"), nodeWithBeatAge(2, now, 0, "spare", "other")},
		})
		chain := parseChain(t, "auto")
		focus.PrecomputeChain(s, chain, "web", now)
		var got []string
		for _, f := range s.Farms {
			if len(f.Prepared) > 0 {
				got = append(got, f.Name)
			}
		}
		if d := cmp.Diff(row.want, got); d != "" {
			t.Errorf("%s: the chain is ready for (-want +got):\n%s", row.what, d)
		}
	}
}

// In a large cluster, an agent tracks only the nodes of some farms in detail. These farms are
// called its focus, and it cannot choose members of other farms. The focus must therefore include
// every farm that a request can reach, including fallbacks.
func TestFocusCoversAllSelectableFarms(t *testing.T) {
	now := time.Now()
	subset, all := parseChain(t, "auto"), parseChain(t, "byStat stat.jobs")
	s := node.NewSnapshot(node.Parts{
		Taken: now, Live: node.NewLiveSet(),
		Nodes: []*node.Node{nodeWithBeatAge(1, now, 0, "web", "spare", "last", "asked", "none")},
		Physicals: []node.Physical{
			staticServer("web", "app01", node.Forwards{Off: toFarm("member")}), staticServer("jobs", "app02", node.Forwards{}),
		},
		Farms: []node.FarmInfo{
			{Name: "web", Forwards: node.Forwards{Off: toFarm("spare"), Down: toFarm("unknown")}},
			{Name: "spare", Forwards: node.Forwards{Down: toFarm("last")}},
			{Name: "last", Forwards: node.Forwards{Down: toFarm("web")}},
		},
	})
	route := []config.Route{{Farm: "web", Chain: subset}}
	athena := config.Athena{Listen: []string{":4446"}, Chain: subset}
	for _, row := range []struct {
		what string
		cfg  config.Config
		want []string // nil means all nodes
	}{
		{"a route and its fallbacks", config.Config{Route: route}, []string{"last", "member", "spare", "unknown", "web"}},
		{"all nodes, which cookies may name", config.Config{Route: route, Cookie: new(proxy.Cookie)}, nil},
		{
			"farms of the Athena API and their fallbacks", config.Config{
				Athena: athena, Serve: []config.Serve{{Farm: "asked"}}, Farm: []config.Farm{{Name: "last", Chain: subset}},
			}, []string{"asked", "last", "member", "spare", "unknown", "web"},
		},
		{
			"a farm without nodes, whose chain may look at all members", config.Config{
				Athena: athena, Farm: []config.Farm{{Name: "jobs", Chain: all}},
			}, []string{"jobs"},
		},
		{"a farm of nodes whose chain may look at all of them", config.Config{Athena: athena, Farm: []config.Farm{{Name: "last", Chain: all}}}, nil},
		{"farms that cannot be queried", config.Config{Farm: []config.Farm{{Name: "last", Chain: all}}}, []string{}},
	} {
		f := focus.Select(&row.cfg, s, node.ID{9})
		if f.All != (row.want == nil) {
			t.Errorf("%s: all nodes are in focus: %v", row.what, f.All)
			continue
		}
		got := map[string]bool{}
		for name := range f.Farms {
			got[name] = true
		}
		want := map[string]bool{}
		for _, name := range row.want {
			want[name] = true
		}
		if d := cmp.Diff(want, got); !f.All && d != "" {
			t.Errorf("%s: in focus (-want +got):\n%s", row.what, d)
		}
	}
}
