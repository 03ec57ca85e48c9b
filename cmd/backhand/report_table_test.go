package main

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"backhand/agent/control"
	"backhand/status"
)

func TestPrintErrorReport(t *testing.T) {
	now := time.Date(2026, 3, 4, 15, 0, 0, 0, time.UTC)
	const id = "5f0c9a1e7b3d4c62a8e1f09b2d7c4a35"
	report := control.FailureReport{
		Failures: []control.Failure{
			{Time: now.Add(-20 * time.Hour), ID: id, Status: 404, Reason: "route", Method: "GET", Path: "/a"},
			{Time: now, ID: id, Route: "shop", Member: "www1", Status: 500, Method: "POST", Path: "/checkout"},
		},
		Omitted: 3,
		Hosts: []control.QueriedHost{
			{Name: "lb1", Complete: map[string]float64{"server": 3600, "rejected": 2.5}},
			{Name: "lb2", Problem: "silent"},
			{Name: "lb3", Problem: "silent"},
		},
	}
	check := func(want string) {
		t.Helper()
		var out strings.Builder
		if err := printErrorReport(&out, report, false, now); err != nil || out.String() != want {
			t.Errorf("error %v, output:\n%s", err, &out)
		}
	}
	check(`TIME      ID                                ROUTE  MEMBER  CODE  REASON  REQUEST
2026-03-03:
19:00:00  5f0c9a1e7b3d4c62a8e1f09b2d7c4a35  -      -       404   route   GET /a
2026-03-04:
15:00:00  5f0c9a1e7b3d4c62a8e1f09b2d7c4a35  shop   www1    500   (app)   POST /checkout
3 more not shown: add a filter, or raise --limit.
No answer from lb2, lb3: silent
`)
	report.Failures, report.Omitted = nil, 0
	check(`No failed request matches. The lists are complete for the last:
HOST  5XX, CUT OFF  AGENT'S 4XX  MEMBER'S 4XX  ABANDONED  DISCONNECTED
lb1   1h            2s           -             -          -
No answer from lb2, lb3: silent
`)
}

func TestErrorsAndTopFitAndEscapeUntrustedText(t *testing.T) {
	bad := strings.Repeat("\x1b[2J\u202e\n", 60)
	hosts := []control.QueriedHost{{Name: bad, Dropped: []string{"server"}}, {Name: bad, Problem: bad + " " + bad}}
	f := control.Failure{
		ID: bad, Node: bad, Client: bad, Method: bad, Host: bad, Path: bad, Route: bad, Farm: bad, Member: bad,
		Reason: bad, Error: bad, Status: 1 << 30,
	}
	f.Hops = []control.Failure{f}
	rows := []control.TopRow{{Name: bad, Requests: 1 << 40, Errors: 1 << 40, Timed: 1, Mean: 1e9, Max: 1e9}}
	var out strings.Builder
	costs := status.Costs{Version: bad, ReleasedAt: time.Now(), Kinds: []status.KindCost{{Name: bad, Site: bad, SlowHost: bad, Pages: 1 << 40}}}
	out.WriteString(formatTop(control.TopReport{Estimated: true, Total: rows[0], Busiest: rows, Clients: rows, Hosts: hosts, Costs: costs}, time.Time{}, true))
	open := []control.OpenRequest{{Age: 1e6, Method: bad, URL: bad, WaitsFor: bad, Member: bad, Client: bad}}
	out.WriteString(formatOpenReport(control.OpenReport{Requests: open, Total: 2, Hosts: hosts}))
	for _, failures := range [][]control.Failure{nil, {f}} {
		for _, inFull := range []bool{false, true} {
			if err := printErrorReport(&out, control.FailureReport{Failures: failures, Hosts: hosts}, inFull, time.Now()); err != nil {
				t.Fatal(err)
			}
		}
	}
	for line := range strings.SplitSeq(out.String(), "\n") {
		if utf8.RuneCountInString(line) > 100 || strings.ContainsAny(line, "\x1b\u202e") {
			t.Errorf("line %q", line)
		}
	}
	if !strings.Contains(out.String(), "~1099511627776") {
		t.Errorf("the estimate is not marked:\n%s", &out)
	}
}

func TestFormatCosts(t *testing.T) {
	now := time.Date(2026, 3, 4, 15, 0, 0, 0, time.UTC)
	costs := status.Costs{Seconds: 7200, Version: "v42", ReleasedAt: now.Add(-time.Hour), Kinds: []status.KindCost{
		{Name: "/*/", Share: 0.6, Pages: 17280, Mean: 0.25, MeanBefore: 0.155, Version: "v42", SlowHost: "www2", SlowFactor: 2},
		{Share: 0.4, Pages: 32000, Mean: 0.09},
	}}
	const want = `Since 2026-03-03 15:00, requests have taken 2 h 0 min in all. Beside a release, MEAN is since then,
and BEFORE is the usual time before it.

KIND OF PAGE  TIME  REQUESTS     MEAN  BEFORE  RELEASE  SLOWER ON
/*/            60%     17280   250 ms  155 ms  v42      www2, 2.0 times
Others         40%     32000  90.0 ms       -  -        -`
	if got := strings.Join(formatCosts(costs, now.Add(-24*time.Hour), time.Time{}, now), "\n"); got != want {
		t.Errorf("got:\n%s", got)
	}
}

func TestErrorsAndTopExplainAHang(t *testing.T) {
	hosts := []control.QueriedHost{{Name: "lb1", Complete: map[string]float64{"abandoned": 58}, Dropped: []string{"abandoned"}}}
	report := control.FailureReport{Hosts: hosts, Failures: []control.Failure{{
		Class: classAbandoned, Status: 499, Reason: "client", Error: "client",
		Hops: []control.Failure{{Node: "www1", Hop: true, Status: 499, Reason: "client", Error: "client"}},
	}}}
	row := control.TopRow{Name: "/", Requests: 600, Errors: 4, Abandoned: 423}
	var out strings.Builder
	out.WriteString(formatTopReport(control.TopReport{Total: row, Failing: []control.TopRow{row}, Hosts: hosts}))
	for _, inFull := range []bool{false, true} {
		if err := printErrorReport(&out, report, inFull, time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []string{
		"4 errors, 423 abandoned during a hang\n", " ABANDONED\n", " 423\n",
		"lb1 dropped older entries: the list of abandoned requests is complete only for the last 58s.\n",
		"than usual\nhop       on www1: 499: the front canceled the request\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("missing %q in:\n%s", want, &out)
		}
	}
}
