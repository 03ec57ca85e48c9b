package status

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
)

func TestSitesOfOneFarmHaveTheirOwnState(t *testing.T) {
	v := View{
		Now: now, Nodes: 1, AllFarms: []FarmFigures{{Name: "web", Label: "a.test, b.test and 1 more", Members: 1, CanServe: 1}},
		Sites: []Site{
			{Name: "a.test", Farm: "web", ServedAt: now.Add(-time.Hour), Copies: new(7)},
			{Name: "www.b.test", Farm: "web"},
			{Name: "c.test", Farm: "web", IsPart: true},
		},
		Certificates: []Certificate{{Names: []string{"a.test"}, Until: now.AddDate(0, 0, 30)}, {Names: []string{"c.test"}, Missing: true}},
		Verdict:      Verdict{Causes: []Cause{{Level: finding.LevelErrors, Farm: "web", Alert: AlertFarm, Sites: []string{"b.test"}}}},
	}
	var got []string
	for _, l := range v.siteLines() {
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
	templates, err := parseTemplates()
	if err != nil {
		t.Fatal(err)
	}
	info := sampleInfo()
	info.Sites = []Site{{Name: "<a.test>", Farm: "web"}}
	nodes := []*node.Node{healthyNode(1, "www1", "web"), healthyNode(2, "www2", "web")}
	for _, tc := range []struct {
		hosts    int
		layout   string
		hasSites bool
	}{{1, "", true}, {1, "map", false}, {2, "", false}} {
		view := &cachedView{View: NewView(snapshot(node.NewLiveSet(), nodes[:tc.hosts]), info, now)}
		html, err := page{cachedView: view, Options: parsePageOptions(url.Values{"as": {tc.layout}})}.render(templates)
		has := func(text string) bool { return bytes.Contains(html, []byte(text)) }
		if err != nil || !has("<h2>&lt;a.test&gt;") || has(`id="sites"`) != tc.hasSites || has(`id="routes"`) == tc.hasSites {
			t.Errorf("%+v: %v:\n%s", tc, err, html)
		}
	}
}
