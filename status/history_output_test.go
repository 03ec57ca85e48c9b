package status_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/status"
	"backhand/status/term"
)

func TestEventsAndTimelines(t *testing.T) {
	s := status.NewSimCluster(9).Advance(2)
	s.Silent["www1"] = true
	s.Advance(9)
	for range 3 { // a flapping member is one event
		s.SetDown("www2", "refused")
		s.Advance(1).SetDown("www2", "")
		s.Advance(1)
	}
	n := s.Node("www3")
	n.State, n.By, n.Why = node.Draining, "root@lb", "new disks"
	s.Advance(2)
	n.State, n.By, n.Why = node.Up, "deploy@lb", ""
	s.Advance(1)
	for _, n := range s.Nodes[4:] { // many simultaneous failures are one event too
		s.SetDown(n.Name, "no database")
	}
	v := s.Advance(2).View()
	var got []string
	for _, e := range slices.Backward(v.Events) {
		got = append(got, strings.TrimPrefix(term.EventLine(e, s.Now), "2026-11-21 21:"))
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
