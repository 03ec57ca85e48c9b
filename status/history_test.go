package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

func TestEventsAndTimelines(t *testing.T) {
	s := newSimCluster(9).advance(2)
	s.silent["www1"] = true
	s.advance(9)
	for range 3 { // a flapping member is one event
		s.setDown("www2", "refused")
		s.advance(1).setDown("www2", "")
		s.advance(1)
	}
	n := s.node("www3")
	n.State, n.By, n.Why = node.Draining, "root@lb", "new disks"
	s.advance(2)
	n.State, n.By, n.Why = node.Up, "deploy@lb", ""
	s.advance(1)
	for _, n := range s.nodes[4:] { // many simultaneous failures are one event too
		s.setDown(n.Name, "no database")
	}
	v := s.advance(2).view()
	var got []string
	for _, e := range slices.Backward(v.Events) {
		got = append(got, strings.TrimPrefix(e.Line(s.now), "2026-11-21 21:"))
	}
	for _, r := range v.Rows[1:4] {
		got = append(got, r.Beats)
	}
	if d := cmp.Diff([]string{
		"33:47  web/www1 silent (20 s so far): no beats received",
		"33:57  web/www2 down (for 5 s): origin down: refused",
		"34:03  web/www3 draining (for 2 s): new disks, by root@lb",
		"34:05  web/www3 undrained, by deploy@lb",
		"34:06  web down (1 s so far): www4, www5, www6 and 3 more: origin down: no database",
		"222-------------------", "22222222222!2!2!222222", "22222222222222222~~222",
	}, got); d != "" {
		t.Error(d)
	}
}

func TestTheHistoryIsBounded(t *testing.T) {
	s := newSimCluster(2).advance(1)
	s.silent["www1"] = true
	for i := range 1000 {
		s.nodes = s.nodes[:3]
		s.setDown(s.addNode("passer-by", fmt.Sprint("farm", i)).Name, "no")
		s.advance(1)
	}
	h, v := s.info.History, s.view()
	if len(h.members) != 4 || len(h.farmPoints) != 2 || len(v.Events) != maxEvents || len(v.History) != maxHistorySteps || len(v.Rows[0].Beats) != timelineSeconds {
		t.Errorf("%d members, %d farms, %d events, %d steps", len(h.members), len(h.farmPoints), len(v.Events), len(v.History))
	}
	if oldest := v.Events[maxEvents-1]; oldest.Member != "www1" || !v.Events[0].Until.IsZero() || v.Events[1].Until.IsZero() {
		t.Errorf("want ongoing events kept and events of removed members ended: %+v, %+v", oldest, v.Events[:2])
	}
}

func TestClientTraffic(t *testing.T) {
	m := sampleMetrics()
	m.Traffic(now)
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
		if d := cmp.Diff([]node.Traffic{want}, m.Traffic(now.Add(want.Over))); d != "" {
			t.Fatal(d)
		}
	}
	if got := m.Traffic(now.Add(want.Over)); got != nil {
		t.Errorf("after %v: got %+v, want no traffic", want.Over, got)
	}
}

func TestRouteShowsRecentDestinations(t *testing.T) {
	s := newSimCluster(8)
	r := &s.info.Routes[0]
	r.Chain, r.Dropped = []string{"byAge", "byRandom", "byLogWindow"}, make([]uint64, 3)
	for _, to := range [][]string{{"www8"}, {"www1", "www2", "www2", "www2"}} {
		for range 12 {
			for _, name := range to {
				s.metrics.Observe(Observation{Route: "/", Farm: "web", Member: name})
				r.Requests, r.Dropped[0], r.Dropped[2] = r.Requests+1, r.Dropped[0]+1, r.Dropped[2]+5
			}
			s.advance(1)
		}
		clear(r.Dropped) // a reload resets these counters too
	}
	if got := s.view().Routes[0]; fmt.Sprint(got.Rate, got.Left, got.To) != "4 [7 7 2] [{www2 0.75} {www1 0.25}]" {
		t.Error(got.Rate, got.Left, got.To)
	}
}

func TestErrorsOfAnOutageDoNotOutlastIt(t *testing.T) {
	s := newSimCluster(3).advance(2)
	s.setDown("www1", "refused")
	s.advance(3).setDown("www1", "")
	service := &s.node("www1").Services[0]
	service.Errors = 1000 // reported in the member's first beat after the outage
	s.advance(1)
	service.Errors = 0
	if v := s.advance(3).view(); len(v.Events) != 1 {
		t.Errorf("got the events %+v, want only the outage", v.Events)
	}
}
