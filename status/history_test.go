package status

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

func TestTheHistoryIsBounded(t *testing.T) {
	s := NewSimCluster(2).Advance(1)
	s.Silent["www1"] = true
	for i := range 1000 {
		s.Nodes = s.Nodes[:3]
		s.SetDown(s.AddNode("passer-by", fmt.Sprint("farm", i)).Name, "no")
		s.Advance(1)
	}
	h, v := s.Info.History, s.View()
	if len(h.members) != 4 || len(h.farmPoints) != 2 || len(v.Events) != maxEvents || len(v.History) != MaxHistorySteps || len(v.Rows[0].Beats) != TimelineSeconds {
		t.Errorf("%d members, %d farms, %d events, %d steps", len(h.members), len(h.farmPoints), len(v.Events), len(v.History))
	}
	if oldest := v.Events[maxEvents-1]; oldest.Member != "www1" || !v.Events[0].Until.IsZero() || v.Events[1].Until.IsZero() {
		t.Errorf("want ongoing events kept and events of removed members ended: %+v, %+v", oldest, v.Events[:2])
	}
}

func TestClientTraffic(t *testing.T) {
	m := sampleMetrics()
	m.Traffic(Now)
	for _, o := range []Observation{
		{Route: "/", Farm: "web", Status: 200, Wait: 10 * time.Millisecond},
		{Route: "/a", Farm: "web", Status: 404, Wait: 10 * time.Millisecond},
		{Route: "/", Farm: "web", Status: statusClientGone, Took: 8 * time.Second},
		{Route: "/", Farm: "web", Status: 503, Reason: "empty"},
		{Route: "/", Farm: "web", Status: 200, Reason: reasonAborted, Wait: 10 * time.Millisecond},
		{Route: "/", Farm: "web", Status: 500, Member: "www3", Wait: 10 * time.Millisecond},
		{Farm: "web", Status: 500, Hop: true}, // a client of another front
		{Status: 200, Reason: "status"},       // the status page itself
		{Status: 505, Reason: "version"},      // a client error
	} {
		m.Observe(o)
	}
	want := node.Traffic{Farm: "web", Requests: 6, Errors: 3, Blamed: "www3", Reason: "500"}
	want.Waits[node.WaitBucket(10*time.Millisecond)], want.Waits[node.WaitBucket(8*time.Second)] = 4, 1
	for want.Over = time.Second; want.Over <= rateWindow; want.Over += time.Second {
		if d := cmp.Diff([]node.Traffic{want}, m.Traffic(Now.Add(want.Over))); d != "" {
			t.Fatal(d)
		}
	}
	if got := m.Traffic(Now.Add(want.Over)); got != nil {
		t.Errorf("after %v: got %+v, want no traffic", want.Over, got)
	}
}

func TestRouteShowsRecentDestinations(t *testing.T) {
	s := NewSimCluster(8)
	r := &s.Info.Routes[0]
	r.Chain, r.Dropped = []string{"byAge", "byRandom", "byLogWindow"}, make([]uint64, 3)
	for _, to := range [][]string{{"www8"}, {"www1", "www2", "www2", "www2"}} {
		for range 12 {
			for _, name := range to {
				s.Metrics.Observe(Observation{Route: "/", Farm: "web", Member: name})
				r.Requests, r.Dropped[0], r.Dropped[2] = r.Requests+1, r.Dropped[0]+1, r.Dropped[2]+5
			}
			s.Advance(1)
		}
		clear(r.Dropped) // a reload resets these counters too
	}
	if got := s.View().Routes[0]; fmt.Sprint(got.Rate, got.Left, got.To) != "4 [7 7 2] [{www2 0.75} {www1 0.25}]" {
		t.Error(got.Rate, got.Left, got.To)
	}
}

func TestErrorsOfAnOutageDoNotOutlastIt(t *testing.T) {
	s := NewSimCluster(3).Advance(2)
	s.SetDown("www1", "refused")
	s.Advance(3).SetDown("www1", "")
	service := &s.Node("www1").Services[0]
	service.Errors = 1000 // reported in the member's first beat after the outage
	s.Advance(1)
	service.Errors = 0
	if v := s.Advance(3).View(); len(v.Events) != 1 {
		t.Errorf("got the events %+v, want only the outage", v.Events)
	}
}

func CPUTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkClients measures the per-request cost of counting client traffic for beats.
func BenchmarkClients(b *testing.B) {
	c, o, began := new(clientCounters), sampleObservation(), CPUTime(b)
	for b.Loop() {
		c.observe(&o)
	}
	b.ReportMetric(float64(CPUTime(b)-began)/float64(b.N), "cpu-ns/op")
}

func TestStepCountsArePerRun(t *testing.T) {
	// In each run, byLogWindow leaves two candidates.
	for _, c := range []struct {
		name                    string
		requests, runs, offered uint64
		isFarmOff               bool
		want                    string
	}{
		{name: "one run per request", requests: 4, runs: 4, offered: 24, want: "[6 2]"},
		{name: "most requests are denied", requests: 40, runs: 4, offered: 24, want: "[6 2]"},
		{name: "one request is retried", requests: 3, runs: 4, offered: 23, want: "[6 2]"},
		{name: "the farm has just lost members", requests: 4, runs: 4, offered: 40, want: "[6 2]"},
		{name: "the farm has just been turned off", requests: 4, runs: 4, offered: 24, isFarmOff: true, want: "[0 0]"},
	} {
		s := NewSimCluster(6)
		r := &s.Info.Routes[0]
		r.Chain, r.Dropped = []string{"byRandom", "byLogWindow"}, make([]uint64, 2)
		for range 12 {
			r.Requests, r.Runs, r.Offered = r.Requests+c.requests, r.Runs+c.runs, r.Offered+c.offered
			r.Dropped[1] += c.offered - 2*c.runs
			s.Advance(1)
		}
		s.Snapshot.Farm("web").Standing.Off = c.isFarmOff
		if got := fmt.Sprint(s.View().Routes[0].Left); got != c.want {
			t.Errorf("%s: the steps leave %s, want %s", c.name, got, c.want)
		}
	}
}
