package status_test

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/status"
	"backhand/status/page"
	"backhand/status/term"
)

func TestTheTableSortsAndFiltersByItsQuery(t *testing.T) {
	v := status.NewEventfulCluster(120, 30).View()
	for query, want := range map[string]string{
		"":                        "www6 api3 www5",
		"sort=nonsense&page=-4":   "www6 api3 www5",
		"sort=name&find=WWW":      "www1 www2 www3",
		"sort=-name":              "www120 www119 www118",
		"sort=errors":             "api3 api1 api2",
		"sort=name&page=99":       "www94 www95 www96",
		"only=aside":              "www9",
		"find=south+www12":        "www120",
		"only=lost&find=nobodies": "",
	} {
		var got []string
		for _, tr := range elements(t, render(t, v, "as=table&"+query))["tr"][1:] {
			got = append(got, attr(tr, "data-name"))
		}
		if first := strings.Join(got[:min(3, len(got))], " "); first != want {
			t.Errorf("?%s: %s, want %s", query, first, want)
		}
	}
}

func TestExplainAcceptsPathsAndURLs(t *testing.T) {
	h := page.NewHandler(page.Config{Source: status.SampleSource, Now: status.FixedNow, Explain: func(host, target string, client netip.Addr) page.Explanation {
		return page.Explanation{Answer: fmt.Sprint("[", host, " ", target, " ", client, "]"), Stages: []candidacy.Stage{{Step: "byAge", Dropped: []candidacy.Mark{{Name: "www3", Note: "old"}}}}}
	}})
	for typed, want := range map[string]string{
		"/cart?a=1#top": "[example.com /cart?a=1 127.0.0.1]", " shop.test/cart": "[shop.test /cart ", "https://shop.test": "[shop.test / ",
		"/": "dropped: www3 (old)", "/%zz": "Invalid URL",
	} {
		if page := serveRequest(h, "GET", "/backhand/?url="+url.QueryEscape(typed)).Body.String(); !strings.Contains(page, want) {
			t.Errorf("%q: the page has no %q", typed, want)
		}
	}
}

func TestLivePagesShareCachedView(t *testing.T) {
	at, asked := status.Now, 0
	h := page.NewHandler(page.Config{Now: func() time.Time { return at }, Source: func() (*node.Snapshot, status.Info) { asked++; return status.SampleSource() }})
	var got []int
	for _, query := range []string{"live", "live&member=www1", "", "live&as=table", "live"} {
		serveRequest(h, "GET", "/backhand/?"+query)
		got, at = append(got, asked), at.Add(450*time.Millisecond)
	}
	if !slices.Equal(got, []int{1, 1, 2, 2, 3}) {
		t.Error(got)
	}
}

func TestPageWith500MembersIsUnder100KiB(t *testing.T) {
	s := status.NewEventfulCluster(494, 20)
	h := page.NewHandler(page.Config{Source: s.Source, Now: s.Clock})
	size := func(name string) int { return serveRequest(h, "GET", "/backhand/"+name).Body.Len() }
	files := size("style.css") + size("page.js") + size("icon.svg")
	for _, query := range []string{"?", "?member=www6", "?as=table", "?find=www1&only=up"} {
		t.Logf("%s: %d bytes, plus %d for styles, script and icon", query, size(query), files)
		if size(query)+files >= 100<<10 {
			t.Errorf("%s is too large", query)
		}
	}
}

func TestWatchFitsTheTerminal(t *testing.T) {
	var b strings.Builder
	if err := term.WriteWatch(status.NewEventfulCluster(14, 40).View(), &b, 100, 24); err != nil {
		t.Fatal(err)
	}
	status.CheckGolden(t, "watch.txt", []byte(b.String()))
}

func TestUrgentCertificatesAreShownFirst(t *testing.T) {
	s := status.NewSimCluster(1).Advance(1)
	s.Info.Certificates = slices.Repeat([]status.Certificate{{Names: []string{"well.test"}, Until: status.Now.AddDate(0, 1, 0)}}, 1000)
	s.Info.Certificates[700].Error = "the authority says no"
	var terminal strings.Builder
	if err := term.WriteTable(s.View(), &terminal, 0); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{terminal.String(), string(render(t, s.View(), ""))} {
		if strings.Count(text, "well.test") != 5 || !strings.Contains(text, "the authority says no") || !strings.Contains(text, "995 more") {
			t.Errorf("%.2000s", text)
		}
	}
}

// FuzzPageOptions checks that every query renders a page.
func FuzzPageOptions(f *testing.F) {
	v := injectionView()
	for _, q := range []string{"as=table&sort=-&page=99999999999999999999", "refresh=+5&only=x", "find=%22><script>&member=%ff&all=events"} {
		f.Add(q)
	}
	f.Fuzz(func(t *testing.T, query string) {
		if n := len(elements(t, render(t, v, query))["script"]); n != 1 {
			t.Fatalf("got %d scripts, want 1", n)
		}
	})
}

// BenchmarkTenViewers measures the status work that an agent with 300 members does per second: it
// records one sample and serves ten open status pages.
func BenchmarkTenViewers(b *testing.B) {
	s := status.NewEventfulCluster(294, 900)
	h := page.NewHandler(page.Config{Source: s.Source, Now: s.Clock})
	for name, queries := range map[string][]string{
		"none": nil, "alike": slices.Repeat([]string{""}, 10),
		"all different": {"", "member=www6", "member=api3", "only=lost", "find=north", "find=www2", "all=events", "as=table", "as=table&sort=busy", "as=table&page=2"},
	} {
		b.Run(name, func(b *testing.B) {
			began := status.CPUTime(b)
			for b.Loop() {
				s.Advance(1)
				for _, q := range queries {
					serveRequest(h, "GET", "/backhand/?live&"+q)
				}
			}
			b.ReportMetric(100*(status.CPUTime(b)-began).Seconds()/float64(b.N), "%core")
		})
	}
}
