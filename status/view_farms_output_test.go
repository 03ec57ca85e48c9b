package status_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
	"backhand/status/term"
)

func TestGoldenFarms(t *testing.T) {
	s, info := status.FarmsCluster()
	v := status.NewView(s, info, status.Now)
	status.CheckGolden(t, "farms.html", render(t, v, ""))
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	status.CheckGolden(t, "farms.json", append(text, '\n'))
	for width, file := range map[int]string{0: "farms.txt", 80: "farms-80.txt"} {
		var b bytes.Buffer
		if err := term.WriteTable(v, &b, width); err != nil {
			t.Fatal(err)
		}
		status.CheckGolden(t, file, b.Bytes())
	}
	var ours strings.Builder
	for line := range strings.Lines(status.Scrape(t, status.NewMetricsWithClock(func() (*node.Snapshot, status.Info) { return s, info }, status.FixedNow))) {
		for _, name := range []string{"member_off", "member_drain", "member_down", "member_out{", "member_update", "member_stat", "stats_", "farm_", "member_up{", "nodes{"} {
			if strings.HasPrefix(line, "backhand_"+name) {
				ours.WriteString(line)
			}
		}
	}
	status.CheckGolden(t, "farms.metrics", []byte(ours.String()))
}

func TestPhysicalState(t *testing.T) {
	for _, tt := range []struct {
		name     string
		standing node.Standing
		updated  time.Time
		state    status.State
		why      string
		words    string
	}{
		{"default is up", node.Standing{}, time.Time{}, status.Up, "", "on, up, in"},
		{"off", node.Standing{Off: true}, status.Now, status.Off, "taken out of service", "off, up, in"},
		{"off with a reason", node.Standing{Off: true, Why: "disks"}, status.Now, status.Off, "taken out of service (disks)", "off, up, in"},
		{
			"off with a reason and a duration",
			node.Standing{Off: true, Why: "disks", Since: status.TimeAgo(3 * time.Minute)},
			status.Now,
			status.Off, "taken out of service (disks, for 3 min)", "off, up, in",
		},
		{"draining", node.Standing{Drain: true}, status.Now, status.Draining, "accepts no new requests", "drain, up, in"},
		{
			"draining with a reason and down",
			node.Standing{Drain: true, Down: true, Why: "update", Since: status.TimeAgo(3 * time.Minute)},
			status.Now,
			status.Draining, "accepts no new requests (update, for 3 min); unhealthy", "drain, down, in",
		},
		{"duration without a reason", node.Standing{Down: true, Since: status.TimeAgo(time.Second)}, status.Now, status.Down, "unhealthy (for 1.0 s)", "on, down, in"},
		{"future time counts as now", node.Standing{Down: true, Since: status.TimeAgo(-time.Hour)}, status.Now, status.Down, "unhealthy (for 0.0 s)", "on, down, in"},
		{"out", node.Standing{Out: true}, status.TimeAgo(12 * time.Second), status.Out, "no statistics for 12 s", "on, up, out"},
		{"out without any statistics", node.Standing{Out: true}, time.Time{}, status.Out, "no statistics received", "on, up, out"},
		{
			"off takes precedence over down and out",
			node.Standing{Off: true, Down: true, Out: true, Why: "scrapped"},
			status.TimeAgo(12 * time.Second),
			status.Off, "taken out of service (scrapped); unhealthy; no statistics for 12 s", "off, down, out",
		},
		{
			"a reason is shown as one line",
			node.Standing{Down: true, Why: "a\r\n\x1b[31mb"},
			status.Now,
			status.Down, "unhealthy (a\uFFFD\uFFFD\uFFFD[31mb)", "on, down, in",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := status.Physical("web", "app01", "http://h/")
			p.Standing, p.Updated = tt.standing, tt.updated
			r := status.NewView(status.Snapshot(node.NewLiveSet(), nil, p), status.Info{}, status.Now).Rows[0]
			if r.State != tt.state || r.Why != tt.why || cell.FlagsCell(r) != tt.words {
				t.Errorf("state %q, why %q, %q; want %q, %q, %q", r.State, r.Why, cell.FlagsCell(r), tt.state, tt.why, tt.words)
			}
			if r.Candidate != tt.standing.Fit() {
				t.Errorf("candidate: %v", r.Candidate)
			}
		})
	}
}

func TestOffOrDownFarm(t *testing.T) {
	for _, row := range []struct {
		name     string
		standing node.Standing
		state    status.State
		why      string
		member   string // expected Why of its members
		routed   string // expected farm label of the route
	}{
		{"on and up", node.Standing{}, status.Up, "", "", "web"},
		{
			"off",
			node.Standing{Off: true, Why: "night", Since: status.TimeAgo(time.Minute)},
			status.Off, "night, for 60 s",
			"its farm is off (night, for 60 s)", "web (off)",
		},
		{"down", node.Standing{Down: true}, status.Down, "", "its farm is down", "web (down)"},
		{"off takes precedence over down", node.Standing{Off: true, Down: true, Why: "x"}, status.Off, "x", "its farm is off (x)", "web (off)"},
	} {
		t.Run(row.name, func(t *testing.T) {
			others, www2 := new(node.Others), status.HealthyNode(3, "www2", "web") // counted but not listed
			others.Add(www2, www2.Services, status.Now)
			v := status.NewView(node.NewSnapshot(node.Parts{
				Taken: status.Now, Self: status.FixtureID(1), Live: node.NewLiveSet(), Nodes: []*node.Node{status.HealthyNode(2, "www1", "web")}, Others: others,
				Physicals: []node.Physical{status.Physical("web", "app01", "http://h/")}, Farms: []node.FarmInfo{{Name: "web", Standing: row.standing}},
			}), status.Info{Routes: []status.Route{{Name: "/", Farm: "web"}}}, status.Now)
			f, fit := v.Farms[0], row.standing.Fit()
			if f.State != row.state || f.Why != row.why || f.Members != 3 || (f.Candidates == 3) != fit || (f.Candidates == 0) == fit {
				t.Errorf("the farm is %+v", f)
			}
			for _, r := range v.Rows {
				if r.State != status.Up || r.Why != row.member || r.Candidate != fit {
					t.Errorf("%s is %s, %q, candidate: %v", r.Name, r.State, r.Why, r.Candidate)
				}
			}
			if rt := v.Routes[0]; cell.FarmLabel(rt) != row.routed || rt.Candidates != f.Candidates {
				t.Errorf("the route leads to %s with %d candidates", cell.FarmLabel(rt), rt.Candidates)
			}
		})
	}
}

func TestFarmsAreLimited(t *testing.T) {
	p := node.Parts{Taken: status.Now, Live: node.NewLiveSet()}
	for i := range status.MaxFarms + 3 {
		p.Farms = append(p.Farms, node.FarmInfo{Name: fmt.Sprintf("f%d", i), Standing: node.Standing{Off: true}})
	}
	v := status.NewView(node.NewSnapshot(p), status.Info{}, status.Now)
	if len(v.Farms) != status.MaxFarms || v.MoreFarms != 3 {
		t.Errorf("%d farms, %d more", len(v.Farms), v.MoreFarms)
	}
	var b bytes.Buffer
	if err := term.WriteTable(v, &b, 0); err != nil || !strings.Contains(b.String(), "\n3 more farms are not shown.\n") {
		t.Errorf("%v, %s", err, b.String())
	}
	if page := render(t, v, ""); !bytes.Contains(page, []byte("3 more farms are not shown")) {
		t.Error("the page does not mention the omitted farms")
	}
}

func TestStatsAreTruncatedOnPageButNotInJSON(t *testing.T) {
	p := status.Physical("web", "app01", "http://h/")
	for i := range node.MaxStats {
		p.Stats = append(p.Stats, node.Stat{Name: fmt.Sprintf("s%02d", i), Value: float64(i), At: status.TimeAgo(time.Duration(i) * time.Second)})
	}
	v := status.NewView(status.Snapshot(node.NewLiveSet(), nil, p), status.Info{}, status.Now)
	if got, want := cell.StatsCell(v.Rows[0]), "s00 0, s01 1, s02 2, s03 3, 60 more"; got != want {
		t.Errorf("the page has %q, want %q", got, want)
	}
	page := string(render(t, v, "member=app01&all=values"))
	if !strings.Contains(page, ">s00 0, s01 1, s02 2, s03 3, 60 more<") || strings.Contains(page, "s04") {
		t.Error("the page does not show exactly the first four statistics")
	}
	text, err := json.Marshal(v.Rows[0].Stats)
	if err != nil || strings.Count(string(text), `"name":"s`) != node.MaxStats || !strings.Contains(string(text), `{"name":"s63","value":63,"age_seconds":63}`) {
		t.Errorf("%v, %s", err, text)
	}
}

func TestPhysicalAgeIsStatsAge(t *testing.T) {
	v := status.NewView(node.NewSnapshot(status.FarmsParts()), status.Info{}, status.Now)
	got := map[string]string{}
	for _, r := range v.Rows {
		got[r.Name] = cell.AgeCell(r)
	}
	want := map[string]string{
		"balancer": "0.0 s", "www1": "0.5 s", "app01": "2.0 s", "app02": tabular.Missing, "app03": tabular.Missing, "app04": "31 s", "app05": tabular.Missing, "app06": "2 d 2 h", "app07": tabular.Missing,
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}

func TestFormatStatValue(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0", 3: "3", 0.25: "0.25", 1234567: "1234567", 1234567.8: "1.235e+06", 1e11: "100000000000", 1e15: "1e+15", 2.0 / 3: "0.6667",
	} {
		if got := cell.FormatStatValue(v); got != want {
			t.Errorf("%v is written %q, want %q", v, got, want)
		}
	}
}

func TestForwardsAreShownWithoutPasswords(t *testing.T) {
	s, info := status.FarmsCluster()
	v := status.NewView(s, info, status.Now)
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	if all := string(render(t, v, "")) + string(text); strings.Contains(all, "secret") || strings.Contains(all, "x=1") ||
		!strings.Contains(all, "sorry.example.org/app02") {
		t.Error("want the fallback URL shown without its password")
	}
}
