package farmstore

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

func TestStanding(t *testing.T) {
	type event struct {
		at time.Duration
		do func(*Store, time.Time)
	}
	said := func(at time.Duration, text string) event {
		return event{at, func(s *Store, now time.Time) { s.mustUpdate(t, now, parseUpdate(text)) }}
	}
	pushed := func(at time.Duration) event {
		return event{at, func(s *Store, now time.Time) { s.mustUpdate(t, now, statsUpdate("app01", "load", 0.5)) }}
	}
	checked := func(at time.Duration, err error) event {
		return event{at, func(s *Store, now time.Time) { s.Check("reports", "app01", err, now) }}
	}
	refused := errors.New("connection refused")
	for name, tc := range map[string]struct {
		events []event
		at     time.Duration
		want   string
	}{
		"the default is on, up and in":   {nil, 0, "on up in"},
		"in for the whole expect_update": {nil, 10*time.Second - 1, "on up in"},
		"out after expect_update":        {nil, 10 * time.Second, "on up out"},
		"statistics keep it in": {
			[]event{pushed(8 * time.Second)}, 17 * time.Second, "on up in",
		},
		"out when the statistics are older than expect_update": {
			[]event{pushed(8 * time.Second)}, 18 * time.Second, "on up out",
		},
		"new statistics bring it back in": {[]event{pushed(time.Hour)}, time.Hour, "on up in"},
		"an update without fields counts as statistics": {
			[]event{said(9*time.Second, "physical app01")}, 18 * time.Second, "on up in",
		},
		"an on/off update does not count as statistics": {
			[]event{said(9*time.Second, "physical app01 on")}, 10 * time.Second, "on up out",
		},
		"an up/down update does not count as statistics": {
			[]event{said(9*time.Second, "physical app01 up")}, 10 * time.Second, "on up out",
		},
		"off with a reason": {
			[]event{said(1, "physical app01 off: disk")}, 2, "off up in: disk",
		},
		"down": {
			[]event{said(1, "physical app01 down: swapping")}, 2, "on down in: swapping",
		},
		"off and down are independent, and the reason for off is shown": {
			[]event{said(1, "physical app01 down: a"), said(2, "physical app01 off: b")}, 3, "off down in: b",
		},
		"on undoes only off": {
			[]event{said(1, "physical app01 off, down: a"), said(2, "physical app01 on")}, 3, "on down in: a",
		},
		"the reason for on is not shown": {
			[]event{said(1, "physical app01 on: repaired")}, 2, "on up in",
		},
		"a failed check sets down": {
			[]event{checked(1, refused)}, 2, "on down in: connection refused",
		},
		"a passed check sets up again": {[]event{checked(1, refused), checked(2, nil)}, 3, "on up in"},
		"an update takes precedence over a check": {
			[]event{checked(1, refused), said(2, "physical app01 down: a")}, 3, "on down in: a",
		},
		"up does not override a failed check": {
			[]event{checked(1, refused), said(2, "physical app01 up")}, 3, "on down in: connection refused",
		},
		"a passed check does not override down": {
			[]event{said(1, "physical app01 down: a"), checked(2, nil)}, 3, "on down in: a",
		},
		"the last check's reason is shown": {
			[]event{checked(1, refused), checked(2, errors.New("status 503"))}, 3, "on down in: status 503",
		},
		"terminal escapes in a reason are sanitized": {
			[]event{said(1, "physical app01 off: a\x1b[31m\nb")}, 2, "off up in: a [31m b",
		},
		"a long reason is truncated at a character boundary": {
			[]event{said(1, "physical app01 off: "+strings.Repeat("ö", 40))}, 2, "off up in: " + strings.Repeat("ö", 32),
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, 1, twoFarms())
			for _, e := range tc.events {
				e.do(s, start.Add(e.at))
			}
			if got := s.stateText("reports", "app01", start.Add(tc.at)); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}

func TestSince(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	at := func(sec int) time.Time { return start.Add(time.Duration(sec) * time.Second) }
	check := func(when string, now, want time.Time) {
		t.Helper()
		if got := s.snapshotServer("reports", "app01", now).Standing.Since; !got.Equal(want) {
			t.Errorf("%s: since %v, want %v", when, got, want)
		}
	}
	check("without updates", at(1), time.Time{})
	s.mustUpdate(t, at(2), parseUpdate("physical app01 off: a"))
	check("off", at(3), at(2))
	s.mustUpdate(t, at(4), parseUpdate("physical app01 off: b"))
	check("off again, for another reason", at(5), at(2))
	s.mustUpdate(t, at(6), parseUpdate("physical app01 on"))
	check("on again", at(7), at(6))
	check("out", at(20), at(10))
	s.Check("reports", "app01", errors.New("refused"), at(21))
	s.Check("reports", "app01", errors.New("time-out"), at(22))
	check("down by a check", at(23), at(21))
}

func TestEachFarmHasItsOwnEntry(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	s.Check("reports", "app01", errors.New("refused"), start)
	s.Check("reports", "nobody", errors.New("refused"), start)
	now := start.Add(15 * time.Second)
	for at, want := range map[[2]string]string{
		{"reports", "app01"}: "on down out: refused", // the farm's ten seconds apply
		{"reports", "app02"}: "on up in",             // its own thirty seconds apply
		{"jobs", "app01"}:    "on up in",             // no expect_update; the check is for another URL
		{"jobs", "app02"}:    "on up in",             // not in this farm
	} {
		if got := s.stateText(at[0], at[1], now); got != want {
			t.Errorf("%v: %s, want %s", at, got, want)
		}
	}
	s.mustUpdate(t, now, parseUpdate("physical app01 off"), statsUpdate("app01", "load", 2.0))
	for _, farm := range []string{"reports", "jobs"} {
		p := s.snapshotServer(farm, "app01", now)
		if !p.Standing.Off || len(p.Stats) != 1 || !p.Updated.Equal(now) {
			t.Errorf("%s: %+v, want it off, with a statistic of now: a physical is known by its name", farm, p)
		}
	}
}

func TestFarms(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	s.mustUpdate(t, start, parseUpdate("farm jobs off, down: holiday"))
	want := []node.FarmInfo{
		{Name: "reports"},
		{Name: "jobs", Standing: node.Standing{Off: true, Down: true, Why: "holiday", Since: start}},
	}
	if diff := cmp.Diff(want, s.Farms(start.Add(time.Hour))); diff != "" {
		t.Errorf("-want +got\n%s", diff)
	}
}

func TestFilledStatisticsNeverChange(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	s.mustUpdate(t, start, statsUpdate("app01", "load", 1.0))
	before := s.snapshotServer("reports", "app01", start).Stats
	again := s.snapshotServer("jobs", "app01", start).Stats
	if &before[0] != &again[0] {
		t.Error("unchanged statistics were copied")
	}
	s.mustUpdate(t, start.Add(1), statsUpdate("app01", "load", 2.0, "idle", 3.0))
	if before[0].Value != 1 || len(before) != 1 {
		t.Errorf("statistics that were already returned changed to %v", before)
	}
	if got := s.statsText("app01", start.Add(1)); got != "idle=3 load=2" {
		t.Errorf("got %q, want idle=3 load=2", got)
	}
}

func TestFillWithoutChangesDoesNotAllocate(t *testing.T) {
	s := newStore(t, 1, manyPhysicals(100))
	p := make([]node.Physical, 100)
	for i, m := range manyPhysicals(100).Farms[0].Members {
		p[i] = node.Physical{Farm: "reports", Name: m.Name}
		s.mustUpdate(t, start, statsUpdate(m.Name, "load", 1.0))
	}
	s.Fill(p, start)
	if n := testing.AllocsPerRun(10, func() { s.Fill(p, start) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestChangedSignalsOnlyRelevantChanges(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	for _, tc := range []struct {
		name string
		do   func()
		want bool
	}{
		{"nothing", func() {}, false},
		{"a state", func() { s.mustUpdate(t, start, parseUpdate("physical app01 off")) }, true},
		{"the same state", func() { s.mustUpdate(t, start, parseUpdate("physical app01 off")) }, false},
		{"a statistic", func() { s.mustUpdate(t, start, statsUpdate("app01", "load", 1.0)) }, true},
		{"a rejected update", func() { _ = s.Update(start, "", []node.Update{statsUpdate("app01", "a b", 1.0)}) }, false},
		{"a check", func() { s.Check("reports", "app02", errors.New("refused"), start) }, true},
		{"a check that passes again", func() { s.Check("reports", "app01", nil, start) }, false},
		{"a new layout", func() { s.SetLayout(twoFarms(), start) }, true},
	} {
		tc.do()
		if got := isSignaled(s.Changed()); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}
