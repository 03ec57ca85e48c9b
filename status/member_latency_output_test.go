package status_test

import (
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
)

func TestMemberPercentiles(t *testing.T) {
	near := func(got, want float64) bool { return got > 0.8*want && got < 1.25*want }
	for _, name := range []string{"www1", "www2", "app1"} { // a member with an agent, an announced member, a static server
		s := status.NewSimCluster(2)
		s.Node("www2").AnnounceOnly, s.Physicals = true, []node.Physical{status.Physical("web", "app1", "http://10.0.0.1/")}
		s.Advance(1).RecordWaits(name, status.MinRequestsForP50-1, 20*time.Millisecond)
		if r := s.RowOf(name); r.P50 != 0 || r.P99 != 0 {
			t.Errorf("%s: p50 %v and p99 %v of %d requests", name, r.P50, r.P99, r.Timed)
		}
		s.RecordWaits(name, 1, 20*time.Millisecond)
		if r := s.RowOf(name); !near(r.P50, 0.02) || r.P99 != 0 {
			t.Errorf("%s: p50 %v and p99 %v of %d requests", name, r.P50, r.P99, r.Timed)
		}
		s.RecordWaits(name, 185, 20*time.Millisecond)
		s.RecordWaits(name, 5, 2*time.Second)
		r := s.Advance(40).RowOf(name)
		if !near(r.P50, 0.02) || !near(r.P99, 2) || r.Timed != 200 {
			t.Errorf("%s: p50 %v and p99 %v of %d requests", name, r.P50, r.P99, r.Timed)
		}
		v := s.View()
		for _, out := range []string{terminalText(v, 0), string(render(t, v, "as=table")), string(render(t, v, "member="+name))} {
			if !strings.Contains(out, status.FormatLatency(r.P99)) || !strings.Contains(out, "measured by lb") {
				t.Errorf("%s: no p99 or no source in\n%s", name, out)
			}
		}
		if r := s.Advance(20).RowOf(name); r.Timed != 0 || r.P50 != 0 {
			t.Errorf("%s: %d requests remain after a minute", name, r.Timed)
		}
	}
}

func TestInFlightWithoutAgentInThePath(t *testing.T) {
	s := status.NewSimCluster(2)
	s.Physicals = []node.Physical{status.Physical("web", "app1", "http://10.0.0.1/")}
	for _, n := range s.Nodes[1:] {
		n.AnnounceOnly, n.Services[0].InFlight = true, 0
	}
	s.Advance(1)
	s.LiveOf("www1").Start()
	s.LiveOf("app1").Start()
	for name, want := range map[string]string{"www1": "1", "app1": "1", "www2": tabular.Missing} {
		if got := cell.InFlightCell(s.RowOf(name)); got != want {
			t.Errorf("%s has %s in flight, want %s", name, got, want)
		}
	}
}
