package status_test

import (
	"bytes"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
	"backhand/status/page"
)

func TestSitesOfOneFarmHaveTheirOwnState(t *testing.T) {
	v := status.View{
		Now: status.Now, Nodes: 1, AllFarms: []status.FarmFigures{{Name: "web", Label: "a.test, b.test and 1 more", Members: 1, CanServe: 1}},
		Sites: []status.Site{
			{Name: "a.test", Farm: "web", ServedAt: status.Now.Add(-time.Hour), Copies: new(7)},
			{Name: "www.b.test", Farm: "web"},
			{Name: "c.test", Farm: "web", IsPart: true},
		},
		Certificates: []status.Certificate{{Names: []string{"a.test"}, Until: status.Now.AddDate(0, 0, 30)}, {Names: []string{"c.test"}, Missing: true}},
		Verdict:      status.Verdict{Causes: []status.Cause{{Level: finding.LevelErrors, Farm: "web", Alert: status.AlertFarm, Sites: []string{"b.test"}}}},
	}
	var got []string
	for _, l := range cell.SiteLines(&v) {
		got = append(got, strings.Join([]string{l.Name, l.State, l.LastPage, l.Certificate, l.Copies}, "|"))
	}
	want := []string{
		"a.test|up|60 min ago|30 days left|7", "www.b.test|failing|none yet|" + tabular.Missing + "|off",
		"c.test (web)|no HTTPS|none yet|not issued yet|off",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPageOfASingleHostBeginsWithItsSites(t *testing.T) {
	info := status.SampleInfo()
	info.Sites = []status.Site{{Name: "<a.test>", Farm: "web"}}
	nodes := []*node.Node{status.HealthyNode(1, "www1", "web"), status.HealthyNode(2, "www2", "web")}
	for _, tc := range []struct {
		hosts    int
		layout   string
		hasSites bool
	}{{1, "", true}, {1, "map", false}, {2, "", false}} {
		view := status.NewView(status.Snapshot(node.NewLiveSet(), nodes[:tc.hosts]), info, status.Now)
		html, err := page.Render(view, url.Values{"as": {tc.layout}})
		has := func(text string) bool { return bytes.Contains(html, []byte(text)) }
		if err != nil || !has("<h2>&lt;a.test&gt;") || has(`id="sites"`) != tc.hasSites || has(`id="routes"`) == tc.hasSites {
			t.Errorf("%+v: %v:\n%s", tc, err, html)
		}
	}
}
