package farmstore

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/gossip/node"
)

// shiftTimes returns a copy of the mirrored data with all timestamps moved forward by the
// given duration. Mirroring sends ages instead of timestamps, so this is what a target sees if its
// clock is ahead or the delivery is delayed.
func shiftTimes(said []node.MirroredState, later time.Duration) []node.MirroredState {
	all := slices.Clone(said)
	for i := range all {
		v := &all[i]
		for _, st := range []**node.SaidState{&v.OnOff, &v.UpDown} {
			if *st != nil {
				moved := **st
				moved.Since = moved.Since.Add(later)
				*st = &moved
			}
		}
		if !v.Updated.IsZero() {
			v.Updated = v.Updated.Add(later)
		}
		v.Stats = slices.Clone(v.Stats)
		for k := range v.Stats {
			v.Stats[k].At = v.Stats[k].At.Add(later)
		}
	}
	return all
}

const mirrorSource = "10.58.4.2"

// mirrorTo mirrors all data of s to another store, and returns the differences that the receiving
// store reports.
func (s *Store) mirrorTo(t testing.TB, to *Store, now time.Time) []string {
	t.Helper()
	said, _ := s.Changes(0)
	_, differences, err := to.Mirror(mirrorSource, said, now)
	if err != nil {
		t.Fatal(err)
	}
	return differences
}

// names returns the names of the farms and static servers in mirrored data.
func names(said []node.MirroredState) string {
	var all []string
	for _, v := range said {
		all = append(all, v.Name)
	}
	return strings.Join(all, " ")
}

func TestMirrorGetsFullStateThenChanges(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	s.mustUpdate(t, start, parseUpdate("physical app01 off: disks"), statsUpdate("app01", "load", 0.5))
	all, mark := s.Changes(0)
	want := []node.MirroredState{
		{Farm: true, Name: "reports", Members: []string{"app01", "app02"}},
		{
			Name: "app01", Stats: []node.Stat{{Name: "load", Value: 0.5, At: start}}, Updated: start,
			OnOff: &node.SaidState{State: "off", Why: "disks", By: "10.58.4.9", Since: start, Counter: unixMillis(start), Node: id(1)},
		},
		{Name: "app02"},
		{Farm: true, Name: "jobs", Members: []string{"app01"}},
	}
	if diff := cmp.Diff(want, all); diff != "" {
		t.Errorf("everything (-want +got):\n%s", diff)
	}
	if none, same := s.Changes(mark); len(none) != 0 || same != mark {
		t.Errorf("without changes, got %q, want nothing", names(none))
	}
	s.mustUpdate(t, start.Add(time.Second), statsUpdate("app02", "load", 1.0), parseUpdate("farm jobs down"))
	if some, _ := s.Changes(mark); names(some) != "app02 jobs" || some[1].Members != nil || some[1].UpDown.State != "down" {
		t.Errorf("got changes %+v, want app02 and jobs", some)
	}
	if again, _ := s.Changes(mark); names(again) != "app02 jobs" {
		t.Errorf("asking again from the same mark: got %q, want app02 jobs", names(again))
	}
}

func TestMirrorFollowsSource(t *testing.T) {
	a, b := newStore(t, 1, twoFarms()), newStore(t, 2, twoFarms())
	a.mustUpdate(t, start, parseUpdate("physical app01 off, down: disks"), statsUpdate("app02", "load", 2.0), parseUpdate("farm jobs down: fire"))
	if d := a.mirrorTo(t, b, start.Add(time.Second)); len(d) != 0 {
		t.Errorf("got differences %q with equal layouts, want none", d)
	}
	now := start.Add(2 * time.Second)
	if got := b.stateText("reports", "app01", now) + ", " + b.stateText("jobs", "app01", now); got != "off down in: disks, off down in: disks" {
		t.Errorf("app01 is %s, want off and down in both farms", got)
	}
	if got := b.statsText("app02", now); got != "load=2" {
		t.Errorf("app02 has %s, want load=2", got)
	}
	if f := b.Farms(now)[1].Standing; !f.Down || f.Why != "fire" {
		t.Errorf("jobs is %+v, want down because of fire", f)
	}
	a.mustUpdate(t, now, parseUpdate("physical app01 on, up"), statsUpdate("app02", "load", 3.0))
	a.mirrorTo(t, b, now)
	if got := b.stateText("reports", "app01", now) + ", " + b.statsText("app02", now); got != "on up in, load=3" {
		t.Errorf("after more updates: got %s, want on up in, load=3", got)
	}
}

// Mirrored statistics keep their age, so that the target can decide for itself whether a server's
// updates are overdue.
func TestMirroredStatisticsKeepTheirAge(t *testing.T) {
	a := newStore(t, 1, twoFarms())
	b := newStoreOf(t, Config{Self: id(2), Layout: twoFarms(), Start: start.Add(-time.Hour)})
	b.mustUpdate(t, start.Add(-time.Hour), statsUpdate("app01", "load", 9.0))
	a.mustUpdate(t, start, statsUpdate("app01", "load", 1.0), statsUpdate("app02"))
	at := func(after time.Duration) string {
		now := start.Add(after)
		return strings.Fields(b.stateText("reports", "app01", now))[2] + " " + strings.Fields(b.stateText("reports", "app02", now))[2]
	}
	if got := at(0); got != "out out" {
		t.Errorf("before mirroring: got %s, want out out", got)
	}
	a.mirrorTo(t, b, start.Add(5*time.Second))
	for after, want := range map[time.Duration]string{
		5 * time.Second: "in in", 9 * time.Second: "in in", 10 * time.Second: "out in", 29 * time.Second: "out in",
		30 * time.Second: "out out",
	} {
		if got := at(after); got != want {
			t.Errorf("%v after they were pushed they are %s, want %s", after, got, want)
		}
	}
}

func TestMirrorReportsDifferencesAndAppliesTheRest(t *testing.T) {
	a := newStore(t, 1, Layout{Farms: []FarmEntry{
		{Name: "reports", Members: []MemberEntry{{Name: "app01"}, {Name: "app09"}}}, {Name: "shop"},
	}})
	b := newStore(t, 2, twoFarms())
	a.mustUpdate(t, start, parseUpdate("physical app01 off"), parseUpdate("physical app09 off"), parseUpdate("farm shop off"))
	said, _ := a.Changes(0)
	listed, differences, err := b.Mirror(mirrorSource, said, start)
	want := []string{
		`farm "reports": member "app09" is not configured on the mirror target`,
		`farm "reports": member "app02" is configured only on the mirror target`,
		`physical "app09" is not configured on the mirror target`, `farm "shop" is not configured on the mirror target`,
	}
	if diff := cmp.Diff(want, differences); diff != "" || listed != 2 || err != nil {
		t.Errorf("%d are listed, %v; differences (-want +got):\n%s", listed, err, diff)
	}
	if got := b.stateText("reports", "app01", start); got != "off up in" {
		t.Errorf("app01 is %s, want off up in", got)
	}
	full := newStore(t, 3, twoFarms())
	full.mustUpdate(t, start, node.Update{Name: "app01", Stats: numberedStats(0, node.MaxStats)})
	one := []node.MirroredState{{Name: "app01", Stats: stats("other", 1.0)}}
	if _, d, err := full.Mirror(mirrorSource, one, start); len(d) != 1 || !strings.Contains(d[0], `64 statistics on the mirror target: ignored "other"`) {
		t.Errorf("at the statistics limit: got %q, %v, want one difference", d, err)
	}
	var many []node.MirroredState
	for i := range maxDifferences + 7 {
		many = append(many, node.MirroredState{Name: fmt.Sprintf("x%d", i)})
	}
	if _, d, _ := b.Mirror(mirrorSource, many, start); len(d) != maxDifferences+1 || d[maxDifferences] != "7 more differences" {
		t.Errorf("got %d differences ending in %q, want a truncated list", len(d), d[len(d)-1])
	}
}

func TestInvalidMirrorDataIsRejectedEntirely(t *testing.T) {
	state := func(edit func(*node.SaidState)) node.MirroredState {
		v := node.SaidState{State: "off", Since: start, Counter: 5, Node: id(9)}
		edit(&v)
		return node.MirroredState{Name: "app02", OnOff: &v}
	}
	for what, tc := range map[string]struct {
		said node.MirroredState
		want string
	}{
		"an unknown state":                  {state(func(v *node.SaidState) { v.State = "offf" }), "offf"},
		"a state of the other pair":         {state(func(v *node.SaidState) { v.State = "down" }), "down"},
		"a counter far in the future":       {state(func(v *node.SaidState) { v.Counter = math.MaxUint64 }), "version"},
		"no counter":                        {state(func(v *node.SaidState) { v.Counter = 0 }), "version"},
		"no node":                           {state(func(v *node.SaidState) { v.Node = node.ID{} }), "version"},
		"a draining farm":                   {node.MirroredState{Farm: true, Name: "jobs", OnOff: &node.SaidState{State: "drain", Counter: 5, Node: id(9)}}, "drain"},
		"a farm with statistics":            {node.MirroredState{Farm: true, Name: "jobs", Stats: stats("load", 1.0)}, "no statistics"},
		"a negative statistic":              {node.MirroredState{Name: "app02", Stats: stats("load", -1.0)}, "must be 0 or greater"},
		"a statistic that is NaN":           {node.MirroredState{Name: "app02", Stats: stats("load", math.NaN())}, "finite"},
		"a statistic with a bad name":       {node.MirroredState{Name: "app02", Stats: stats("lo\nad", 1.0)}, "letters"},
		"too many statistics":               {node.MirroredState{Name: "app02", Stats: numberedStats(0, node.MaxStats+1)}, "at most 64"},
		"an error in an unconfigured entry": {node.MirroredState{Name: "app99", Stats: stats("load", -1.0)}, "app99"},
	} {
		s := newStore(t, 1, twoFarms())
		good := node.MirroredState{Name: "app01", Stats: stats("load", 1.0), OnOff: &node.SaidState{State: "off", Counter: 5, Node: id(9)}}
		_, _, err := s.Mirror(mirrorSource, []node.MirroredState{good, tc.said}, start)
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", what, err)
		}
		if got := s.stateText("reports", "app01", start) + s.statsText("app01", start); got != "on up in" || isSignaled(s.Changed()) {
			t.Errorf("%s: the data was partly applied: %s", what, got)
		}
	}
}

// Data that is mirrored to one agent must reach all agents in its cluster. If these agents mirror
// back to the source, they must send only states and no statistics.
func TestMirroredDataSpreadsInTargetCluster(t *testing.T) {
	a, b1, b2 := newStore(t, 1, twoFarms()), newStore(t, 2, twoFarms()), newStore(t, 3, twoFarms())
	a.mustUpdate(t, start, parseUpdate("physical app01 off: disks"), statsUpdate("app02", "load", 2.0))
	a.mirrorTo(t, b1, start)
	now := exchangeNotes(t, start, time.Second, b1, b2)
	if got := b2.stateText("reports", "app01", now) + ", " + b2.statsText("app02", now); got != "off up in: disks, load=2" {
		t.Errorf("another agent in the cluster has %s, want the mirrored data", got)
	}
	_ = isSignaled(a.Changed())
	for _, s := range []*Store{b1, b2} {
		said, _ := s.Changes(0)
		for _, v := range said {
			if len(v.Stats) > 0 || !v.Updated.IsZero() {
				t.Errorf("agent %v would mirror %+v back", s.self, v)
			}
		}
		if d := s.mirrorTo(t, a, now); len(d) != 0 || isSignaled(a.Changed()) {
			t.Errorf("mirroring back changed the source: %q", d)
		}
	}
}

func TestNewerStatesWinOverMirroredOnes(t *testing.T) {
	a, b := newStore(t, 1, twoFarms()), newStore(t, 2, twoFarms())
	a.mustUpdate(t, start, parseUpdate("physical app01 off: disks"))
	old, _ := a.Changes(0)
	b.mustUpdate(t, start.Add(time.Second), parseUpdate("physical app01 on, down: net"))
	if _, _, err := b.Mirror(mirrorSource, old, start.Add(2*time.Second)); err != nil {
		t.Fatal(err)
	}
	if got := b.stateText("reports", "app01", start.Add(2*time.Second)); got != "on down in: net" {
		t.Errorf("an older state has won: %s", got)
	}
}

func TestRepeatedStatisticsAreNotChanges(t *testing.T) {
	a, b := newStore(t, 1, twoFarms()), newStore(t, 2, twoFarms())
	a.mustUpdate(t, start, statsUpdate("app01", "load", 2.0))
	a.mirrorTo(t, b, start)
	_, _ = b.Notes(start)
	said, _ := a.Changes(0)
	for i := range said {
		said[i].Updated = time.Time{} // each repeat may be a few ms newer
	}
	_ = isSignaled(b.Changed())
	if _, _, err := b.Mirror(mirrorSource, shiftTimes(said, 30*time.Millisecond), start.Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if isSignaled(b.Changed()) || len(b.statsQueue) != 0 {
		t.Error("a repeated statistic was treated as a change")
	}
}

// BenchmarkMirror measures applying the data of 1,000 static servers, which a mirror target does
// every few seconds with the store locked.
func BenchmarkMirror(b *testing.B) {
	from, to := newStore(b, 1, manyPhysicals(1000)), newStore(b, 2, manyPhysicals(1000))
	now := start
	for b.Loop() {
		b.StopTimer()
		now = now.Add(2 * time.Second)
		for i := range 1000 {
			from.mustUpdate(b, now, statsUpdate(fmt.Sprintf("app%04d", i), "load", float64(now.Unix()), "db", 3.0, "threads", 7.0))
		}
		b.StartTimer()
		from.mirrorTo(b, to, now)
	}
}

// Two agents mirror to each other, with clock skew and network delay. Neither states nor statistics
// circulate forever, and both agents end up with the same data.
func TestMutualMirroringConverges(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		ahead := time.Duration(rapid.IntRange(-3600, 3600).Draw(rt, "clock of b, s")) * time.Second
		a := newStore(t, 1, twoFarms())
		b := newStoreOf(t, Config{Self: id(2), Layout: twoFarms(), Start: start.Add(ahead)})
		now := start
		clock := func(s *Store) time.Time {
			if s == b {
				return now.Add(ahead)
			}
			return now
		}
		marks := map[*Store]Mark{}
		tell := func(from, to *Store) (told int) {
			said, next := from.Changes(marks[from])
			left := clock(from)
			now = now.Add(time.Duration(rapid.IntRange(0, 5000).Draw(rt, "way, ms")) * time.Millisecond)
			// Shift the timestamps by the delay and the clock skew, because mirroring sends ages
			// instead of absolute times.
			if _, _, err := to.Mirror(mirrorSource, shiftTimes(said, clock(to).Sub(left)), clock(to)); err != nil {
				t.Fatal(err)
			}
			marks[from] = next
			return len(said)
		}
		rt.Repeat(map[string]func(*rapid.T){
			"say": func(rt *rapid.T) {
				s := rapid.SampledFrom([]*Store{a, b}).Draw(rt, "at")
				s.mustUpdate(t, clock(s), parseUpdate(rapid.SampledFrom([]string{
					"physical app01 off: x", "physical app01 drain: z", "physical app01 on", "physical app02 down: y", "farm jobs off", "farm jobs on, up",
				}).Draw(rt, "what")))
				now = now.Add(time.Millisecond)
			},
			"push": func(rt *rapid.T) {
				s := rapid.SampledFrom([]*Store{a, b}).Draw(rt, "at")
				s.mustUpdate(t, clock(s), statsUpdate("app01", "load", rapid.Float64Range(0, 9).Draw(rt, "load")))
				now = now.Add(10 * time.Second) // keep updates further apart than the network delay
			},
			"tell a": func(*rapid.T) { tell(b, a) },
			"tell b": func(*rapid.T) { tell(a, b) },
		})
		rounds := 0
		for ; rounds < 4; rounds++ {
			if tell(a, b)+tell(b, a) == 0 {
				break
			}
		}
		if rounds == 4 {
			rt.Fatal("mirroring does not converge")
		}
		for _, at := range [][2]string{{"reports", "app01"}, {"jobs", "app01"}, {"reports", "app02"}} {
			x, y := a.snapshotServer(at[0], at[1], clock(a)).Standing, b.snapshotServer(at[0], at[1], clock(b)).Standing
			if x.Off != y.Off || x.Drain != y.Drain || x.Down != y.Down || x.Why != y.Why {
				rt.Fatalf("%v is %+v on one agent and %+v on the other", at, x, y)
			}
		}
	})
}
