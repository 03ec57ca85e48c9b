package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/tabular"
)

func (s *simCluster) liveOf(name string) *node.Live {
	members := s.snapshot.Farm("web").Members
	return members[slices.IndexFunc(members, func(m *node.Member) bool { return m.Name == name })].Live
}

func (s *simCluster) rowOf(name string) Row {
	rows := s.view().Rows
	return rows[slices.IndexFunc(rows, func(r Row) bool { return r.Name == name })]
}

func (s *simCluster) recordWaits(name string, requests int, wait time.Duration) {
	for range requests {
		s.liveOf(name).RecordWait(wait)
	}
}

func TestMemberPercentiles(t *testing.T) {
	near := func(got, want float64) bool { return got > 0.8*want && got < 1.25*want }
	for _, name := range []string{"www1", "www2", "app1"} { // a member with an agent, an announced member, a static server
		s := newSimCluster(2)
		s.node("www2").Direct, s.physicals = true, []node.Physical{physical("web", "app1", "http://10.0.0.1/")}
		s.advance(1).recordWaits(name, minRequestsForP50-1, 20*time.Millisecond)
		if r := s.rowOf(name); r.P50 != 0 || r.P99 != 0 {
			t.Errorf("%s: p50 %v and p99 %v of %d requests", name, r.P50, r.P99, r.Timed)
		}
		s.recordWaits(name, 1, 20*time.Millisecond)
		if r := s.rowOf(name); !near(r.P50, 0.02) || r.P99 != 0 {
			t.Errorf("%s: p50 %v and p99 %v of %d requests", name, r.P50, r.P99, r.Timed)
		}
		s.recordWaits(name, 185, 20*time.Millisecond)
		s.recordWaits(name, 5, 2*time.Second)
		r := s.advance(40).rowOf(name)
		if !near(r.P50, 0.02) || !near(r.P99, 2) || r.Timed != 200 {
			t.Errorf("%s: p50 %v and p99 %v of %d requests", name, r.P50, r.P99, r.Timed)
		}
		v := s.view()
		for _, out := range []string{terminalText(v, 100), string(render(t, v, "as=table")), string(render(t, v, "member="+name))} {
			if !strings.Contains(out, formatLatency(r.P99)) || !strings.Contains(out, "measured by lb") {
				t.Errorf("%s: no p99 or no source in\n%s", name, out)
			}
		}
		if r := s.advance(20).rowOf(name); r.Timed != 0 || r.P50 != 0 {
			t.Errorf("%s: %d requests remain after a minute", name, r.Timed)
		}
	}
}

func TestLatencyWindowAfterPauseAndNewCounters(t *testing.T) {
	var w latencyWindow
	timed := func(live *node.Live, at time.Time) uint64 {
		var r Row
		w.advance(live, at)
		w.fillRow(&r, live)
		return r.Timed
	}
	live := new(node.Live)
	live.RecordWait(time.Second)
	later := now.Add(time.Hour)
	if got := []uint64{timed(live, now), timed(live, later), timed(new(node.Live), later)}; !slices.Equal(got, []uint64{1, 0, 0}) {
		t.Errorf("got %v requests at first, after a pause and with new counters; want [1 0 0]", got)
	}
}

func TestInFlightWithoutAgentInThePath(t *testing.T) {
	s := newSimCluster(2)
	s.physicals = []node.Physical{physical("web", "app1", "http://10.0.0.1/")}
	for _, n := range s.nodes[1:] {
		n.Direct, n.Services[0].InFlight = true, 0
	}
	s.advance(1)
	s.liveOf("www1").Start()
	s.liveOf("app1").Start()
	for name, want := range map[string]string{"www1": "1", "app1": "1", "www2": tabular.Missing} {
		if got := s.rowOf(name).inFlightCell(); got != want {
			t.Errorf("%s has %s in flight, want %s", name, got, want)
		}
	}
}
