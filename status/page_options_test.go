package status

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
)

func TestTheTableSortsAndFiltersByItsQuery(t *testing.T) {
	v := newEventfulCluster(120, 30).view()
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

func TestCommandsRequireShellSafeNames(t *testing.T) {
	for name, want := range map[string]string{"www3": "backhand drain www3 --wait", "a;id": "", "$(id)": "", "--force": "", "*": "", "a b": "", "": ""} {
		if got := strings.Join(Row{Name: name, Farm: "web", State: Up}.suggestedCommands(), ""); got != want {
			t.Errorf("%q: got commands %q, want %q", name, got, want)
		}
	}
}

func TestTilesTrimCommonAffixes(t *testing.T) {
	for names, want := range map[string]string{
		"web-1 web-2": "web-1", "shop-web-01.example.org shop-web-02.example.org": "01", "a.example.org .example.org": "a", "the-same-name the-same-name": "name",
	} {
		a, b, _ := strings.Cut(names, " ")
		if front, back := commonAffixLengths([]string{a, b}); a[front:len(a)-back] != want {
			t.Errorf("%s: got %s, want %s", names, a[front:len(a)-back], want)
		}
	}
}

func TestExplainAcceptsPathsAndURLs(t *testing.T) {
	h := NewHandler(Config{Source: sampleSource, Now: fixedNow, Explain: func(host, target string, client netip.Addr) Explanation {
		return Explanation{Answer: fmt.Sprint("[", host, " ", target, " ", client, "]"), Stages: []candidacy.Stage{{Step: "byAge", Dropped: []candidacy.Mark{{Name: "www3", Note: "old"}}}}}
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
	at, asked := now, 0
	h := NewHandler(Config{Now: func() time.Time { return at }, Source: func() (*node.Snapshot, Info) { asked++; return sampleSource() }})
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
	s := newEventfulCluster(494, 20)
	h := NewHandler(Config{Source: s.source, Now: s.clock})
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
	if err := newEventfulCluster(14, 40).view().WriteWatch(&b, 100, 24); err != nil {
		t.Fatal(err)
	}
	checkGolden(t, "watch.txt", []byte(b.String()))
}

func TestUrgentCertificatesAreShownFirst(t *testing.T) {
	s := newSimCluster(1).advance(1)
	s.info.Certificates = slices.Repeat([]Certificate{{Names: []string{"well.test"}, Until: now.AddDate(0, 1, 0)}}, 1000)
	s.info.Certificates[700].Error = "the authority says no"
	var terminal strings.Builder
	if err := s.view().WriteTable(&terminal, 0); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{terminal.String(), string(render(t, s.view(), ""))} {
		if strings.Count(text, "well.test") != 5 || !strings.Contains(text, "the authority says no") || !strings.Contains(text, "995 more") {
			t.Errorf("%.2000s", text)
		}
	}
}

// FuzzPageOptions checks that every query renders a page, and that the page's links preserve its
// options.
func FuzzPageOptions(f *testing.F) {
	v := injectionView()
	for _, q := range []string{"as=table&sort=-&page=99999999999999999999", "refresh=+5&only=x", "find=%22><script>&member=%ff&all=events"} {
		f.Add(q)
	}
	f.Fuzz(func(t *testing.T, query string) {
		if n := len(elements(t, render(t, v, query))["script"]); n != 1 {
			t.Fatalf("got %d scripts, want 1", n)
		}
		q, _ := url.ParseQuery(query)
		q.Del("url")
		if c := parsePageOptions(q); parsePageOptions(c.QueryWithout("")) != c {
			t.Fatalf("round trip of %+v: got %+v", c, parsePageOptions(c.QueryWithout("")))
		}
	})
}

// BenchmarkTenViewers measures the status work that an agent with 300 members does per second: it
// records one sample and serves ten open status pages.
func BenchmarkTenViewers(b *testing.B) {
	s := newEventfulCluster(294, 900)
	h := NewHandler(Config{Source: s.source, Now: s.clock})
	for name, queries := range map[string][]string{
		"none": nil, "alike": slices.Repeat([]string{""}, 10),
		"all different": {"", "member=www6", "member=api3", "only=lost", "find=north", "find=www2", "all=events", "as=table", "as=table&sort=busy", "as=table&page=2"},
	} {
		b.Run(name, func(b *testing.B) {
			began := cpuTime(b)
			for b.Loop() {
				s.advance(1)
				for _, q := range queries {
					serveRequest(h, "GET", "/backhand/?live&"+q)
				}
			}
			b.ReportMetric(100*(cpuTime(b)-began).Seconds()/float64(b.N), "%core")
		})
	}
}

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkClients measures the per-request cost of counting client traffic for beats.
func BenchmarkClients(b *testing.B) {
	c, o, began := new(clientCounters), sampleObservation(), cpuTime(b)
	for b.Loop() {
		c.observe(&o)
	}
	b.ReportMetric(float64(cpuTime(b)-began)/float64(b.N), "cpu-ns/op")
}
