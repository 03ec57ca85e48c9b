package status

import (
	"slices"
	"testing"
	"time"

	"backhand/gossip/node"
)

func (s *SimCluster) LiveOf(name string) *node.Live {
	members := s.Snapshot.Farm("web").Members
	return members[slices.IndexFunc(members, func(m *node.Member) bool { return m.Name == name })].Live
}

func (s *SimCluster) RowOf(name string) Row {
	rows := s.View().Rows
	return rows[slices.IndexFunc(rows, func(r Row) bool { return r.Name == name })]
}

func (s *SimCluster) RecordWaits(name string, requests int, wait time.Duration) {
	for range requests {
		s.LiveOf(name).RecordWait(wait)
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
	later := Now.Add(time.Hour)
	if got := []uint64{timed(live, Now), timed(live, later), timed(new(node.Live), later)}; !slices.Equal(got, []uint64{1, 0, 0}) {
		t.Errorf("got %v requests at first, after a pause and with new counters; want [1 0 0]", got)
	}
}
