package farmstore

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

// These tests cover the store's part of mod_athena's documented behavior. See mod_athena.md,
// section 11.

// snapshotOf returns a snapshot with all farms and members of the layout.
func snapshotOf(s *Store, l Layout, now time.Time) *node.Snapshot {
	var all []node.Physical
	for _, f := range l.Farms {
		for _, m := range f.Members {
			u := &url.URL{Scheme: "http", Host: m.Name + ".example.org:8080"}
			all = append(all, node.Physical{Farm: f.Name, Name: m.Name, URL: u})
		}
	}
	s.Fill(all, now)
	return node.NewSnapshot(node.Parts{Taken: now, Physicals: all, Farms: s.Farms(now), Live: node.NewLiveSet()})
}

// The candidates helper returns the members of a farm that are eligible for requests.
func candidates(s *Store, l Layout, farm string, now time.Time) string {
	var names []string
	for _, m := range snapshotOf(s, l, now).Farm(farm).Candidates {
		names = append(names, m.Name)
	}
	return strings.Join(names, " ")
}

func TestAthena09PhysicalThatIsOffOrDownOrOutIsNeverACandidate(t *testing.T) {
	l := twoFarms()
	for mask := range 8 {
		off, down, out := mask&1 != 0, mask&2 != 0, mask&4 != 0
		t.Run(fmt.Sprintf("off %v, down %v, out %v", off, down, out), func(t *testing.T) {
			s := newStore(t, 1, l)
			now := start.Add(15 * time.Second)
			s.mustUpdate(t, start, node.Update{Name: "app01", Off: &off, Down: &down}, statsUpdate("app02", "load", 1.0))
			if !out {
				s.mustUpdate(t, now, statsUpdate("app01", "load", 1.0))
			}
			want := "app01 app02"
			if off || down || out {
				want = "app02"
			}
			if got := candidates(s, l, "reports", now); got != want {
				t.Errorf("candidates %q, want %q", got, want)
			}
			s.mustUpdate(t, now, parseUpdate("physical app01 on, up"), statsUpdate("app01"))
			if got := candidates(s, l, "reports", now); got != "app01 app02" {
				t.Errorf("got candidates %q once it is on, up and in, want app01 app02", got)
			}
		})
	}
}

// The drain state, which mod_athena lacks, follows the same rules as on and off. A draining server
// is never a candidate for new requests, and other agents learn of the state. The server keeps its
// sessions unless it is marked out. Setting it to on or off ends the drain.
func TestDrainingPhysical(t *testing.T) {
	l := twoFarms()
	a, b := newStore(t, 1, l), newStore(t, 2, l)
	a.mustUpdate(t, start, parseUpdate("physical app01 drain: update"))
	now := exchangeNotes(t, start, 50*time.Millisecond, a, b)
	for i, s := range []*Store{a, b} {
		if got := s.stateText("reports", "app01", now); got != "drain up in: update" {
			t.Errorf("agent %d: got %q, want drain up in: update", i+1, got)
		}
		f := snapshotOf(s, l, now).Farm("reports")
		if got := candidates(s, l, "reports", now); got != "app02" || len(f.Draining) != 1 || f.Draining[0].Name != "app01" {
			t.Errorf("agent %d: got candidates %q and %d draining, want app02 and 1", i+1, got, len(f.Draining))
		}
	}
	since := a.snapshotServer("reports", "app01", now).Standing.Since
	b.mustUpdate(t, now.Add(time.Second), parseUpdate("physical app01 down: fire"))
	now = exchangeNotes(t, now.Add(time.Second), 50*time.Millisecond, a, b)
	if p := a.snapshotServer("reports", "app01", now); formatStates(p.Standing) != "drain down in: update" || !p.Standing.Since.Equal(since) {
		t.Errorf("draining and down: got %s since %v", formatStates(p.Standing), p.Standing.Since)
	}
	if f := snapshotOf(a, l, now).Farm("reports"); len(f.Draining) > 0 {
		t.Error("a member that is down keeps its sessions")
	}
	if got := a.stateText("reports", "app01", start.Add(time.Hour)); got != "drain down out: update" {
		t.Errorf("after an hour: got %s, want drain down out: update", got)
	}
	for said, want := range map[string]string{"on, up": "on up in", "off, up: x": "off up in: x"} {
		s := newStore(t, 1, l)
		s.mustUpdate(t, start, parseUpdate("physical app01 drain: update"), parseUpdate("physical app01 "+said))
		if got := s.stateText("reports", "app01", start); got != want {
			t.Errorf("after update %q: unexpected state %q", said, got)
		}
	}
}

// If two agents accept conflicting updates with the same version for one server, all agents must
// pick the same winner: off beats drain, and drain beats on.
func TestEqualVersionsPreferOffThenDrainThenOn(t *testing.T) {
	v := version{7, id(1)}
	on, drain, off := state{version: v}, state{drain: true, version: v}, state{disabled: true, version: v}
	for _, row := range []struct {
		newer, than *state
	}{{&drain, &on}, {&off, &drain}, {&off, &on}} {
		if !row.newer.newerThan(row.than) || row.than.newerThan(row.newer) {
			t.Errorf("%s must be newer than %s, and not the reverse", row.newer.stateName(onOff), row.than.stateName(onOff))
		}
	}
}

// A server that stops sending updates is automatically marked out. Its other two states, on/off and
// up/down, never change automatically.
func TestAthena10OnlyOutIsSetAutomatically(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	s.mustUpdate(t, start, statsUpdate("app01", "load", 1.0), parseUpdate("physical app02 off, down: disk"), statsUpdate("app02"))
	for _, tc := range []struct {
		after        time.Duration
		app01, app02 string
	}{
		{0, "on up in", "off down in: disk"},
		{10*time.Second - 1, "on up in", "off down in: disk"},
		{10 * time.Second, "on up out", "off down in: disk"},
		{30 * time.Second, "on up out", "off down out: disk"},
		{1000 * time.Hour, "on up out", "off down out: disk"},
	} {
		now := start.Add(tc.after)
		if a, b := s.stateText("reports", "app01", now), s.stateText("reports", "app02", now); a != tc.app01 || b != tc.app02 {
			t.Errorf("after %v: %s and %s, want %s and %s", tc.after, a, b, tc.app01, tc.app02)
		}
	}
	now := start.Add(1000 * time.Hour)
	s.mustUpdate(t, now, statsUpdate("app01"), statsUpdate("app02", "load", 1.0))
	if a, b := s.stateText("reports", "app01", now), s.stateText("reports", "app02", now); a != "on up in" || b != "off down in: disk" {
		t.Errorf("after updates resumed: got %s and %s, want both in and their other states unchanged", a, b)
	}
}

// A farm or a static server can have one fallback for when it is switched off, and another for when
// it is down.
func TestAthena13OffAndDownLeadToDifferentForwards(t *testing.T) {
	maintenance := &url.URL{Scheme: "https", Host: "maintenance.example.org"}
	sorry := &url.URL{Scheme: "https", Host: "sorry.example.org"}
	both := node.Forwards{Off: node.Forward{URL: maintenance}, Down: node.Forward{URL: sorry}}
	l := twoFarms()
	l.Farms[0].Forwards, l.Farms[0].Members[0].Forwards = both, both
	for state, want := range map[string]*url.URL{"off": maintenance, "down": sorry} {
		s := newStore(t, 1, l)
		s.mustUpdate(t, start, parseUpdate("farm reports "+state), parseUpdate("physical app01 "+state))
		f := snapshotOf(s, l, start).Farm("reports")
		if f.Standing.Off != (state == "off") || f.Standing.Down != (state == "down") || len(f.Candidates) > 0 {
			t.Errorf("a farm that is %s: %+v, %d candidates", state, f.Standing, len(f.Candidates))
		}
		p := f.Members[0].Physical
		for what, got := range map[string]node.Forward{
			"farm": fallbackFor(f.Standing, f.Forwards), "physical": fallbackFor(p.Standing, p.Forwards),
		} {
			if got.URL != want {
				t.Errorf("a %s that is %s falls back to %v, want %v", what, state, got.URL, want)
			}
		}
	}
}

// fallbackFor returns the fallback that applies to a server or farm in state s. If it is both
// off and down, the fallback for "off" applies.
func fallbackFor(s node.Standing, f node.Forwards) node.Forward {
	if s.Off {
		return f.Off
	}
	return f.Down
}

// All agents whose configurations list a static server must agree on that server's state.
func TestAthena14StateIsTheSameAtEveryAgent(t *testing.T) {
	l := twoFarms()
	other := Layout{Farms: []FarmEntry{ // this configuration lacks one farm and adds another
		{Name: "reports", ExpectUpdate: 10 * time.Second, Members: []MemberEntry{{Name: "app01"}, {Name: "app02"}}},
		{Name: "mail", Members: []MemberEntry{{Name: "app01"}, {Name: "mx1"}}},
	}}
	a, b := newStore(t, 1, l), newStore(t, 2, other)
	a.mustUpdate(t, start, parseUpdate("physical app01 off: disk"), parseUpdate("farm jobs off"), statsUpdate("app02", "load", 0.5))
	b.mustUpdate(t, start, parseUpdate("farm reports down: network"), parseUpdate("physical mx1 off"), statsUpdate("app01", "sessions", 12.0))
	now := exchangeNotes(t, start, 50*time.Millisecond, a, b)
	for i, s := range []*Store{a, b} {
		for name, want := range map[string]string{"app01": "off up in: disk / sessions=12", "app02": "on up in / load=0.5"} {
			if got := s.stateText("reports", name, now) + " / " + s.statsText(name, now); got != want {
				t.Errorf("agent %d: %s is %s, want %s", i+1, name, got, want)
			}
		}
		if got := s.Farms(now)[0].Standing; !got.Down || got.Why != "network" {
			t.Errorf("agent %d: the farm is %+v, want down because of the network", i+1, got)
		}
	}
	if a.Farms(now)[1].Standing.Down || b.Farms(now)[1].Standing.Off || b.stateText("mail", "app01", now) != "off up in: disk" {
		t.Error("an agent applied a state that it has no configuration for, or ignored one that it has")
	}
	if diff := cmp.Diff(a.snapshotServer("reports", "app01", now), b.snapshotServer("reports", "app01", now)); diff != "" {
		t.Errorf("-one +other\n%s", diff)
	}
}

// A mirror target that receives the source's states and statistics must end up in the same state as
// the source. It works out from the ages of the statistics whether each server is in or out.
func TestAthena19MirrorTargetMatchesSource(t *testing.T) {
	l := twoFarms()
	first := newStore(t, 1, l)
	first.mustUpdate(t, start, parseUpdate("physical app01 off: disk"), parseUpdate("farm jobs down"), statsUpdate("app01", "load", 0.5))
	first.mustUpdate(t, start.Add(8*time.Second), statsUpdate("app02", "load", 0.25, "sessions", 3.0))
	now := start.Add(9 * time.Second)

	// The second store started an hour ago and has had no updates, so all its members are marked
	// out.
	second := newStoreOf(t, Config{Self: id(2), Layout: l, Start: now.Add(-time.Hour)})
	var updates []node.Update
	for _, name := range []string{"app01", "app02"} {
		p := first.snapshotServer("reports", name, now)
		updates = append(updates, node.Update{
			Name: name, Off: &p.Standing.Off, Down: &p.Standing.Down, Why: p.Standing.Why, Stats: p.Stats,
		})
	}
	for _, f := range first.Farms(now) {
		updates = append(updates, node.Update{Farm: true, Name: f.Name, Off: &f.Standing.Off, Down: &f.Standing.Down})
	}
	second.mustUpdate(t, now, updates...)

	for _, after := range []time.Duration{0, time.Second - 1, time.Second, 20 * time.Second, 29*time.Second - 1, 29 * time.Second} {
		at := now.Add(after)
		for _, name := range []string{"app01", "app02"} {
			if a, b := first.stateText("reports", name, at), second.stateText("reports", name, at); a != b {
				t.Errorf("%v later %s: %s at the first, %s at the second", after, name, a, b)
			}
			p, q := first.snapshotServer("reports", name, at), second.snapshotServer("reports", name, at)
			if diff := cmp.Diff(p.Stats, q.Stats); diff != "" || !p.Updated.Equal(q.Updated) {
				t.Errorf("%v later %s: -first +second\n%s", after, name, diff)
			}
		}
		for i, f := range first.Farms(at) {
			if g := second.Farms(at)[i]; f.Standing.Off != g.Standing.Off || f.Standing.Down != g.Standing.Down {
				t.Errorf("%v later %s: %+v at the first, %+v at the second", after, f.Name, f.Standing, g.Standing)
			}
		}
	}
}
