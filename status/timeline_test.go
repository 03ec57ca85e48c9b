package status_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/status"
	"backhand/status/history"
	"backhand/status/page"
	"backhand/status/term"
)

// newSlowNight returns a cluster whose pages were slow for two minutes during a backup on db1.
func newSlowNight() *status.SimCluster {
	s := status.NewSimCluster(3).SetPages(60, 0, 0)
	db := s.AddNode("db1")
	db.AnnounceOnly, db.Stats.Use = true, node.HostUse{Cores: 4}
	s.Node("www3").Stats.Use = node.HostUse{Cores: 4, CPU: 1, Unit: "reindex.service"} // it is no news
	s.Advance(180).SetPages(60, 60, 5*time.Second)
	db.Stats.Use, db.Stats.CPUIdle = node.HostUse{Cores: 4, CPU: 1, Unit: "backup.service"}, 0
	s.Advance(120).SetPages(60, 0, 0)
	db.Stats.Use, db.Stats.CPUIdle = node.HostUse{Cores: 4}, 1
	return s.Advance(60)
}

func TestEveryOutputTellsASlowSpell(t *testing.T) {
	const sentence = "Pages of web took 5.0 s instead of 50 ms on all hosts, with no more requests than before."
	const meanwhile = "Meanwhile, backup.service took the CPUs of db1."
	s := newSlowNight()
	for _, query := range []string{"", "?period=24h", "?period=30d", "?farm=web", "?member=www1", "?as=table"} {
		status.WantTexts(t, "the page "+query, getPage(s, query), "web: slow once, for 2 min. No page failed.", "21:36 to 21:38",
			sentence, "<b>"+meanwhile+"</b>", `<rect class="slow"`)
	}
	status.WantTexts(t, "the lanes", getPage(s, ""), "usually 50 ms", `class="late"`, "serves no site", ">backup.service</text>")
	var out strings.Builder
	timeline := status.NewTimeline(s.Info, status.TimelineQuery{Since: s.Now.Add(-time.Hour)}, s.Now)
	if err := term.WriteTimeline(&out, timeline, s.Now, 80); err != nil {
		t.Fatal(err)
	}
	status.WantTexts(t, "the terminal", strings.Join(strings.Fields(out.String()), " "), "21:36 to 21:38 Slow: "+sentence+" "+meanwhile)
}

func TestMomentShowsTheMapAsItWas(t *testing.T) {
	s := newSlowNight()
	at := func(ago time.Duration) string { return fmt.Sprint("?when=", s.Now.Add(-ago).Unix()) }
	during := getPage(s, at(2*time.Minute))
	status.WantTexts(t, "the map of the spell", during, "The map as it was: 21:37:40 to 21:37:50.", "A page took 5.0 s.",
		"Hosts that serve no site", "Busy with other work: backup.service takes its CPUs.", "requests use 25%", `<rect class="chosen"`)
	wantNoTexts(t, "the map before it", getPage(s, at(5*time.Minute)), "backup.service takes", "5.0 s.")
	status.WantTexts(t, "the map of a gap", getPage(s, at(time.Hour)), "lb has no record of this time.")
	wantNoTexts(t, "the page for an invalid time", getPage(s, "?when=-1&period=1y"), "as it was:", "1y")
}

func TestPageShowsOnlyCommonKindsAsText(t *testing.T) {
	s := status.NewSimCluster(3).SetPages(60, 0, 0).Advance(20)
	wantNoTexts(t, "the page without kinds", getPage(s, ""), `id="costs"`)
	s.Info.History.AddCosts(history.Costs{
		{Farm: "web", Name: "/<marquee>"}:   {Pages: 30, Millis: 7500, IsCommon: true},
		{Farm: "web", Name: "/invitations"}: {Pages: 10, Millis: 2500},
	})
	s.Advance(120)
	for _, query := range []string{"", "?period=24h", "?farm=web"} {
		text := getPage(s, query)
		status.WantTexts(t, "the page "+query, text, "&lt;marquee&gt;", "<td>75%</td><td>30</td><td>250 ms</td>", "Others")
		wantNoTexts(t, "the page "+query, text, "<marquee>", "invitations")
	}
}

func TestYoungHistoryFillsTheWidth(t *testing.T) {
	s := newSlowNight()
	for _, period := range []time.Duration{24 * time.Hour, 30 * 24 * time.Hour} {
		timeline := status.NewTimeline(s.Info, status.TimelineQuery{Since: s.Now.Add(-period), FitsRecords: true}, s.Now)
		if length := timeline.Until.Sub(timeline.From); length > time.Hour || timeline.From.After(status.Now) {
			t.Errorf("six minutes of %v are drawn as %v from %v", period, length, timeline.From)
		}
	}
}

func TestSpellCountsItsFailedPages(t *testing.T) {
	s := status.NewSimCluster(3).SetPages(60, 0, 0).Advance(60).SetPages(60, 60, time.Second).Advance(20)
	s.Node("lb").Pages[0].Add(node.PageTally{Pages: 600, Failed: 600})
	e := status.NewTimeline(s.Advance(20).Info, status.TimelineQuery{Since: s.Now.Add(-time.Hour)}, s.Now).Entries[0]
	if e.Level != finding.LevelErrors || !strings.Contains(e.Text, "In those minutes, 600 of ") {
		t.Errorf("got %+v", e)
	}
}

func TestLinksToOtherAgentsKeepTheStatusPort(t *testing.T) {
	s := status.NewSimCluster(1).Advance(1)
	for host, want := range map[string]string{"10.58.4.1:4445": "http://10.58.4.2:4445/", "10.58.4.1:80": "http://10.58.4.2:80/", "lb": "http://10.58.4.2:80/"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://"+host+page.DefaultPrefix, nil)
		r.RemoteAddr = "127.0.0.1:1"
		page.NewHandler(page.Config{Source: s.Source, Now: s.Clock}).ServeHTTP(w, r)
		status.WantTexts(t, "the page at "+host, w.Body.String(), `<a href="`+want)
	}
}

func TestWatchedHostIsNoFront(t *testing.T) {
	s := newSlowNight()
	fronts, watched, _ := strings.Cut(getPage(s, ""), "Hosts that serve no site")
	if strings.Contains(fronts, "<b>db1</b>") || !strings.Contains(watched, "<b>db1</b>") {
		t.Errorf("db1 is not apart from the fronts:\n%s", fronts)
	}
	s.Silent["db1"] = true
	if v := s.Advance(10).View().Verdict; v.Text != "Visitors are served, but db1 is silent" || v.Causes[0].Alert != status.AlertMember {
		t.Errorf("its loss is %+v", v)
	}
}

func TestHiccupsAreNoSpell(t *testing.T) {
	for name, play := range map[string]func(*status.SimCluster){
		"five slow seconds":       func(s *status.SimCluster) { s.SetPages(60, 60, time.Second).Advance(5).SetPages(60, 0, 0).Advance(20) },
		"four slow pages":         func(s *status.SimCluster) { s.SetPages(4, 4, 20*time.Second).Advance(1).SetPages(0, 0, 0).Advance(20) },
		"a third, for 20 seconds": func(s *status.SimCluster) { s.SetPages(60, 20, time.Second).Advance(20).SetPages(60, 0, 0).Advance(60) },
	} {
		s := status.NewSimCluster(3).SetPages(60, 0, 0).Advance(20)
		play(s)
		if s.View().Verdict.Level != finding.LevelWell || len(s.View().Events) > 0 {
			t.Errorf("%s: got %+v and %+v", name, s.View().Verdict, s.View().Events)
		}
	}
}

func TestLostAndRepeatedBeatsCountEachPageOnce(t *testing.T) {
	s := status.NewSimCluster(1)
	front := s.AddNode("lb2")
	for _, c := range []struct {
		series uint32
		isNew  bool
		pages  uint64
	}{
		{1, false, 5000}, // from before this agent has started
		{1, false, 5010},
		{1, false, 5010},
		{1, false, 5100},
		{2, true, 7},
		{2, true, 3}, // impossible
	} {
		front.Pages = []node.PageCount{{Farm: "web", Series: c.series, IsNew: c.isNew, Pages: c.pages}}
		s.Advance(1)
	}
	s.Advance(10)
	if sites := status.NewTimeline(s.Info, status.TimelineQuery{Since: s.Now.Add(-time.Hour)}, s.Now).Sites; sites[0].Pages != 107 {
		t.Errorf("got %+v, want 107 pages", sites)
	}
}

func TestSurvivalErrsTowardCaution(t *testing.T) {
	for _, tt := range []struct {
		name          string
		members       int
		requests, cpu float64 // of each; a worker serves 20 requests a second
		isLearned     bool
		want          string
	}{
		{"room for one more", 3, 36, 0.1, false, "yes"},
		{"close", 3, 44, 0.1, false, "unknown"},
		{"too few workers", 3, 48, 0.1, false, "no"},
		{"a guess of too few workers", 3, 48, 0.1, true, "unknown"},
		{"too few CPUs", 3, 24, 0.6, false, "no"},
		{"workers that were never seen", 3, 36, 0.1, true, "unknown"},
		{"a load that one worker carries", 3, 4, 0.1, true, "yes"},
		{"one host", 1, 4, 0.1, false, "no"},
	} {
		s := status.NewSimCluster(tt.members)
		for _, n := range s.Nodes[1:] {
			s.SetRates(n.Name, tt.requests, 0)
			n.Services[0].Learned, n.Stats.CPUIdle, n.Stats.Use = tt.isLearned, 1-tt.cpu, node.HostUse{Cores: 2, CPU: tt.cpu}
		}
		query := status.TimelineQuery{Since: s.Now}
		if early := status.NewTimeline(s.Advance(5*60).Info, query, s.Now).Peaks; len(early) > 0 {
			t.Errorf("%s: five minutes give %+v", tt.name, early)
		}
		peaks := status.NewTimeline(s.Advance(6*60).Info, query, s.Now).Peaks
		if len(peaks) != 1 || peaks[0].Survives != tt.want {
			t.Errorf("%s: got %+v, want %q", tt.name, peaks, tt.want)
		}
		if spare := s.View().AllFarms[0].Spare; (spare == nil) != (tt.want == "unknown") || (spare != nil && (*spare > 0) != (tt.want == "yes")) {
			t.Errorf("%s: the spare members contradict %q", tt.name, tt.want)
		}
	}
}

func TestSlowDatabaseIsNoPeak(t *testing.T) {
	s := status.NewSimCluster(3).SetPages(60, 0, 0).Advance(11*60).SetPages(60, 60, time.Second)
	for _, n := range s.Nodes[1:] {
		n.Services[0].Mu, n.Services[0].Average = 1, 4
	}
	peaks := status.NewTimeline(s.Advance(11*60).Info, status.TimelineQuery{Since: s.Now.Add(-time.Hour)}, s.Now).Peaks
	if len(peaks) != 1 || peaks[0].Survives != "yes" {
		t.Errorf("got %+v", peaks)
	}
}

func TestShortCrowdIsOneEntryAndNoSafePeak(t *testing.T) {
	s := status.NewSimCluster(3).Advance(11 * 60)
	span := func(from, until int, state, why string) status.Event {
		e := status.Event{At: s.Now.Add(time.Duration(from) * time.Second), Until: s.Now.Add(time.Duration(until) * time.Second), Farm: "web", State: state, Why: why}
		if state != "hanging" {
			e.Diagnosis = "overload"
		}
		return e
	}
	s.Info.StoredEvents = func(time.Time) []status.Event {
		return []status.Event{
			span(-300, -210, "overload", "requests to web rose from 60/s to 600/s, and some waited in a queue"),
			span(-298, -250, "slow", "pages of web took 2.0 s instead of 50 ms, as requests rose from 60/s to 600/s"),
			span(-280, -270, "hanging", "clients give up"), span(-260, -200, "hanging", "clients give up"),
			span(-100, -40, "hanging", "clients give up"),
		}
	}
	timeline := status.NewTimeline(s.Info, status.TimelineQuery{Since: s.Now.Add(-time.Hour)}, s.Now)
	const want = "Pages of web took 2.0 s instead of 50 ms, as requests rose from 60/s to 600/s. Some visitors waited far longer, or gave up."
	if e := timeline.Entries; len(e) != 2 || e[0].Label != "Hanging" || e[1].Text != want || e[1].Until.Sub(e[1].At) != 100*time.Second {
		t.Errorf("the entries are %+v", e)
	}
	if timeline.Peaks[0].Survives != "no" {
		t.Errorf("the peak is %+v", timeline.Peaks[0])
	}
}

func TestDeploymentIsOneEntry(t *testing.T) {
	s := status.NewSimCluster(2).Advance(20)
	for _, host := range []string{"www1", "www2"} {
		for _, step := range []string{"running the command", "checking health", "finished in place", "release v7 is good"} {
			s.Info.History.Add(status.Event{At: s.Advance(3).Now, Member: host, State: "deploy", Why: step})
		}
	}
	entries := status.NewTimeline(s.Info, status.TimelineQuery{Since: s.Now.Add(-time.Hour)}, s.Now).Entries
	if len(entries) != 1 || entries[0].Text != "v7 was deployed on www1, www2." {
		t.Errorf("got %+v", entries)
	}
	status.WantTexts(t, "the page", getPage(s.Advance(10), ""), ">v7</text>")
}

func TestHostileNamesStayTextInTheTimeline(t *testing.T) {
	s := newSlowNight()
	name := status.InjectionName()
	s.AddNode(name, "web").Stats.Disk.Path = name
	s.Node("lb").Pages[0].Name = name[:node.MaxPageSource]
	s.SetPages(60, 60, time.Second).Advance(30)
	for _, query := range []string{"", fmt.Sprint("?when=", s.Now.Unix()-15)} {
		wantNoTexts(t, "the page", getPage(s, query), "<script>alert", "<img", "\x1b", "\u202e")
	}
}

// writeMonth fills a directory with 30 days of history that end at status.Now.
func writeMonth(b *testing.B, dir string, hosts int) {
	store := history.NewStore(func() string { return dir })
	for at := status.Now.Add(-30 * 24 * time.Hour).Truncate(time.Hour); at.Before(status.Now); at = at.Add(time.Minute) {
		if status.Now.Sub(at) > 25*time.Hour && at.Minute() != 0 { // older minutes are not read
			continue
		}
		r := &history.Record{Start: at, Seconds: 60}
		for i := range hosts {
			load := float64((at.Hour()+i)%24) * 2
			r.AddSite(history.Site{Farm: "web", Name: fmt.Sprint("site", i)}, node.PageTally{Pages: 900, Timed: 900, Levels: 900 * 550})
			r.AddFarm(fmt.Sprint("farm", i), history.Farm{Requests: 900, Demand: history.Demand{Seconds: 60, Requests: 900, Work: load}})
			r.AddHost(fmt.Sprint("www", i), history.Host{Role: history.Member, Farms: "web", Seconds: 60, Measured: 60, Busy: load, CPU: load})
		}
		for i := range 20 {
			r.Costs.Add(history.Kind{Farm: "web", Name: fmt.Sprint("/kind", i, "/*")}, history.Cost{Pages: 100, Millis: 9000, IsCommon: true})
		}
		store.Add(r)
		store.Flush()
	}
	if files, _ := os.ReadDir(dir); !slices.ContainsFunc(files, func(f os.DirEntry) bool { return filepath.Ext(f.Name()) == ".hours" }) {
		b.Fatal("no hour was written")
	}
}

func BenchmarkTimeline(b *testing.B) {
	for _, hosts := range []int{10, 100} {
		dir, s := b.TempDir(), status.NewSimCluster(hosts).Advance(1)
		writeMonth(b, dir, hosts)
		s.Info.History.KeepIn(func() string { return dir })
		for _, period := range []string{"15m", "24h", "30d"} {
			b.Run(fmt.Sprint(hosts, " hosts and sites/", period), func(b *testing.B) {
				for b.Loop() {
					w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, page.DefaultPrefix+"?period="+period, nil)
					r.RemoteAddr = "127.0.0.1:1"
					page.NewHandler(page.Config{Source: s.Source, Now: s.Clock}).ServeHTTP(w, r)
					if !strings.Contains(w.Body.String(), "usually 160 ms") {
						b.Fatal(w.Body)
					}
				}
			})
		}
	}
}

func TestOneIncidentIsOneEntry(t *testing.T) {
	type event struct {
		from, until              int // seconds
		member, state, diagnosis string
	}
	for name, tt := range map[string]struct {
		events []event
		want   string // the labels, newest first
	}{
		"a database stops": {[]event{
			{0, 60, "", "errors", "shared"}, {1, 62, "www1", "down", ""}, {2, 63, "www2", "failing", ""}, {70, 90, "", "hanging", ""},
		}, "Errors"},
		"a host dies meanwhile":   {[]event{{0, 60, "", "errors", "shared"}, {9, 50, "www1", "stale", ""}}, "Silent Errors"},
		"a host stays down":       {[]event{{0, 60, "", "errors", "shared"}, {9, 200, "www1", "down", ""}}, "Down Errors"},
		"a host is the cause":     {[]event{{0, 60, "", "errors", "host"}, {1, 60, "www1", "down", ""}}, "Down Errors"},
		"two causes":              {[]event{{0, 60, "", "errors", "release"}, {65, 99, "", "slow", "overload"}}, "Slow Errors"},
		"a page is broken longer": {[]event{{0, 250, "", "errors", "unclear"}, {90, 120, "", "slow", "shared"}}, "Slow Errors"},
		"two outages":             {[]event{{0, 60, "", "errors", "shared"}, {100, 160, "", "errors", "shared"}}, "Errors Errors"},
	} {
		s := status.NewSimCluster(3).Advance(6 * 60)
		at := func(second int) time.Time { return s.Now.Add(time.Duration(second-300) * time.Second) }
		s.Info.StoredEvents = func(time.Time) (all []status.Event) {
			for _, e := range tt.events {
				all = append(all, status.Event{At: at(e.from), Until: at(e.until), Member: e.member, Farm: "web", State: e.state, Diagnosis: e.diagnosis})
			}
			return all
		}
		var labels []string
		for _, e := range status.NewTimeline(s.Info, status.TimelineQuery{Since: at(-9)}, s.Now).Entries {
			labels = append(labels, e.Label)
		}
		if got := strings.Join(labels, " "); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
