package recent

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/node"
	"backhand/proxy"
)

var (
	testStart  = time.Now()
	testMember = &node.Member{Name: "www1"}
)

func newOutcome(at time.Duration, target string) *proxy.Outcome {
	return &proxy.Outcome{
		Start: testStart.Add(at), Wait: 2 * time.Millisecond, Took: 3 * time.Millisecond, Status: 200, Attempts: 1,
		Route: "shop", Farm: "web", Member: testMember, Client: netip.MustParseAddr("192.0.2.1"),
		Method: "GET", Host: "a.test", Target: target,
	}
}

func failedOutcome(at time.Duration, id string, status int, reason string) *proxy.Outcome {
	o := newOutcome(at, "/"+id+"?q=1")
	o.ID, o.Status, o.Reason = id, status, reason
	if reason != "" {
		o.Err = errors.New(reason + ": detail")
	}
	return o
}

func listIDs(failures []control.Failure) string {
	var ids []string
	for _, f := range failures {
		ids = append(ids, f.ID)
	}
	return strings.Join(ids, " ")
}

func TestFailureFilters(t *testing.T) {
	r := NewRecorder(testStart)
	other := failedOutcome(0, "other-0123", 502, "connect")
	other.Farm, other.Member, other.Self, other.Host = "api", nil, true, "B.test:443"
	for i, o := range []*proxy.Outcome{
		other, failedOutcome(0, "ok", 200, ""), failedOutcome(0, "app", 500, ""), failedOutcome(0, "cut", 200, "broken"),
		failedOutcome(0, "denied", 403, "deny"), failedOutcome(0, "missing", 404, ""), failedOutcome(0, "gone", 499, "client"),
		failedOutcome(0, "stalled", 200, "slow"), failedOutcome(0, "ready", 503, "status"),
		failedOutcome(0, "reload", 503, "reload"),
	} {
		o.Start = testStart.Add(time.Duration(i) * time.Second)
		r.Record(o)
	}
	for q, want := range map[control.FailureQuery]string{
		{}:                                  "other-0123 app cut denied",
		{All: true}:                         "other-0123 app cut denied missing gone stalled",
		{ID: "missing"}:                     "missing",
		{ID: "other-01"}:                    "other-0123",
		{ID: "other"}:                       "",
		{Farm: "api"}:                       "other-0123",
		{Member: "lb"}:                      "other-0123",
		{Member: "www1"}:                    "app cut denied",
		{Status: 404}:                       "missing",
		{Since: 7.5}:                        "cut denied",
		{Limit: 1}:                          "cut",
		{URL: "/go"}:                        "gone",
		{URL: "b.test"}:                     "other-0123",
		{URL: "b.test/go"}:                  "",
		{URL: "https://u:p@a.test/app?q=2"}: "app",
	} {
		if got := listIDs(r.Failures(scrubQuery(q), "lb", testStart.Add(10*time.Second)).Failures); got != want {
			t.Errorf("%+v: got %q, want %q", q, got, want)
		}
	}
}

func TestFloodsDoNotDisplaceRareFailures(t *testing.T) {
	r := NewRecorder(testStart)
	r.Record(failedOutcome(0, "rare", 502, "connect"))
	r.Record(failedOutcome(0, "denied", 403, "deny"))
	for i := range 5000 {
		at := time.Duration(i) * time.Millisecond
		noisy := failedOutcome(at, fmt.Sprint("noisy", i), 502, "connect")
		noisy.Route = "noisy"
		r.Record(noisy)
		r.Record(failedOutcome(at, "limited", 429, "rate"))
		r.Record(failedOutcome(at, "varied", 400+i%99, ""))
	}
	answer := r.Failures(control.FailureQuery{}, "lb", testStart.Add(5*time.Second))
	ids := strings.Fields(listIDs(answer.Failures))
	for _, want := range []string{"rare", "denied", "noisy4999"} {
		if !slices.Contains(ids, want) {
			t.Errorf("%s is missing from %v", want, ids)
		}
	}
	if got := answer.Complete["server"]; got < 1 || got > 1.1 || len(ids)+answer.Omitted != 1024+512 {
		t.Errorf("complete for %v s, with %d+%d failures", got, len(ids), answer.Omitted)
	}

	r.Record(failedOutcome(staleAge+time.Second, "new", 500, ""))
	if got := r.Failures(control.FailureQuery{ID: "rare"}, "lb", testStart).Failures; len(got) > 0 {
		t.Error("a stale failure outlasts newer ones")
	}
}

func TestMergeFailures(t *testing.T) {
	// The reply helper returns a host's report of the given failed requests. The host's clock is
	// off by skew.
	reply := func(name string, skew time.Duration, hop bool, outcomes ...*proxy.Outcome) Reply[FailureAnswer] {
		r := NewRecorder(testStart.Add(skew - time.Hour))
		for _, o := range outcomes {
			o.Start, o.Hop = o.Start.Add(skew), hop
			r.Record(o)
		}
		answer := r.Failures(control.FailureQuery{}, name, testStart.Add(skew+time.Minute))
		return Reply[FailureAnswer]{Name: name, Answer: answer, Received: testStart.Add(time.Minute)}
	}
	replies := []Reply[FailureAnswer]{
		reply("lb1", time.Hour, false, failedOutcome(time.Second, "a", 502, "closed"), failedOutcome(30*time.Second, "a", 500, "")),
		reply("lb2", -time.Hour, false, failedOutcome(2*time.Second, "b\x1b", 404, "route")),
		reply("www1", 5*time.Hour, true, failedOutcome(time.Second, "a", 502, "closed"), failedOutcome(3*time.Second, "retried", 503, "busy")),
	}
	now := testStart.Add(time.Minute + time.Second)
	got := MergeFailures(control.FailureQuery{}, replies, now).Failures
	if listIDs(got) != "a b%1B a" || len(got[0].Hops) != 1 || got[0].Hops[0].Node != "www1" || got[2].Hops != nil {
		t.Fatalf("got %+v", got)
	}
	if d := got[1].Time.Sub(testStart.Add(2 * time.Second)).Abs(); d > time.Millisecond {
		t.Errorf("the time is off by %v", d)
	}
	const withHops = "a b%1B retried a"
	if got := listIDs(MergeFailures(control.FailureQuery{All: true}, replies, now).Failures); got != withHops {
		t.Errorf("with All: got %q", got)
	}
	replies = append(replies, Reply[FailureAnswer]{Name: "lb3", Problem: "silent", IsFront: true})
	if got := listIDs(MergeFailures(control.FailureQuery{}, replies, now).Failures); got != withHops {
		t.Errorf("without a front's answer: got %q", got)
	}
}

func TestSinceAppliesToTheEndOfARequest(t *testing.T) {
	start := time.Now()
	r := NewRecorder(start)
	r.Record(&proxy.Outcome{Start: start, Took: time.Minute, Status: 504, Target: "/"})
	for since, want := range map[float64]int{5: 0, 30: 1} {
		if got := r.Failures(control.FailureQuery{Since: since}, "lb", start.Add(70*time.Second)); len(got.Failures) != want {
			t.Errorf("in the last %v s: %d failures, want %d", since, len(got.Failures), want)
		}
	}
}

func TestLongHangIsCountedAndItsGapReported(t *testing.T) {
	r, now := NewRecorder(testStart), testStart.Add(250*time.Second)
	for i := range 200 { // the last request to be dropped runs from 71 s to 91 s
		o := failedOutcome(time.Duration(i)*time.Second, "cart", 499, "client")
		o.Abandoned, o.Wait, o.Took = true, 0, 20*time.Second
		r.Record(o)
		o.Abandoned, o.Hop = false, true
		r.Record(o)
	}
	for since, want := range map[float64]string{0: "abandoned", 160: "abandoned", 158: ""} {
		q := control.FailureQuery{Since: since, All: true}
		report := MergeFailures(q, []Reply[FailureAnswer]{{Answer: r.Failures(q, "lb", now), Received: now}}, now)
		if got := strings.Join(report.Hosts[0].Dropped, " "); got != want {
			t.Errorf("in the last %v s: dropped %q, want %q", since, got, want)
		}
	}
	top := mergeTop(250*time.Second, r, r)
	if top.Total.Abandoned != 400 || top.Total.Errors != 0 || findRow(top.Failing, "a.test/cart").Abandoned != 400 {
		t.Errorf("want 400 abandoned requests and no errors, got %+v", top)
	}
}
