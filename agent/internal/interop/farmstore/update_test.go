package farmstore

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

// numberedStats returns one statistic for each number in the range [from, to). The statistics
// are named "n000", "n001" and so on.
func numberedStats(from, to int) (all []node.Stat) {
	for i := from; i < to; i++ {
		all = append(all, node.Stat{Name: fmt.Sprintf("n%03d", i), Value: float64(i)})
	}
	return all
}

func TestInvalidUpdateIsRejected(t *testing.T) {
	value := func(v float64) []node.Update { return []node.Update{statsUpdate("app01", "load", v)} }
	const rule = "use 1 to 32 letters, digits, dots, hyphens and underscores, starting with a letter"
	called := func(name string) []node.Update { return []node.Update{statsUpdate("app01", name, 1.0)} }
	for name, tc := range map[string]struct {
		updates []node.Update
		want    string
	}{
		"an unknown static server": {
			[]node.Update{statsUpdate("app09", "load", 1.0)}, `unknown physical "app09": the configuration file lists app01, app02`,
		},
		"an unknown farm": {
			[]node.Update{parseUpdate("farm app01 off")}, `unknown farm "app01": the configuration file lists jobs, reports`,
		},
		"a farm's name as a static server": {
			[]node.Update{parseUpdate("physical jobs off")}, `unknown physical "jobs": the configuration file lists app01, app02`,
		},
		"an overlong name": {
			[]node.Update{statsUpdate(strings.Repeat("<", 9999))},
			`unknown physical "` + strings.Repeat("<", 64) + `": the configuration file lists app01, app02`,
		},
		"NaN": {
			value(math.NaN()), `update 1 (physical "app01"): statistic "load" must be a finite number`,
		},
		"an infinite value": {
			value(math.Inf(1)), `update 1 (physical "app01"): statistic "load" must be a finite number`,
		},
		"a negative value": {
			value(-0.5), `update 1 (physical "app01"): statistic "load" is -0.5: must be 0 or greater`,
		},
		"a name with newlines": {
			called("a\nb"), `update 1 (physical "app01"): invalid statistic name "a\nb": ` + rule,
		},
		"an empty name": {
			called(""), `update 1 (physical "app01"): invalid statistic name "": ` + rule,
		},
		"statistics for a farm": {
			[]node.Update{{Farm: true, Name: "jobs", Stats: stats("load", 1.0)}},
			`update 1 (farm "jobs"): a farm has no statistics: push them for its members`,
		},
		"an empty farm update": {
			[]node.Update{{Farm: true, Name: "jobs"}}, `update 1 (farm "jobs"): no state given: use on, off, up or down`,
		},
		"draining a farm": {
			[]node.Update{parseUpdate("farm jobs drain")}, `update 1 (farm "jobs"): a farm cannot be drained: drain its members, or set it to off`,
		},
		"a 65th statistic": {
			[]node.Update{{Name: "app01", Stats: numberedStats(0, 65)}},
			`physical "app01" would have more than 64 statistics: push fewer names; a name that is not pushed for 1h0m0s frees its slot`,
		},
		"a 65th statistic over several updates": {
			[]node.Update{{Name: "app01", Stats: numberedStats(0, 40)}, {Name: "app01", Stats: numberedStats(30, 65)}},
			`physical "app01" would have more than 64 statistics: push fewer names; a name that is not pushed for 1h0m0s frees its slot`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, 1, twoFarms())
			good := []node.Update{parseUpdate("physical app02 off"), statsUpdate("app02", "load", 1.0), parseUpdate("farm reports down")}
			err := s.Update(start, "10.58.4.9", append(tc.updates, good...))
			if err == nil || err.Error() != tc.want {
				t.Errorf("got  %v\nwant %s", err, tc.want)
			}
			again := strings.Replace(tc.want, "update 1", "update 4", 1)
			if err := s.Update(start, "10.58.4.9", append(good, tc.updates...)); err == nil || err.Error() != again {
				t.Errorf("after three valid updates: got  %v\nwant %s", err, again)
			}
			if got := s.stateText("reports", "app02", start) + s.statsText("app02", start) + s.statsText("app01", start); got != "on up in" {
				t.Errorf("a rejected update was partly applied: %s", got)
			}
			if notes, _ := s.Notes(start); notes != nil {
				t.Errorf("a rejected update was sent to other agents")
			}
		})
	}
}

func TestUpdateErrorTypes(t *testing.T) {
	s := newStore(t, 1, manyPhysicals(40))
	var unknown *UnknownError
	err := s.Update(start, "", []node.Update{statsUpdate("app09", "load", 1.0)})
	if !errors.As(err, &unknown) || unknown.What != "physical" || unknown.Name != "app09" || len(unknown.Known) != 40 {
		t.Errorf("got %#v, want an UnknownError", err)
	}
	if !strings.HasSuffix(err.Error(), "app0030, app0031 and 8 more") {
		t.Errorf("the list of 40 names is not truncated: %v", err)
	}
	var limit *LimitError
	err = s.Update(start, "", []node.Update{{Name: "app0001", Stats: numberedStats(0, 65)}})
	if !errors.As(err, &limit) || limit.Name != "app0001" || limit.Most != 64 {
		t.Errorf("got %#v, want a LimitError", err)
	}
	empty := newStore(t, 1, Layout{})
	if err := empty.Update(start, "", []node.Update{statsUpdate("app01")}); err == nil ||
		err.Error() != `unknown physical "app01": the configuration file lists none` {
		t.Errorf("unexpected error with an empty layout: %v", err)
	}
}

func TestStatistics(t *testing.T) {
	aged := func(name string, value float64, age time.Duration) []node.Update {
		return []node.Update{{Name: "app01", Stats: []node.Stat{{Name: name, Value: value, At: start.Add(-age)}}}}
	}
	for name, tc := range map[string]struct {
		batches [][]node.Update
		want    string
	}{
		"are listed by name": {
			[][]node.Update{{statsUpdate("app01", "load", 0.5, "a.b-c_D", 7.0)}}, "a.b-c_D=7 load=0.5",
		},
		"stay until they are pushed again": {
			[][]node.Update{{statsUpdate("app01", "load", 0.5)}, {statsUpdate("app01", "idle", 1.0)}}, "idle=1 load=0.5",
		},
		"are replaced by newer values": {
			[][]node.Update{aged("load", 1, time.Second), aged("load", 2, 0)}, "load=2",
		},
		"are not replaced by older values": {
			[][]node.Update{aged("load", 2, 0), aged("load", 1, time.Second)}, "load=2",
		},
		"the last value in an update wins": {[][]node.Update{{statsUpdate("app01", "load", 1.0, "load", 2.0)}}, "load=2"},
		"the last update in a batch wins": {
			[][]node.Update{{statsUpdate("app01", "load", 1.0), statsUpdate("app01", "load", 3.0)}}, "load=3",
		},
		"future timestamps are clamped to now": {
			[][]node.Update{aged("load", 1, -time.Hour), aged("load", 2, 0)}, "load=2",
		},
		"minus zero becomes zero": {
			[][]node.Update{{statsUpdate("app01", "load", math.Copysign(0, -1))}}, "load=0",
		},
		"can accompany a state in one update": {
			[][]node.Update{{{Name: "app01", Off: new(true), Stats: stats("load", 1.0)}}}, "load=1",
		},
		"up to 64 are stored": {
			[][]node.Update{{{Name: "app01", Stats: numberedStats(0, 64)}}, {statsUpdate("app01", "n000", 5.0)}}, "n000=5",
		},
		"hour-old statistics are evicted": {
			[][]node.Update{staleUpdate(numberedStats(0, 64)), {statsUpdate("app01", "load", 5.0)}}, "load=5",
		},
		"a fresh value survives the eviction": {
			[][]node.Update{staleUpdate(numberedStats(0, 64)), {statsUpdate("app01", "load", 5.0, "n000", 0.0)}}, "load=5 n000=0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, 1, twoFarms())
			for _, b := range tc.batches {
				s.mustUpdate(t, start, b...)
			}
			if got := s.statsText("app01", start); got != tc.want && !strings.HasPrefix(got, tc.want+" n001=1 ") {
				t.Errorf("%q, want %q", got, tc.want)
			}
		})
	}
}

// staleUpdate returns an update in which the given statistics are an hour old.
func staleUpdate(all []node.Stat) []node.Update {
	for i := range all {
		all[i].At = start.Add(-time.Hour)
	}
	return []node.Update{{Name: "app01", Stats: all}}
}

func TestUpdatedIsTimeOfNewestStatistic(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	if got := s.snapshotServer("reports", "app02", start).Updated; !got.IsZero() {
		t.Errorf("without statistics, Updated = %v, want zero", got)
	}
	s.mustUpdate(t, start.Add(time.Minute), node.Update{Name: "app01", Stats: []node.Stat{
		{Name: "a", At: start.Add(50 * time.Second)}, {Name: "b", At: start.Add(40 * time.Second)},
	}})
	if got := s.snapshotServer("reports", "app01", start.Add(time.Minute)).Updated; !got.Equal(start.Add(50 * time.Second)) {
		t.Errorf("updated %v, want ten seconds ago", got)
	}
	s.mustUpdate(t, start.Add(time.Minute), node.Update{Name: "app01", Stats: []node.Stat{{Name: "c", At: start.Add(time.Second)}}})
	other := newStore(t, 2, twoFarms())
	exchangeNotes(t, start.Add(time.Minute), time.Second, s, other)
	p, q := s.snapshotServer("reports", "app01", start), other.snapshotServer("reports", "app01", start)
	if len(p.Stats) != 3 || !p.Updated.Equal(q.Updated) || !p.Updated.Equal(start.Add(50*time.Second)) {
		t.Errorf("got %d statistics, updated at %v here and %v on another agent; want 3 and start+50s", len(p.Stats), p.Updated, q.Updated)
	}
	if got := s.stateText("reports", "app01", start.Add(time.Minute)); got != "on up out" {
		t.Errorf("got %s, want out once the statistics are as old as expect_update", got)
	}
}
