package pages

import (
	"math"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/health"
	"backhand/gossip"
	"backhand/proxy"
	"backhand/status"
)

func TestWhichRequestsAreForOnePage(t *testing.T) {
	for _, tc := range []struct {
		a, b string
		want bool
	}{
		{"/items/7", "/items/3f2a", true},
		{"/?p=1&utm=a", "/?p=22", true},
		{"/top-10", "/c99.php", false},
		{"/", "/?id=1", false},
		{"/index.php?route=cart", "/index.php?route=home", false},
	} {
		if got := pageKey(1, "GET", "a", tc.a) == pageKey(1, "GET", "a", tc.b); got != tc.want {
			t.Errorf("%s and %s are one page: %v", tc.a, tc.b, got)
		}
	}
}

func TestMessagesGetNoTokens(t *testing.T) {
	if got := Describe("GET", "http://user:secret@a.test/reset/a1b2/?key=secret"); got != "GET /reset/*/" {
		t.Errorf("got %q", got)
	}
}

func newComponent() *Component {
	c := &Component{opt: Options{Origins: new(health.Origins)}}
	c.farms.Store(&map[string]*farm{})
	return c
}

func TestSuccessAllocatesNothing(t *testing.T) {
	c := newComponent()
	o := &proxy.Outcome{Farm: "web", Method: "GET", Host: "a.test", Target: "/a", Status: 200, Client: netip.IPv6Loopback()}
	if n := testing.AllocsPerRun(10, func() { c.Record(o) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestFailingPagesAreBounded(t *testing.T) {
	c := newComponent()
	for _, code := range []int{200, 500} {
		for i := range 10 * maxFailingPages {
			c.Record(&proxy.Outcome{Farm: "web", Method: "GET", Target: "/" + strings.Repeat("a", i), Status: code, Start: time.Now()})
		}
	}
	if f := c.findFarm("web"); len(f.Failing) != maxFailingPages || f.judge(time.Now(), false, 0) == nil {
		t.Errorf("%d pages are failing, want %d and a problem", len(f.Failing), maxFailingPages)
	}
}

func TestMissingPageIsNoRecoveryUntilAnotherWorks(t *testing.T) {
	f, now := newComponent().findFarm("web"), time.Now()
	check := func(target string, codes ...int) *status.PageProblem {
		for _, code := range codes {
			now = now.Add(roundPause)
			f.addCheck(health.Page{Target: target}, health.PageResult{Status: code}, failure{Since: now, At: now})
		}
		return f.judge(now, true, len(f.passed))
	}
	if check("/old", 200, 500, 500, 500, 404, 302) == nil {
		t.Error("the problem has ended without a success")
	}
	check("/", 200)
	if p := check("/old", 404); p != nil {
		t.Errorf("a removed page keeps the problem %+v", p)
	}
}

func TestLongestReportFitsANote(t *testing.T) {
	theirs, ours := time.Now().Add(time.Hour), time.Now()
	keys := slices.Repeat([]key{math.MaxUint64}, maxAwaited)
	note := report{Farm: strings.Repeat("f", 32), Now: theirs, Awaited: keys, Served: keys, Problem: &status.PageProblem{
		Sites: slices.Repeat([]string{strings.Repeat("a", 253)}, maxNamedSites), Page: strings.Repeat("<", maxLabelBytes),
		Since: theirs.Add(-time.Minute), ServedAt: theirs,
	}}.marshal()
	r, err := parseNote(note, ours)
	if err != nil || len(note) > gossip.MaxNote || ours.Sub(r.Problem.Since) != time.Minute {
		t.Errorf("%d bytes give %+v, %v", len(note), r.Problem, err)
	}
}

func FuzzParseNote(f *testing.F) {
	now := time.Now()
	f.Add(report{Farm: "web", Now: now, Failed: 1, Problem: &status.PageProblem{Since: now}}.marshal())
	f.Fuzz(func(t *testing.T, note []byte) {
		if r, err := parseNote(note, now); err == nil && r.Problem != nil && r.Problem.Since.After(now) {
			t.Errorf("the problem begins in the future: %+v", r.Problem)
		}
	})
}

func FuzzKnownPagesSurviveARestart(f *testing.F) {
	f.Add([]byte("damaged"), "/a/1?b=c")
	f.Fuzz(func(t *testing.T, file []byte, target string) {
		before, after, k := new(markTable), new(markTable), pageKey(1, "GET", "a", target)
		before.unmarshal(file)
		before.set(k, wasServed|hasFailed)
		after.unmarshal(before.marshal())
		if got := after.get(k); got != wasServed {
			t.Errorf("%s has the marks %d", Describe("GET", target), got)
		}
	})
}
