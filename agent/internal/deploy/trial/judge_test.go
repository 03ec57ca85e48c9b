package trial

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// page returns a page that the agent has never seen before its counts.
func page(path string, before, others, trial Counts) Page {
	return Page{
		Key: uint64(node.FarmHash(path)), Class: node.ClassOf("GET", "", path), Label: "GET " + path,
		Before: before, Others: others, Trial: trial,
	}
}

func ok(n int) Counts     { return Counts{Succeeded: n} }
func failed(n int) Counts { return Counts{Failed: n} }

var none Counts

func judgeAfter(seconds time.Duration, pages ...Page) rollout.Judgment {
	elapsed := seconds * time.Second
	return Judge(Report{Period: 10*time.Second + elapsed, Pages: pages},
		Progress{Elapsed: elapsed, Timeout: DefaultTimeout, Beat: time.Second})
}

func TestJudge(t *testing.T) {
	home := page("/", ok(50), none, ok(20))
	served := func(p Page) Page { p.Served = true; return p }
	var articles []Page
	for i := range 8 {
		articles = append(articles, page("/blog/"+strings.Repeat("a", i+1), none, none, failed(1)))
	}
	for name, tc := range map[string]struct {
		seconds time.Duration
		pages   []Page
		want    rollout.Verdict
		reason  string
	}{
		"enough successes":    {1, []Page{home}, rollout.Good, "it served 20 requests"},
		"too few so far":      {29, []Page{page("/", ok(2), none, ok(3))}, rollout.Pending, "not served enough"},
		"too few":             {30, []Page{page("/", ok(2), none, ok(3))}, rollout.Thin, "it served 3 requests"},
		"no requests so far":  {7, nil, rollout.Pending, "not served enough"},
		"no requests":         {8, nil, rollout.Thin, "it served 0 requests"},
		"only files succeed":  {5, []Page{page("/", ok(1), none, none), page("/a.css", none, none, ok(99))}, rollout.Pending, ""},
		"a farm of files":     {1, []Page{page("/a.css", none, none, ok(99))}, rollout.Good, ""},
		"an old file":         {1, []Page{home, page("/old.js", ok(99), none, none)}, rollout.Good, ""},
		"a page is missing":   {14, []Page{home, page("/cart", ok(10), none, none)}, rollout.Pending, "not served enough"},
		"it never comes":      {15, []Page{home, page("/cart", ok(10), none, none)}, rollout.Thin, "none for GET /cart"},
		"it may be hanging":   {3, []Page{home, page("/cart", ok(10), ok(8), none)}, rollout.Pending, "not served enough"},
		"it stays elsewhere":  {4, []Page{home, page("/cart", ok(10), ok(8), none)}, rollout.Thin, "none for GET /cart"},
		"it asks for a login": {2, []Page{home, page("/cart", ok(10), none, Counts{Rejected: 2})}, rollout.Pending, ""},
		"it always redirects": {2, []Page{home, page("/go", Counts{Rejected: 9}, none, Counts{Rejected: 1})}, rollout.Good, ""},

		"a broken page":       {3, []Page{home, page("/cart", ok(1), none, failed(5))}, rollout.Bad, "5 of 5 requests for GET /cart"},
		"known from history":  {3, []Page{home, served(page("/cart", none, none, failed(5)))}, rollout.Bad, "GET /cart"},
		"half of a page":      {3, []Page{home, page("/cart", ok(50), ok(9), Counts{Succeeded: 9, Failed: 9})}, rollout.Bad, ""},
		"rare broken pages":   {3, append(articles, home, page("/blog/b", ok(1), none, none)), rollout.Bad, "and other pages"},
		"it breaks all hosts": {3, []Page{page("/", ok(50), failed(20), failed(9))}, rollout.Bad, ""},
		"still warming up":    {2, []Page{page("/", ok(50), none, failed(50))}, rollout.Pending, "has failed"},
		"has warmed up":       {3, []Page{page("/", ok(9999), none, Counts{Succeeded: 2000, Failed: 20})}, rollout.Good, ""},

		"a suspicion lasts":      {119, []Page{home, page("/api/a", ok(1), none, failed(2))}, rollout.Pending, "GET /api/a"},
		"and then convicts":      {120, []Page{home, page("/api/a", ok(1), none, failed(2))}, rollout.Bad, ""},
		"unless most succeed":    {120, []Page{home, page("/api/a", ok(20), none, Counts{Succeeded: 22, Failed: 6})}, rollout.Thin, "too few"},
		"one failure":            {29, []Page{home, page("/api/a", ok(1), none, failed(1))}, rollout.Pending, ""},
		"is no proof":            {30, []Page{home, page("/api/a", ok(1), none, failed(1))}, rollout.Thin, "too few to tell"},
		"its class succeeds":     {2, []Page{home, page("/api/a", ok(1), none, failed(1)), page("/api/b", none, none, ok(1))}, rollout.Good, ""},
		"a request hangs":        {20, []Page{home, page("/api/a", ok(1), none, Counts{Slow: 1})}, rollout.Pending, "delayed"},
		"broken before":          {3, []Page{home, page("/feed", failed(1), none, failed(99))}, rollout.Good, "GET /feed failed, as without"},
		"broken elsewhere":       {3, []Page{home, page("/feed", none, failed(1), failed(99))}, rollout.Good, ""},
		"one new URL fails":      {3, []Page{home, page("/probe", none, none, failed(9))}, rollout.Pending, ""},
		"and may be old":         {120, []Page{home, page("/probe", none, none, failed(20))}, rollout.Thin, "too few to tell"},
		"a new page is broken":   {3, []Page{home, page("/new", none, none, failed(40))}, rollout.Bad, ""},
		"a client sends garbage": {3, []Page{page("/", ok(999), Counts{Succeeded: 5, Failed: 9}, Counts{Succeeded: 12, Failed: 30})}, rollout.Good, ""},
	} {
		if got := judgeAfter(tc.seconds, tc.pages...); got.Verdict != tc.want || !strings.Contains(got.Reason, tc.reason) {
			t.Errorf("%s: got %+v, want the verdict %d and %q", name, got, tc.want, tc.reason)
		}
	}
}

// Each page fails by chance, equally often with and without the release.
func TestChanceFailuresNeverMakeAReleaseBad(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for site := range 1000 {
		pages, shares := make([]Page, 1+random.IntN(12)), []float64{}
		draw := func(i int) Counts {
			if random.Float64() < shares[i] {
				return failed(1)
			}
			return ok(1)
		}
		for i := range pages {
			shares = append(shares, []float64{0, 0, 0.01, 0.05, 0.3, 0.6, 1}[random.IntN(7)])
			pages[i] = page(fmt.Sprintf("/%c/%c", 'a'+i%3, 'a'+i), none, none, none)
			for range 20 { // before the deployment
				pages[i].WasFailing = draw(i).Failed > 0
				pages[i].HasFailed = pages[i].HasFailed || pages[i].WasFailing
				pages[i].Served = pages[i].Served || !pages[i].WasFailing
			}
		}
		perSecond := 1 + random.IntN(20)
		j := rollout.Judgment{Verdict: rollout.Pending}
		for second := time.Duration(-10); j.Verdict == rollout.Pending; second++ {
			for range perSecond {
				switch i := random.IntN(len(pages)); {
				case second <= 0:
					pages[i].Before = pages[i].Before.plus(draw(i))
				case random.IntN(controlInterval) == 0:
					pages[i].Others = pages[i].Others.plus(draw(i))
				default:
					pages[i].Trial = pages[i].Trial.plus(draw(i))
				}
			}
			if second > 0 {
				j = judgeAfter(second, pages...)
			}
		}
		if j.Verdict == rollout.Bad {
			t.Errorf("site %d with the shares %v: %s\n%+v", site, shares, j.Reason, pages)
		}
	}
}

func TestFisherTest(t *testing.T) {
	// Fisher's lady tasting tea gets four cups right, or at least three.
	for want, got := range map[float64]float64{1.0 / 70: fisherTest(0, 4, 4, 0), 17.0 / 70: fisherTest(1, 3, 3, 1), 1: fisherTest(4, 0, 0, 4)} {
		if math.Abs(got-want) > 1e-9 {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

func FuzzJudgeReport(f *testing.F) {
	seed, _ := json.Marshal(Report{time.Minute, []Page{page("/", ok(3), failed(1), Counts{1, 2, 3, 4})}})
	f.Add(seed)
	f.Add([]byte(`{"pages":[{"before":{"succeeded":-9000000000000,"failed":9000000000001},"trial":{"failed":9000000000000000}}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var r Report
		if json.Unmarshal(data, &r) != nil {
			return
		}
		if j := Judge(Merge(r), Progress{Elapsed: time.Hour, Timeout: time.Second, Beat: time.Second}); j.Verdict == rollout.Pending {
			t.Errorf("the trial does not end: %+v", j)
		}
	})
}

func TestSessionsMoveOnlyForAPageThatWasNotServed(t *testing.T) {
	home := page("/", ok(50), none, ok(1))
	for trial, want := range map[Counts]bool{
		none: true, {Rejected: 1}: true, {Rejected: maxLoginRedirects}: false, failed(1): true, ok(1): false,
	} {
		account := page("/account", ok(20), none, trial)
		got := judgeAfter(1, home, account).WantedSessions
		if got&^wantedBit(account.Key) != 0 || got != 0 != want {
			t.Errorf("after %+v, the wanted sessions are %b", trial, got)
		}
	}
}
