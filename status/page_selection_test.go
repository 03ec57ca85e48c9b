package status_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/status"
)

func wantNoTexts(t *testing.T, where, text string, all ...string) {
	t.Helper()
	for _, unwanted := range all {
		if strings.Contains(text, unwanted) {
			t.Errorf("%s has %q", where, unwanted)
		}
	}
}

func TestSiteNarrowsThePage(t *testing.T) {
	s := status.NewTwoSiteCluster()
	s.AddNode("lb2").Stats.Dispatched = 4
	s.Node("lb").Stats.Dispatched = 60
	s.SetTraffic("lb2", "wiki", 4, 0, time.Millisecond)
	s.SetDown("www3", "connect: connection refused")
	s.Advance(12)
	const idle = " · load 0.50 · CPU 7% · memory 25%"
	if d := cmp.Diff([]string{
		"lb2 4.0/s" + idle,
		"50% www1 wiki.example.com requests use 25% free 75% 2.0/s" + idle,
		"50% www2 wiki.example.com requests use 25% free 75% 2.0/s" + idle,
	}, mapLines(s, t, "?farm=wiki")); d != "" {
		t.Error(d)
	}
	for _, query := range []string{"?farm=wiki", "?farm=wiki&as=table"} {
		page := getPage(s, query)
		status.WantTexts(t, query, page, "<dd>4.0</dd>", `data-route="wiki.example.com/"`, "but www3 is down", `farm=web">www.example.com</a>`)
		wantNoTexts(t, query, page, `data-route="/"`, `data-farm="web"`, `class="bad open"`)
	}
}

func TestUnknownSelectionIsPointedOut(t *testing.T) {
	s := status.NewTwoSiteCluster()
	status.WantTexts(t, "the page", getPage(s, "?route=/cart"), "No site or route has this name")
	wantNoTexts(t, "the page of a site", getPage(s, "?farm=wiki"), "No site or route")
}

func TestHostNarrowsThePage(t *testing.T) {
	s := status.NewTwoSiteCluster()
	s.Info.History.Add(status.Event{At: s.Now, Member: "www1", State: "reload"})
	s.Info.History.Add(status.Event{At: s.Now, Member: "www3", State: "upgrade"})
	page := getPage(s.Advance(1), "?member=www3")
	status.WantTexts(t, "the page", page, "<b>Upgrade</b>", `data-route="/"`, "more values")
	wantNoTexts(t, "the page", page, "<b>Reload</b>", `data-farm="wiki"`, `data-route="wiki`, "CPU speed")
	status.WantTexts(t, "all values", getPage(s, "?member=www3&all=values"), "CPU speed")
}

func TestStaticServersWithOneNameAreToldApart(t *testing.T) {
	s := status.NewSimCluster(1)
	s.Physicals = []node.Physical{status.Physical("web", "app1", "http://10.58.9.1/"), status.Physical("wiki", "app1", "http://10.58.9.2/")}
	lines := slices.DeleteFunc(mapLines(s.Advance(2), t, ""), func(line string) bool { return !strings.Contains(line, "app1") })
	if len(lines) != 2 || !strings.Contains(lines[0], "at 10.58.9.1") || !strings.Contains(lines[1], "at 10.58.9.2") {
		t.Errorf("the map has %q", lines)
	}
	const second = "?member=app1&at=10.58.9.2%3A80"
	status.WantTexts(t, "the map", getPage(s, ""), strings.ReplaceAll(second, "&", "&amp;"))
	_, details, _ := strings.Cut(getPage(s, second), `id="one"`)
	if !strings.Contains(details, "<dd>10.58.9.2:80</dd>") || strings.Contains(details, "<dd>10.58.9.1") {
		t.Errorf("the details are %s", details)
	}
}

func TestSearchFindsWhatThePageSays(t *testing.T) {
	s := status.NewTwoSiteCluster().SetHost("www3", 6, 1)
	s.SetRates("www3", 0, 0)
	s.Node("www3").Stats.Use = node.HostUse{Cores: 4, CPU: 1, Unit: "backup.service"}
	s.Node("www2").Stats.Use = node.HostUse{Cores: 4}
	s.Advance(30)
	for words, want := range map[string]string{"wiki.example.com": ">2 found", "backup": ">1 found", "Avoided": ">1 found", "nothing+else": ">0 found"} {
		status.WantTexts(t, words, getPage(s, "?find="+words), want)
	}
	if first := mapLines(s, t, "?find=backup")[1]; !strings.Contains(first, "www3") {
		t.Errorf("the first web server is %q, want the match", first)
	}
}
