package pages

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/health"
	"backhand/gossip"
	"backhand/gossip/pagekey"
	"backhand/proxy"
	"backhand/status"
)

func newComponent() *Component {
	c := &Component{opt: Options{Origins: new(health.Origins)}}
	c.farms.Store(&map[string]*farm{})
	return c
}

// withPage completes an outcome as the proxy does.
func withPage(o *proxy.Outcome) *proxy.Outcome {
	o.Page = pagekey.Of(o.Farm, o.Method, o.Host, o.Target)
	return o
}

func TestSuccessAllocatesNothing(t *testing.T) {
	c := newComponent()
	o := &proxy.Outcome{Farm: "web", Method: "GET", Host: "a.test", Target: "/a", Status: 200, Client: netip.IPv6Loopback()}
	if n := testing.AllocsPerRun(10, func() { c.Record(withPage(o)) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestFailingPagesAreBounded(t *testing.T) {
	c := newComponent()
	for _, code := range []int{200, 500} {
		for i := range 10 * maxFailingPages {
			c.Record(withPage(&proxy.Outcome{Farm: "web", Method: "GET", Target: "/" + strings.Repeat("a", i), Status: code, Start: time.Now()}))
		}
	}
	if f := c.findFarm("web"); len(f.Failing) != maxFailingPages || f.judge(time.Now(), false, 0) == nil {
		t.Errorf("%d pages are failing, want %d and a problem", len(f.Failing), maxFailingPages)
	}
}

// Each row is a series of rounds for three pages, with the state after the last.
func TestRoundsOfChecks(t *testing.T) {
	works := []int{200, 200, 200}
	for name, tc := range map[string]struct {
		rounds  [][]int
		problem string
		finding string
	}{
		"one error":            {[][]int{works, {200, 500, 200}}, "", ""},
		"a lasting error":      {[][]int{works, {200, 500, 200}, {200, 500, 200}}, "500", ""},
		"a page never worked":  {[][]int{{200, 500, 200}, {200, 500, 200}, {200, 500, 200}}, "", ""},
		"nor did a missing":    {[][]int{{404, 200, 200}, {500, 200, 200}, {500, 200, 200}}, "", ""},
		"a removal ends it":    {[][]int{works, {200, 500, 200}, {200, 500, 200}, {200, 404, 200}}, "", "test nothing (GET /1: 404)"},
		"a limit does not":     {[][]int{works, {200, 500, 200}, {200, 500, 200}, {200, 429, 200}}, "500", ""},
		"most are lost":        {[][]int{works, {200, 404, 404}}, "404", ""},
		"and stay lost":        {[][]int{works, {200, 404, 404}, {200, 404, 404}}, "404", ""},
		"and return":           {[][]int{works, {200, 404, 404}, works}, "", ""},
		"one edit after other": {[][]int{works, {200, 404, 200}, {200, 404, 404}}, "", "GET /1: 404, GET /2: 404"},
		"a password":           {[][]int{works, {401, 401, 401}, {401, 401, 401}}, "", "now ask for a password"},
		"an outage behind it":  {[][]int{works, {401, 401, 401}, {502, 502, 502}}, "502", ""},
	} {
		c := newComponent()
		f := c.findFarm("web")
		for _, target := range []string{"/", "/1", "/2"} {
			f.targets = append(f.targets, health.Page{Target: target, Label: "GET " + target})
		}
		for _, codes := range tc.rounds {
			var results []health.PageResult
			for i, code := range codes {
				results = append(results, health.PageResult{Page: f.targets[i], Status: code})
			}
			c.addResults(f, &round{began: time.Now(), results: results})
		}
		problem, findings := cmp.Or(f.judge(time.Now(), true, len(f.passed)), new(status.PageProblem)), f.listCheckFindings("web")
		if strings.Split(problem.Reason, " ")[0] != tc.problem || (findings == nil) != (tc.finding == "") || !strings.Contains(fmt.Sprint(findings), tc.finding) {
			t.Errorf("%s: got %+v and %v", name, problem, findings)
		}
	}
}

func TestOnePageThatHangsIsNoOutage(t *testing.T) {
	c := newComponent()
	f := c.findFarm("web")
	f.targets = []health.Page{{Target: "/"}, {Target: "/a"}}
	f.Past[checkKey(f.targets[1])] = health.Worked
	r := &round{began: time.Now(), results: []health.PageResult{{Page: f.targets[0], Status: 200}}}
	for range 3 {
		r.results = append(r.results, health.PageResult{Page: f.targets[1], Reason: health.ReasonHang})
		c.addResults(f, r)
	}
	if p := f.judge(time.Now(), true, len(f.passed)); p == nil || p.IsOutage {
		t.Errorf("got %+v", p)
	}
}

func TestWhichResponsesAreSuccesses(t *testing.T) {
	for request, want := range map[string]bool{
		"GET 200": true, "GET 304": true, "POST 302": true, "POST 303": true,
		"GET 302": false, "HEAD 303": false, "POST 301": false, "GET 404": false,
	} {
		var method string
		var code int
		if _, err := fmt.Sscan(request, &method, &code); err != nil || IsSuccess(&proxy.Outcome{Method: method, Status: code}) != want {
			t.Errorf("%s: %v, want %v", request, err, want)
		}
	}
}

// Three failures in a minute confirm a fault, unless they never reached the application.
func TestHowLongAFailureIsRemembered(t *testing.T) {
	for _, tc := range []struct {
		failures  int
		isPassing bool
		want      time.Duration
	}{{2, false, doubtTime}, {3, false, expiryTime}, {3, true, confirmTime}} {
		f, now := newComponent().findFarm("web"), time.Now()
		for range tc.failures {
			now = now.Add(confirmTime)
			f.addFailure(1, failure{Since: now, At: now, isPassing: tc.isPassing})
		}
		f.advance(now.Add(tc.want-time.Second), 0, 0)
		before := len(f.Failing)
		f.advance(now.Add(tc.want), 0, 0)
		if before != 1 || len(f.Failing) != 0 || f.ExpiredAt.IsZero() != (tc.want != expiryTime) {
			t.Errorf("%+v: %d and then %d failures, and an expiry at %v", tc, before, len(f.Failing), f.ExpiredAt)
		}
	}
}

func TestPauseBetweenRounds(t *testing.T) {
	now, page := time.Now(), health.Page{Target: "/"}
	for name, tc := range map[string]struct {
		change func(*farm)
		want   time.Duration
	}{
		"calm":             {func(*farm) {}, calmPause},
		"only errors":      {func(f *farm) { clear(f.results) }, slowPause},
		"a client's error": {func(f *farm) { f.isInDoubt.Store(true); f.doubtPause = roundPause }, roundPause},
		"a first refusal":  {func(f *farm) { f.hasRefused.Store(true) }, quickPause},
		"a further one":    {func(f *farm) { f.hasRefused.Store(true); f.refusalAt = now.Add(-time.Minute) }, calmPause},
		"a new failure":    {func(f *farm) { f.Failing[checkKey(page)] = failure{Since: now.Add(-time.Minute)} }, quickPause},
		"an old failure":   {func(f *farm) { f.Failing[checkKey(page)] = failure{Since: now.Add(-time.Hour)} }, roundPause},
	} {
		f := newComponent().findFarm("web")
		f.targets, f.results[checkKey(page)] = []health.Page{page}, health.PageResult{Meaning: health.Works}
		tc.change(f)
		if got := f.findPause(now, len(f.Failing) > 0); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

func TestLongestReportFitsANote(t *testing.T) {
	theirs, ours := time.Now().Add(time.Hour), time.Now()
	keys := slices.Repeat([]key{math.MaxUint64}, maxAwaited)
	note := report{Farm: strings.Repeat("f", 32), Now: theirs, Awaited: keys, Served: keys, Problem: &status.PageProblem{
		Sites: slices.Repeat([]string{strings.Repeat("a", 253)}, maxNamedSites), Page: strings.Repeat("<", pagekey.MaxDescription),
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
		before, after, k := new(markTable), new(markTable), key(pagekey.Of("web", "GET", "a", target).OnSite)
		before.unmarshal(file)
		before.set(k, wasServed|hasFailed)
		after.unmarshal(before.marshal())
		if got := after.get(k); got != wasServed {
			t.Errorf("%s has the marks %d", pagekey.Describe("GET", target), got)
		}
	})
}
