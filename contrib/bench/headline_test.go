package main

import (
	"encoding/json"
	"encoding/xml"
	"flag"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the manual's table and chart from headline.json")

func TestPublishedHeadline(t *testing.T) {
	const root = "../.."
	read := func(name string) []byte {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	var h headline
	err := json.Unmarshal(read(headlineFile), &h)
	if err == nil && *rewrite {
		err = h.publish()
	}
	if err != nil {
		t.Fatal(err)
	}
	files, err := h.renderFiles(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{pageFile, chartFile} {
		if string(read(name)) != files[name] {
			t.Errorf("%s disagrees with %s: run go test -C contrib/bench -run PublishedHeadline . -rewrite", name, headlineFile)
		}
	}
	if err := xml.Unmarshal(read(chartFile), new(struct{})); err != nil {
		t.Errorf("%s: %v", chartFile, err)
	}
	h.Rows = h.Rows[1:]
	if _, err := h.renderFiles(root); err == nil {
		t.Error("an incomplete result can be published")
	}
}

func TestHeadlineTable(t *testing.T) {
	type values = map[string]float64
	var b bench
	add := func(row string, rep int, mine, theirs values) {
		b.samples = append(b.samples,
			sample{Row: row, Test: siteTest, Proxy: backhandName, Rep: rep, Values: mine},
			sample{Row: row, Test: siteTest, Proxy: "haproxy", Rep: rep, Values: theirs})
	}
	plain := values{"cpu": 10, "front": 10}
	add(siteRow, 0, values{"cpu": 9}, plain)
	add(siteAgentsRow, 0, values{"cpu": 20, "front": 11, "refusals": 0, "share-a": 60, "share-b": 40}, plain)
	add(siteAgentsRow, 1, values{"cpu": 30, "front": 13, "refusals": 4, "share-a": 30, "share-b": 70}, plain)
	add(siteCompressRow, 0, values{"cpu": 30, "body": 700}, values{"cpu": 20, "body": 800})
	add(siteHostsRow, 0, values{"cpu": 13, "hops": 17}, plain)
	got := b.headline().formatTable()
	for _, want := range []string{
		"static servers | 0.90 ", "to agents | 1.20 [1.10-1.30]", "members' agents | 2.50 [2.00-3.00]",
		"gzip | 1.50 [1.50-1.50] | 700 | 800 |", "2.00 [0.00-4.00] refusals", "served 65.0 ", "other 35.0 ",
		"HAProxies | 1.30 ", "identical hosts, 17.00 ",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func TestRecordHops(t *testing.T) {
	const after = decisions + `{member="host0"} 30` + "\n" + decisions + `{member="host1"} 10`
	s := sample{Values: map[string]float64{}}
	s.Load.Requests = 40
	err := s.recordHops([]string{"", decisions + `{member="host0"} 30`}, []string{after, after})
	if got := s.Values["hops"]; err != nil || got != 25 {
		t.Errorf("got %v hops, %v; want 25", got, err)
	}
	if s.recordHops([]string{"", after}, []string{after, after}) == nil {
		t.Error("no error although a host had no requests")
	}
}

const scrape = `# TYPE backhand_decision_total counter
backhand_decision_total{member="a",route="/"} 160
backhand_decision_total{member="b",route="/"} 50
backhand_refusals_total{route="/"} 30
backhand_member_refusals_total{member="a"} 30
`

func TestRecordBalancing(t *testing.T) {
	s := sample{Values: map[string]float64{}}
	err := s.recordBalancing(`backhand_decision_total{member="a",route="/"} 10`, scrape)
	if want := map[string]float64{"refusals": 15, "share-a": 75, "share-b": 25}; err != nil || !maps.Equal(s.Values, want) {
		t.Errorf("got %v, %v; want %v", s.Values, err, want)
	}
	if s.recordBalancing(scrape, scrape) == nil {
		t.Error("no error although no request was counted")
	}
}

func FuzzSumSeries(f *testing.F) {
	f.Add(scrape, "backhand_decision_total", `member="a"`)
	f.Add("x{} NaN\nx{} -1", "x", "")
	f.Fuzz(func(t *testing.T, metrics, name, label string) {
		if part, all := sumSeries(metrics, name, label), sumSeries(metrics, name, ""); !(0 <= part && part <= all) {
			t.Errorf("the sum with the label is %v, and %v without it", part, all)
		}
	})
}

func TestDefaultRun(t *testing.T) {
	if testing.Short() {
		t.Skip("builds backhand, skipped by -short")
	}
	needProxies(t, "nginx,haproxy")
	t.Attr("rerun", "once") // uses real processes; see contrib/tools/rerun
	opt, _, err := parseFlags([]string{"-reps", "1", "-secs", "0.4"}, &logger{t})
	if err != nil {
		t.Fatal(err)
	}
	b, err := newBench(opt, &logger{t})
	if err != nil {
		t.Fatal(err)
	}
	defer b.close()
	b.warmup = 50 * time.Millisecond
	var out strings.Builder
	err = b.finish(b.run(t.Context()), "", &out, nil)
	h := b.headline()
	if err != nil || len(h.Rows) != 5 || !strings.Contains(out.String(), h.formatTable()) {
		t.Fatalf("got error %v and this report, want five layouts:\n%s", err, &out)
	}
	plain, front, both, compressed := h.Rows[0], h.Rows[1], h.Rows[2], h.Rows[3]
	if front.CPU.Median >= both.CPU.Median {
		t.Errorf("the front costs %v alone and %v with its members", front.CPU, both.CPU)
	}
	if compressed.Body > plain.Body*9/10 || compressed.HAProxyBody > plain.HAProxyBody*9/10 {
		t.Errorf("a proxy did not compress:\n%s", &out)
	}
	if hops := h.Hops.Median; hops <= 0 || hops >= 100 {
		t.Errorf("got %v hops per 100 requests to identical hosts, want some but not all", h.Hops)
	}
	if busier, other := h.Shares[0].Median, h.Shares[1].Median; other == 0 || math.Abs(busier+other-100) > .01 {
		t.Errorf("got the shares %v, want two that add up to 100", h.Shares)
	}
}
