package status

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"backhand/gossip/node"
)

func forwardTo(to string) node.Forward {
	u, err := url.Parse(to)
	if err != nil {
		panic(err)
	}
	return node.Forward{URL: u}
}

func TimeAgo(d time.Duration) time.Time { return Now.Add(-d) }

// pushedStats returns statistics that were received two seconds ago. Its arguments are pairs
// of a name and a value.
func pushedStats(figures ...any) []node.Stat {
	var out []node.Stat
	for i := 0; i < len(figures); i += 2 {
		out = append(out, node.Stat{Name: figures[i].(string), Value: figures[i+1].(float64), At: TimeAgo(2 * time.Second)})
	}
	return out
}

// FarmsParts returns a cluster that has static servers in every state, farms with fallbacks, and a
// farm that is switched off.
func FarmsParts() node.Parts {
	www1 := HealthyNode(2, "www1", "web")
	www1.Services[0].Pushed = []node.Stat{{Name: "sessions", Value: 12}}
	apps := []node.Physical{
		Physical("batch", "app01", "http://10.58.4.21:8080/"),
		Physical("reports", "app01", "http://10.58.4.21:8080/"), Physical("reports", "app02", "http://10.58.4.22/"),
		Physical("reports", "app03", "http://10.58.4.23/"), Physical("reports", "app04", "http://10.58.4.24/"),
		Physical("reports", "app05", "http://10.58.4.25/"), Physical("reports", "app06", "http://10.58.4.26/"),
		Physical("reports", "app07", "http://10.58.4.27/"),
	}
	for i := range 2 {
		apps[i].Stats = pushedStats("cpu", 0.25, "jobs", 3., "queue", 1234567.8, "sessions", 0., "threads", 120., "z", 1e15)
		apps[i].Updated = TimeAgo(2 * time.Second)
	}
	apps[1].Weight, apps[1].Capacity, apps[1].Labels = 1.5, 4, []node.Label{{Key: "gpu"}, {Key: "rack", Value: "r7"}}
	apps[2].Standing = node.Standing{Off: true, Why: "new disks", Since: TimeAgo(3 * time.Minute)}
	apps[2].Forwards = node.Forwards{Off: node.Forward{Farm: "spare"}, Down: forwardTo("https://bob:secret@sorry.example.org/app02?x=1")}
	apps[3].Standing = node.Standing{Down: true, Why: "check: connection refused", Since: TimeAgo(4 * time.Second)}
	apps[4].Standing, apps[4].Updated = node.Standing{Out: true}, TimeAgo(31*time.Second)
	apps[5].Standing = node.Standing{Out: true}
	apps[6].Standing, apps[6].Updated = node.Standing{Off: true, Down: true, Out: true, Why: "scrapped"}, TimeAgo(50*time.Hour)
	apps[7].Standing = node.Standing{Drain: true, Why: "update", Since: TimeAgo(10 * time.Minute)}
	return node.Parts{
		Taken: TimeAgo(100 * time.Millisecond), Self: FixtureID(1), Nodes: []*node.Node{HealthyNode(1, "balancer"), www1}, Physicals: apps, HighWater: 8,
		Live: node.NewLiveSet(),
		Farms: []node.FarmInfo{
			{Name: "batch", Standing: node.Standing{Off: true, Why: "end of the month", Since: TimeAgo(26 * time.Hour)}},
			{Name: "reports", Forwards: node.Forwards{Off: forwardTo("http://sorry.example.org/"), Down: node.Forward{Farm: "spare"}}},
			{Name: "spare", Standing: node.Standing{Down: true}, Forwards: node.Forwards{Down: forwardTo("http://sorry.example.org/spare")}},
			{Name: "web"},
		},
	}
}

func FarmsCluster() (*node.Snapshot, Info) {
	info := SampleInfo()
	info.Warnings, info.Unauthenticated = nil, false
	info.Routes[0].Chain, info.Routes[0].Dropped = []string{"auto"}, nil
	info.Routes = append(info.Routes, Route{Name: "/batch", Farm: "batch", Chain: []string{"byStat stat.queue"}, WhenEmpty: "503"})
	return node.NewSnapshot(FarmsParts()), info
}

func TestUnreachablePhysical(t *testing.T) {
	out := Physical("web", "app02", "http://h/")
	out.Standing.Out = true
	s := Snapshot(node.NewLiveSet(), nil, Physical("web", "app01", "http://h/"), out)
	for _, m := range s.Farm("web").Members {
		m.Live.ConnectFailed(Now)
	}
	v := NewView(s, Info{}, Now)
	got := []string{string(v.Rows[0].State), v.Rows[0].Why, string(v.Rows[1].State), v.Rows[1].Why}
	if d := cmp.Diff([]string{"unreachable", "last connection attempt failed", "out", "no statistics received; last connection attempt failed"}, got); d != "" {
		t.Error(d)
	}
}

// The status page must not show a section (a status.FarmView) for a farm that is not in the configuration
// and that only forged nodes announce.
func TestWhichFarmsGetAFarmView(t *testing.T) {
	farmViews := func(s *node.Snapshot) []string {
		var names []string
		for _, f := range NewView(s, SampleInfo(), Now).Farms {
			names = append(names, f.Name)
		}
		return names
	}
	if got := farmViews(clusterWithForged(leavingNodes(100, "forged")...)); !slices.Equal(got, []string{"reports"}) {
		t.Errorf("got farm views %q, want only reports", got)
	}
	if got := farmViews(node.NewSnapshot(FarmsParts())); !slices.Equal(got, []string{"batch", "reports", "spare"}) {
		t.Errorf("got farm views %q, want batch, reports and spare", got)
	}
}

func TestPhysicalInSeveralFarmsCountsOnce(t *testing.T) {
	v := NewView(node.NewSnapshot(FarmsParts()), Info{}, Now)
	if v.Physicals != 7 {
		t.Errorf("%d physicals, want 7", v.Physicals)
	}
	if d := cmp.Diff([]Count{{"up", 3}, {"draining", 1}, {"off", 2}, {"down", 1}, {"out", 2}}, v.States); d != "" {
		t.Error(d)
	}
}

func TestStatSeriesAreLimited(t *testing.T) {
	p := node.Parts{Taken: Now, Self: FixtureID(1), Live: node.NewLiveSet()}
	for n := range 200 { // these names sort before all others
		peer := HealthyNode(0, fmt.Sprintf("!%d", n), "web")
		peer.ID, peer.Addr = node.ID{0: 0xff, 1: byte(n)}, leavingNodes(n + 1)[n].Addr
		for i := range node.MaxFarmStats {
			peer.Services[0].Pushed = append(peer.Services[0].Pushed, node.Stat{Name: fmt.Sprintf("a%d-%d", n, i), Value: 1})
		}
		p.Nodes = append(p.Nodes, peer)
	}
	app := Physical("web", "app01", "http://h/")
	app.Stats = pushedStats("queue", 7.)
	p.Physicals = []node.Physical{app}
	s := node.NewSnapshot(p)
	m := newMetrics(func() (*node.Snapshot, Info) { return s, Info{} }, FixedNow)
	text := Scrape(t, m)
	if n := strings.Count(text, "\nbackhand_member_stat{"); n != maxStatNames {
		t.Errorf("%d series of %d names, want %d", n, 200*node.MaxFarmStats+1, maxStatNames)
	}
	for _, want := range []string{
		fmt.Sprintf("backhand_stats_omitted %d", 200*node.MaxFarmStats+1-maxStatNames),
		`backhand_member_stat{farm="web",id="",member="app01",stat="queue"} 7`,
	} {
		if !strings.Contains(text, "\n"+want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}
}

func TestStatSeriesAreLimitedAcrossMembers(t *testing.T) {
	p := node.Parts{Taken: Now, Live: node.NewLiveSet()}
	for i := range 100 {
		app := Physical("web", fmt.Sprintf("app%d", i), "http://h/")
		for k := range node.MaxStats {
			app.Stats = append(app.Stats, node.Stat{Name: fmt.Sprintf("s%02d", k), Value: 1})
		}
		p.Physicals = append(p.Physicals, app)
	}
	s := node.NewSnapshot(p)
	c := newClusterCollector(func() (*node.Snapshot, Info) { return s, Info{} }, FixedNow)
	if n := testutil.CollectAndCount(c, "backhand_member_stat"); n != maxStatSeries {
		t.Errorf("%d series, want %d", n, maxStatSeries)
	}
	if n := testutil.CollectAndCount(c, "backhand_member_off"); n != 100 {
		t.Errorf("got %d backhand_member_off series, want 100", n)
	}
}
