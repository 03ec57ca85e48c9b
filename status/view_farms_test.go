package status

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"backhand/gossip/node"
	"backhand/gossip/text/tabular"
)

func forwardTo(to string) node.Forward {
	u, err := url.Parse(to)
	if err != nil {
		panic(err)
	}
	return node.Forward{URL: u}
}

func timeAgo(d time.Duration) time.Time { return now.Add(-d) }

// pushedStats returns statistics that were received two seconds ago. Its arguments are pairs
// of a name and a value.
func pushedStats(figures ...any) []node.Stat {
	var out []node.Stat
	for i := 0; i < len(figures); i += 2 {
		out = append(out, node.Stat{Name: figures[i].(string), Value: figures[i+1].(float64), At: timeAgo(2 * time.Second)})
	}
	return out
}

// farmsParts returns a cluster that has static servers in every state, farms with fallbacks, and a
// farm that is switched off.
func farmsParts() node.Parts {
	www1 := healthyNode(2, "www1", "web")
	www1.Services[0].Pushed = []node.Stat{{Name: "sessions", Value: 12}}
	apps := []node.Physical{
		physical("batch", "app01", "http://10.58.4.21:8080/"),
		physical("reports", "app01", "http://10.58.4.21:8080/"), physical("reports", "app02", "http://10.58.4.22/"),
		physical("reports", "app03", "http://10.58.4.23/"), physical("reports", "app04", "http://10.58.4.24/"),
		physical("reports", "app05", "http://10.58.4.25/"), physical("reports", "app06", "http://10.58.4.26/"),
		physical("reports", "app07", "http://10.58.4.27/"),
	}
	for i := range 2 {
		apps[i].Stats = pushedStats("cpu", 0.25, "jobs", 3., "queue", 1234567.8, "sessions", 0., "threads", 120., "z", 1e15)
		apps[i].Updated = timeAgo(2 * time.Second)
	}
	apps[1].Weight, apps[1].Capacity, apps[1].Labels = 1.5, 4, []node.Label{{Key: "gpu"}, {Key: "rack", Value: "r7"}}
	apps[2].Standing = node.Standing{Off: true, Why: "new disks", Since: timeAgo(3 * time.Minute)}
	apps[2].Forwards = node.Forwards{Off: node.Forward{Farm: "spare"}, Down: forwardTo("https://bob:secret@sorry.example.org/app02?x=1")}
	apps[3].Standing = node.Standing{Down: true, Why: "check: connection refused", Since: timeAgo(4 * time.Second)}
	apps[4].Standing, apps[4].Updated = node.Standing{Out: true}, timeAgo(31*time.Second)
	apps[5].Standing = node.Standing{Out: true}
	apps[6].Standing, apps[6].Updated = node.Standing{Off: true, Down: true, Out: true, Why: "scrapped"}, timeAgo(50*time.Hour)
	apps[7].Standing = node.Standing{Drain: true, Why: "update", Since: timeAgo(10 * time.Minute)}
	return node.Parts{
		Taken: timeAgo(100 * time.Millisecond), Self: id(1), Nodes: []*node.Node{healthyNode(1, "balancer"), www1}, Physicals: apps, HighWater: 8,
		Live: node.NewLiveSet(),
		Farms: []node.FarmInfo{
			{Name: "batch", Standing: node.Standing{Off: true, Why: "end of the month", Since: timeAgo(26 * time.Hour)}},
			{Name: "reports", Forwards: node.Forwards{Off: forwardTo("http://sorry.example.org/"), Down: node.Forward{Farm: "spare"}}},
			{Name: "spare", Standing: node.Standing{Down: true}, Forwards: node.Forwards{Down: forwardTo("http://sorry.example.org/spare")}},
			{Name: "web"},
		},
	}
}

func farmsCluster() (*node.Snapshot, Info) {
	info := sampleInfo()
	info.Warnings, info.Unauthenticated = nil, false
	info.Routes[0].Chain, info.Routes[0].Dropped = []string{"auto"}, nil
	info.Routes = append(info.Routes, Route{Name: "/batch", Farm: "batch", Chain: []string{"byStat stat.queue"}, WhenEmpty: "503"})
	return node.NewSnapshot(farmsParts()), info
}

func TestGoldenFarms(t *testing.T) {
	s, info := farmsCluster()
	v := NewView(s, info, now)
	checkGolden(t, "farms.html", render(t, v, ""))
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	checkGolden(t, "farms.json", append(text, '\n'))
	for width, file := range map[int]string{0: "farms.txt", 80: "farms-80.txt"} {
		var b bytes.Buffer
		if err := v.WriteTable(&b, width); err != nil {
			t.Fatal(err)
		}
		checkGolden(t, file, b.Bytes())
	}
	var ours strings.Builder
	for line := range strings.Lines(scrape(t, newMetrics(func() (*node.Snapshot, Info) { return s, info }, fixedNow))) {
		for _, name := range []string{"member_off", "member_drain", "member_down", "member_out{", "member_update", "member_stat", "stats_", "farm_", "member_up{", "nodes{"} {
			if strings.HasPrefix(line, "backhand_"+name) {
				ours.WriteString(line)
			}
		}
	}
	checkGolden(t, "farms.metrics", []byte(ours.String()))
}

func TestPhysicalState(t *testing.T) {
	for _, tt := range []struct {
		name     string
		standing node.Standing
		updated  time.Time
		state    State
		why      string
		words    string
	}{
		{"default is up", node.Standing{}, time.Time{}, Up, "", "on, up, in"},
		{"off", node.Standing{Off: true}, now, Off, "taken out of service", "off, up, in"},
		{"off with a reason", node.Standing{Off: true, Why: "disks"}, now, Off, "taken out of service (disks)", "off, up, in"},
		{
			"off with a reason and a duration",
			node.Standing{Off: true, Why: "disks", Since: timeAgo(3 * time.Minute)},
			now,
			Off, "taken out of service (disks, for 3 min)", "off, up, in",
		},
		{"draining", node.Standing{Drain: true}, now, Draining, "accepts no new requests", "drain, up, in"},
		{
			"draining with a reason and down",
			node.Standing{Drain: true, Down: true, Why: "update", Since: timeAgo(3 * time.Minute)},
			now,
			Draining, "accepts no new requests (update, for 3 min); unhealthy", "drain, down, in",
		},
		{"duration without a reason", node.Standing{Down: true, Since: timeAgo(time.Second)}, now, Down, "unhealthy (for 1.0 s)", "on, down, in"},
		{"future time counts as now", node.Standing{Down: true, Since: timeAgo(-time.Hour)}, now, Down, "unhealthy (for 0.0 s)", "on, down, in"},
		{"out", node.Standing{Out: true}, timeAgo(12 * time.Second), Out, "no statistics for 12 s", "on, up, out"},
		{"out without any statistics", node.Standing{Out: true}, time.Time{}, Out, "no statistics received", "on, up, out"},
		{
			"off takes precedence over down and out",
			node.Standing{Off: true, Down: true, Out: true, Why: "scrapped"},
			timeAgo(12 * time.Second),
			Off, "taken out of service (scrapped); unhealthy; no statistics for 12 s", "off, down, out",
		},
		{
			"a reason is shown as one line",
			node.Standing{Down: true, Why: "a\r\n\x1b[31mb"},
			now,
			Down, "unhealthy (a\uFFFD\uFFFD\uFFFD[31mb)", "on, down, in",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := physical("web", "app01", "http://h/")
			p.Standing, p.Updated = tt.standing, tt.updated
			r := NewView(snapshot(node.NewLiveSet(), nil, p), Info{}, now).Rows[0]
			if r.State != tt.state || r.Why != tt.why || r.flagsCell() != tt.words {
				t.Errorf("state %q, why %q, %q; want %q, %q, %q", r.State, r.Why, r.flagsCell(), tt.state, tt.why, tt.words)
			}
			if r.Candidate != tt.standing.Fit() {
				t.Errorf("candidate: %v", r.Candidate)
			}
		})
	}
}

func TestUnreachablePhysical(t *testing.T) {
	out := physical("web", "app02", "http://h/")
	out.Standing.Out = true
	s := snapshot(node.NewLiveSet(), nil, physical("web", "app01", "http://h/"), out)
	for _, m := range s.Farm("web").Members {
		m.Live.ConnectFailed(now)
	}
	v := NewView(s, Info{}, now)
	got := []string{string(v.Rows[0].State), v.Rows[0].Why, string(v.Rows[1].State), v.Rows[1].Why}
	if d := cmp.Diff([]string{"unreachable", "last connection attempt failed", "out", "no statistics received; last connection attempt failed"}, got); d != "" {
		t.Error(d)
	}
}

func TestOffOrDownFarm(t *testing.T) {
	for _, row := range []struct {
		name     string
		standing node.Standing
		state    State
		why      string
		member   string // expected Why of its members
		routed   string // expected farm label of the route
	}{
		{"on and up", node.Standing{}, Up, "", "", "web"},
		{
			"off",
			node.Standing{Off: true, Why: "night", Since: timeAgo(time.Minute)},
			Off, "night, for 60 s",
			"its farm is off (night, for 60 s)", "web (off)",
		},
		{"down", node.Standing{Down: true}, Down, "", "its farm is down", "web (down)"},
		{"off takes precedence over down", node.Standing{Off: true, Down: true, Why: "x"}, Off, "x", "its farm is off (x)", "web (off)"},
	} {
		t.Run(row.name, func(t *testing.T) {
			others, www2 := new(node.Others), healthyNode(3, "www2", "web") // counted but not listed
			others.Add(www2, www2.Services, now)
			v := NewView(node.NewSnapshot(node.Parts{
				Taken: now, Self: id(1), Live: node.NewLiveSet(), Nodes: []*node.Node{healthyNode(2, "www1", "web")}, Others: others,
				Physicals: []node.Physical{physical("web", "app01", "http://h/")}, Farms: []node.FarmInfo{{Name: "web", Standing: row.standing}},
			}), Info{Routes: []Route{{Name: "/", Farm: "web"}}}, now)
			f, fit := v.Farms[0], row.standing.Fit()
			if f.State != row.state || f.Why != row.why || f.Members != 3 || (f.Candidates == 3) != fit || (f.Candidates == 0) == fit {
				t.Errorf("the farm is %+v", f)
			}
			for _, r := range v.Rows {
				if r.State != Up || r.Why != row.member || r.Candidate != fit {
					t.Errorf("%s is %s, %q, candidate: %v", r.Name, r.State, r.Why, r.Candidate)
				}
			}
			if rt := v.Routes[0]; rt.farmLabel() != row.routed || rt.Candidates != f.Candidates {
				t.Errorf("the route leads to %s with %d candidates", rt.farmLabel(), rt.Candidates)
			}
		})
	}
}

// The status page must not show a section (a FarmView) for a farm that is not in the configuration
// and that only forged nodes announce.
func TestWhichFarmsGetAFarmView(t *testing.T) {
	farmViews := func(s *node.Snapshot) []string {
		var names []string
		for _, f := range NewView(s, sampleInfo(), now).Farms {
			names = append(names, f.Name)
		}
		return names
	}
	if got := farmViews(clusterWithForged(leavingNodes(100, "forged")...)); !slices.Equal(got, []string{"reports"}) {
		t.Errorf("got farm views %q, want only reports", got)
	}
	if got := farmViews(node.NewSnapshot(farmsParts())); !slices.Equal(got, []string{"batch", "reports", "spare"}) {
		t.Errorf("got farm views %q, want batch, reports and spare", got)
	}
}

func TestFarmsAreLimited(t *testing.T) {
	p := node.Parts{Taken: now, Live: node.NewLiveSet()}
	for i := range maxFarms + 3 {
		p.Farms = append(p.Farms, node.FarmInfo{Name: fmt.Sprintf("f%d", i), Standing: node.Standing{Off: true}})
	}
	v := NewView(node.NewSnapshot(p), Info{}, now)
	if len(v.Farms) != maxFarms || v.MoreFarms != 3 {
		t.Errorf("%d farms, %d more", len(v.Farms), v.MoreFarms)
	}
	var b bytes.Buffer
	if err := v.WriteTable(&b, 0); err != nil || !strings.Contains(b.String(), "\n3 more farms are not shown.\n") {
		t.Errorf("%v, %s", err, b.String())
	}
	if page := render(t, v, ""); !bytes.Contains(page, []byte("3 more farms are not shown")) {
		t.Error("the page does not mention the omitted farms")
	}
}

func TestStatsAreTruncatedOnPageButNotInJSON(t *testing.T) {
	p := physical("web", "app01", "http://h/")
	for i := range node.MaxStats {
		p.Stats = append(p.Stats, node.Stat{Name: fmt.Sprintf("s%02d", i), Value: float64(i), At: timeAgo(time.Duration(i) * time.Second)})
	}
	v := NewView(snapshot(node.NewLiveSet(), nil, p), Info{}, now)
	if got, want := v.Rows[0].statsCell(), "s00 0, s01 1, s02 2, s03 3, 60 more"; got != want {
		t.Errorf("the page has %q, want %q", got, want)
	}
	page := string(render(t, v, "member=app01"))
	if !strings.Contains(page, ">s00 0, s01 1, s02 2, s03 3, 60 more<") || strings.Contains(page, "s04") {
		t.Error("the page does not show exactly the first four statistics")
	}
	text, err := json.Marshal(v.Rows[0].Stats)
	if err != nil || strings.Count(string(text), `"name":"s`) != node.MaxStats || !strings.Contains(string(text), `{"name":"s63","value":63,"age_seconds":63}`) {
		t.Errorf("%v, %s", err, text)
	}
}

func TestPhysicalAgeIsStatsAge(t *testing.T) {
	v := NewView(node.NewSnapshot(farmsParts()), Info{}, now)
	got := map[string]string{}
	for _, r := range v.Rows {
		got[r.Name] = r.ageCell()
	}
	want := map[string]string{
		"balancer": "0.0 s", "www1": "0.5 s", "app01": "2.0 s", "app02": tabular.Missing, "app03": tabular.Missing, "app04": "31 s", "app05": tabular.Missing, "app06": "2 d 2 h", "app07": tabular.Missing,
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}

func TestPhysicalInSeveralFarmsCountsOnce(t *testing.T) {
	v := NewView(node.NewSnapshot(farmsParts()), Info{}, now)
	if v.Physicals != 7 {
		t.Errorf("%d physicals, want 7", v.Physicals)
	}
	if d := cmp.Diff([]Count{{"up", 3}, {"draining", 1}, {"off", 2}, {"down", 1}, {"out", 2}}, v.States); d != "" {
		t.Error(d)
	}
}

func TestFormatStatValue(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0", 3: "3", 0.25: "0.25", 1234567: "1234567", 1234567.8: "1.235e+06", 1e11: "100000000000", 1e15: "1e+15", 2.0 / 3: "0.6667",
	} {
		if got := formatStatValue(v); got != want {
			t.Errorf("%v is written %q, want %q", v, got, want)
		}
	}
}

func TestForwardsAreShownWithoutPasswords(t *testing.T) {
	s, info := farmsCluster()
	v := NewView(s, info, now)
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	if all := string(render(t, v, "")) + string(text); strings.Contains(all, "secret") || strings.Contains(all, "x=1") ||
		!strings.Contains(all, "sorry.example.org/app02") {
		t.Error("want the fallback URL shown without its password")
	}
}

func TestStatSeriesAreLimited(t *testing.T) {
	p := node.Parts{Taken: now, Self: id(1), Live: node.NewLiveSet()}
	for n := range 200 { // these names sort before all others
		peer := healthyNode(0, fmt.Sprintf("!%d", n), "web")
		peer.ID, peer.Addr = node.ID{0: 0xff, 1: byte(n)}, leavingNodes(n + 1)[n].Addr
		for i := range node.MaxFarmStats {
			peer.Services[0].Pushed = append(peer.Services[0].Pushed, node.Stat{Name: fmt.Sprintf("a%d-%d", n, i), Value: 1})
		}
		p.Nodes = append(p.Nodes, peer)
	}
	app := physical("web", "app01", "http://h/")
	app.Stats = pushedStats("queue", 7.)
	p.Physicals = []node.Physical{app}
	s := node.NewSnapshot(p)
	m := newMetrics(func() (*node.Snapshot, Info) { return s, Info{} }, fixedNow)
	text := scrape(t, m)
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
	p := node.Parts{Taken: now, Live: node.NewLiveSet()}
	for i := range 100 {
		app := physical("web", fmt.Sprintf("app%d", i), "http://h/")
		for k := range node.MaxStats {
			app.Stats = append(app.Stats, node.Stat{Name: fmt.Sprintf("s%02d", k), Value: 1})
		}
		p.Physicals = append(p.Physicals, app)
	}
	s := node.NewSnapshot(p)
	c := newClusterCollector(func() (*node.Snapshot, Info) { return s, Info{} }, fixedNow)
	if n := testutil.CollectAndCount(c, "backhand_member_stat"); n != maxStatSeries {
		t.Errorf("%d series, want %d", n, maxStatSeries)
	}
	if n := testutil.CollectAndCount(c, "backhand_member_off"); n != 100 {
		t.Errorf("got %d backhand_member_off series, want 100", n)
	}
}
