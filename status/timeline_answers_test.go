package status_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/status"
	"backhand/status/history"
)

func readHour(s *status.SimCluster, q status.TimelineQuery) status.Timeline {
	q.Since = s.Now.Add(-time.Hour)
	return status.NewTimeline(s.Info, q, s.Now)
}

// serveKinds advances the cluster while /product/* of the farm web, and /post/* of wiki, take so many
// milliseconds.
func serveKinds(s *status.SimCluster, seconds int, product, post float64) {
	for range seconds {
		s.Info.History.AddCosts(history.Costs{
			{Farm: "web", Site: "www.example.com", Name: "/product/*"}: {Pages: 1, Millis: product, IsCommon: true},
			{Farm: "wiki", Site: "wiki.example.com", Name: "/post/*"}:  {Pages: 1, Millis: post, IsCommon: true},
		})
		s.Advance(1)
	}
}

func release(s *status.SimCluster, farm, version, verdict string, hosts ...string) {
	for _, host := range hosts {
		s.Info.History.Add(status.Event{At: s.Now, Member: host, Farm: farm, State: "deploy", Why: "release " + version + " " + verdict})
	}
}

func TestBeforeIsTheUsualTimeBeforeTheFarmsOwnRelease(t *testing.T) {
	s := status.NewTwoSiteCluster().SetPages(60, 0, 0)
	serveKinds(s, 180, 170, 50)
	serveKinds(s.SetPages(60, 60, 2*time.Second), 180, 2170, 50)
	serveKinds(s.SetPages(60, 0, 0), 180, 170, 50)
	release(s, "web", "v2", "is slow", "www1", "www2")
	s.Info.Releases = []status.Release{{Farm: "web", Member: "www1", Version: "v2", Began: s.Now, Ended: s.Now}}
	serveKinds(s.SetPages(60, 60, 410*time.Millisecond), 3, 410, 50)
	release(s, "wiki", "b7", "is good", "www1")
	serveKinds(s, 120, 410, 60)

	timeline := readHour(s, status.TimelineQuery{})
	var rows, sentences []string
	for _, k := range timeline.Costs.Kinds {
		rows = append(rows, fmt.Sprintf("%s %.2f %.2f %s", k.Name, k.Mean, k.MeanBefore, k.Version))
	}
	if want := []string{"/product/* 0.41 0.17 v2", "/post/* 0.06 0.05 b7"}; !slices.Equal(rows, want) {
		t.Errorf("the table has %q, want %q", rows, want)
	}
	for _, e := range timeline.Entries {
		sentences = append(sentences, e.Text+" "+e.Note)
	}
	all := strings.Join(sentences, "\n")
	status.WantTexts(t, "the entries", all, "after the deployment of v2. Before it, www.example.com/product/* took 170 ms.",
		"v2 of web was deployed on www1, www2. It was judged slow on www1, www2.", "b7 of wiki was deployed on www1.")
	if n := strings.Count(all, "was deployed"); n != 2 {
		t.Errorf("%d releases in:\n%s", n, all)
	}
	for kind, mean := range status.MeansBeforeRelease(s.Info, "web", s.Now) {
		if kind.Name != "/product/*" || mean != timeline.Costs.Kinds[0].MeanBefore {
			t.Errorf("deploy gets %v s for %+v", mean, kind)
		}
	}
}

// newSlowBlog returns a farm with two sites, one of which was slow from three minutes ago until one.
func newSlowBlog() *status.SimCluster {
	s := status.NewSimCluster(3)
	serve := func(seconds int, took time.Duration) {
		front, usual, level := s.Node("lb"), uint64(node.LevelOf(50*time.Millisecond)), uint64(node.LevelOf(took))
		if front.Pages == nil {
			front.Pages = []node.PageCount{{Farm: "web", Name: "shop.example", Series: 1, IsNew: true}, {Farm: "web", Name: "blog.example", Series: 2, IsNew: true}}
		}
		for range seconds {
			front.Pages[0].Add(node.PageTally{Pages: 2, Timed: 2, Compared: 2, Levels: 2 * usual})
			blog := node.PageTally{Pages: 1, Timed: 1, Compared: 1, Levels: level}
			if level > usual {
				blog.Slow, blog.SlowLevels, blog.UsualLevels = 1, level, usual
			}
			front.Pages[1].Add(blog)
			s.Advance(1)
		}
	}
	serve(15+4*60, 50*time.Millisecond)
	serve(2*60, time.Second)
	serve(60, 50*time.Millisecond)
	return s
}

func TestReportCoversOnlyItsSiteAndPeriod(t *testing.T) {
	s := newSlowBlog()
	for _, tt := range []struct {
		site     string
		ago      time.Duration
		headline string
		pages    uint64
	}{
		{"", 0, "blog.example: slow once, for 2 min. No page failed.", 3 * 435},
		{"WWW.Shop.example", 0, "shop.example: never slow. No page failed.", 2 * 435},
		{"web", 0, "blog.example: slow once, for 2 min. No page failed.", 3 * 435},
		{"blog.example", 2 * time.Minute, "blog.example: slow once, for 60 s. No page failed.", 315},
		{"blog.example", 4 * time.Minute, "blog.example: never slow. No page failed.", 195},
	} {
		q := status.TimelineQuery{Site: tt.site}
		if tt.ago > 0 {
			q.Until = s.Now.Add(-tt.ago)
		}
		got, pages := readHour(s, q), uint64(0)
		for _, site := range got.Sites {
			pages += site.Pages
		}
		if got.Headline != tt.headline || pages != tt.pages {
			t.Errorf("%+v: got %q and %d pages", tt, got.Headline, pages)
		}
	}
}

func TestHostsListHasOnlyWhatConcernsIt(t *testing.T) {
	s := status.NewSimCluster(3).SetPages(60, 0, 0)
	s.SetRates(s.AddNode("git1", "forge").Name, 1, 0)
	for _, name := range []string{"www1", "www2", "www3"} {
		s.SetPagesAt(name, 20, 0, 0)
	}
	s.Advance(60).SetPagesAt("www2", 20, 20, time.Second).Advance(60).SetPagesAt("www2", 20, 0, 0).Advance(30)
	s.SetDown("git1", "connect: connection refused")
	s.Advance(20)
	const spell, down = "but only on www2", "git1 was down for forge"
	status.WantTexts(t, "the list of www2", getPage(s, "?member=www2"), spell, `class="late"`)
	status.WantTexts(t, "the list of git1", getPage(s, "?member=git1"), down)
	wantNoTexts(t, "the list of www1", getPage(s, "?member=www1"), spell, down)
	status.WantTexts(t, "the past", getPage(s, fmt.Sprint("?when=", s.Now.Add(-80*time.Second).Unix())), "It was slow, and the others were not.")
}

func TestPastShowsNothingOfThePresent(t *testing.T) {
	s := newSlowNight()
	s.SetDown("www1", "connect: connection refused")
	s.Advance(3)
	past := getPage(s, fmt.Sprint("?member=www1&refresh=0&when=", s.Now.Add(-2*time.Minute).Unix()))
	status.WantTexts(t, "the past", past, "<title>The past: ", "Back to now")
	wantNoTexts(t, "the past", past, "Visitors are served", `id="problems"`, `id="one"`, "backhand drain", "spare member")
	wantNoTexts(t, "the future", getPage(s, fmt.Sprint("?when=", s.Now.Add(time.Hour).Unix())), "as it was:")
	status.WantTexts(t, "a gap", getPage(s, fmt.Sprint("?when=", s.Now.Add(-time.Hour).Unix())),
		fmt.Sprint(`when=`, status.Now.Truncate(time.Minute).Unix()+1, `">Later`))
}

func TestFullPoolIsToldFromFullCPUs(t *testing.T) {
	const wait = "15 requests wait at php8.2-fpm.sock, whose 5 workers are busy"
	for name, tt := range map[string]struct {
		idle   float64
		isSlow bool
		want   string
	}{
		"a small pool":    {0.9, false, ". Its CPUs are 90% free. If the database is quick, raise pm.max_children."},
		"full CPUs":       {0.05, false, ". Its CPUs are full, so more workers would not help."},
		"a slow database": {0.9, true, ". Its CPUs are 90% free. Requests have not risen, so check the database first, and only then pm.max_children."},
	} {
		s := status.NewSimCluster(3).SetPages(60, 0, 0).Advance(90)
		n := s.Node("www2")
		n.Stats.CPUIdle, n.Stats.Use = tt.idle, node.HostUse{Cores: 4, Pool: node.Pool{Socket: "php8.2-fpm.sock", Waiting: 15, Workers: 5}}
		if tt.isSlow {
			s.SetPages(60, 60, 3*time.Second)
		}
		page := getPage(s.Advance(20), "")
		status.WantTexts(t, name, page, wait+tt.want, "www2: up to 15 requests waited at php8.2-fpm.sock, whose 5 workers were busy")
		if v := s.View().Verdict; tt.isSlow != (len(v.Causes) > 0) || (tt.isSlow && !strings.Contains(v.Causes[0].Explanation, "on www2, "+wait)) {
			t.Errorf("%s: the verdict is %+v", name, v)
		}
		n.Stats.Use.Pool = node.Pool{}
		wantNoTexts(t, name+", afterwards", getPage(s.Advance(60), ""), wait)
		status.WantTexts(t, name+", in the past", getPage(s, fmt.Sprint("?when=", s.Now.Add(-70*time.Second).Unix())), "Up to 15 requests waited")
	}
}

func TestFullPoolThatFinishesNothingGetsNoAdviceToGrow(t *testing.T) {
	s := status.NewSimCluster(3).SetPages(60, 0, 0).Advance(90)
	n := s.Node("www2")
	n.Stats.CPUIdle, n.Stats.Use = 0.9, node.HostUse{Cores: 4, Pool: node.Pool{Socket: "php8.2-fpm.sock", Waiting: 15, Workers: 5}}
	service := &n.Services[0]
	service.Detailed, service.InFlight, service.Working, service.Completions = true, 20, 20, 0
	page := getPage(s.Advance(8), "")
	status.WantTexts(t, "the page", page, "No request finishes")
	wantNoTexts(t, "the page", page, "max_children")
}

func TestMissingPeakHasItsReason(t *testing.T) {
	s := status.NewSimCluster(3)
	s.Physicals = []node.Physical{status.Physical("reports", "app01", "http://10.58.9.1/")}
	s.SetTraffic("lb", "reports", 1, 0, time.Millisecond)
	status.WantTexts(t, "the page", getPage(s.Advance(120), ""), "whether reports would survive the loss of a web server: set the capacity",
		"whether web would survive the loss of a web server: that takes ten minutes")
}
