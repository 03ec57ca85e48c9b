package farmstore

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestChangesAreSentOnce(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	told := func(now time.Time) (all []string) {
		t.Helper()
		notes, _ := s.Notes(now)
		for _, b := range notes {
			n, err := parseNote(b, now)
			if err != nil {
				t.Fatal(err)
			}
			for _, v := range n.states {
				all = append(all, fmt.Sprintf("%s %s %s", kindName(v.isFarm), v.name, v.axis.stateName(v.disabled)))
			}
			for _, v := range n.stats {
				all = append(all, fmt.Sprintf("physical %s has %d", v.name, len(v.stats)))
			}
		}
		slices.Sort(all)
		return all
	}
	told(start) // the first call starts the repeats
	now := start.Add(time.Second)
	for _, tc := range []struct {
		name string
		say  []node.Update
		want string
	}{
		{"nothing", nil, ""},
		{"a static server's state", []node.Update{parseUpdate("physical app01 off")}, "physical app01 off"},
		{"a farm's state", []node.Update{parseUpdate("farm jobs down")}, "farm jobs down"},
		{"the same state with a newer version", []node.Update{parseUpdate("farm jobs down")}, "farm jobs down"},
		{"both pairs", []node.Update{parseUpdate("physical app01 on, down")}, "physical app01 down, physical app01 on"},
		{"only the last of two", []node.Update{parseUpdate("farm jobs up"), parseUpdate("farm jobs down")}, "farm jobs down"},
		{"statistics", []node.Update{statsUpdate("app01", "a", 1.0, "b", 2.0)}, "physical app01 has 2"},
		{"only the pushed statistics", []node.Update{statsUpdate("app01", "b", 3.0)}, "physical app01 has 1"},
		{"a keep-alive update", []node.Update{statsUpdate("app01")}, "physical app01 has 0"},
		{
			"all at once",
			[]node.Update{statsUpdate("app01", "a", 1.0), parseUpdate("physical app02 off")},
			"physical app01 has 1, physical app02 off",
		},
	} {
		now = now.Add(minSendInterval)
		s.mustUpdate(t, now, tc.say...)
		if got := strings.Join(told(now), ", "); got != tc.want {
			t.Errorf("%s: sent %q, want %q", tc.name, got, tc.want)
		}
		now = now.Add(minSendInterval)
		if got := told(now); got != nil {
			t.Errorf("%s: sent again: %q", tc.name, got)
		}
	}
}

func TestReceivedChangesAreNotResentImmediately(t *testing.T) {
	a, b := newStore(t, 1, twoFarms()), newStore(t, 2, twoFarms())
	_, _ = b.Notes(start)
	a.mustUpdate(t, start, parseUpdate("physical app01 off"), statsUpdate("app01", "load", 1.0))
	notes, _ := a.Notes(start)
	receiveAll(t, a, notes[0], start, []*Store{b})
	if notes, _ := b.Notes(start.Add(minSendInterval)); notes != nil || len(b.stateQueue)+len(b.statsQueue) > 0 {
		t.Error("a receiver resends the changes that it received")
	}
	if got := b.stateText("reports", "app01", start) + " " + b.statsText("app01", start); got != "off up in load=1" {
		t.Errorf("received: %s", got)
	}
	now := start.Add(time.Second)
	a.mustUpdate(t, now, parseUpdate("farm jobs off"))
	b.mustUpdate(t, now.Add(time.Second), parseUpdate("farm jobs down")) // this is the other state pair
	b.mustUpdate(t, now.Add(time.Second), parseUpdate("farm jobs off: newer"))
	notes, _ = b.Notes(now.Add(time.Second))
	receiveAll(t, b, notes[0], now.Add(time.Second), []*Store{a})
	if notes, _ := a.Notes(now.Add(time.Second)); notes != nil {
		t.Error("a state that another agent superseded was sent")
	}
}

// Changes in quick succession are batched into few datagrams, even if the caller polls after each
// change. No change may be sent late.
func TestConsecutiveChangesAreBatched(t *testing.T) {
	l := manyPhysicals(1000)
	from, to := newStore(t, 1, l), newStore(t, 2, l)
	said := map[string]time.Time{}
	sent, now := 0, start
	for i := range 1100 {
		now = now.Add(time.Millisecond)
		if i < 1000 {
			name := l.Farms[0].Members[i].Name
			from.mustUpdate(t, now, parseUpdate("physical "+name+" off"))
			said[name] = now
		}
		notes, again := from.Notes(now)
		sent += len(notes)
		if notes == nil && again > minSendInterval {
			t.Fatalf("the next poll is in %v, want at most minSendInterval", again)
		}
		for _, n := range notes {
			receiveAll(t, from, n, now, []*Store{to})
		}
		for name, at := range said {
			if to.stateText("reports", name, now) == "off up in" {
				delete(said, name)
			} else if now.Sub(at) > 50*time.Millisecond {
				t.Fatalf("%s has not arrived after %v", name, now.Sub(at))
			}
		}
	}
	if len(said) > 0 || sent > 120 {
		t.Errorf("got %d datagrams for 1000 changes in a second, with %d changes missing; want at most 120 and 0", sent, len(said))
	}
}

func TestOwnNotesAreIgnored(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	v := sampleState()
	if err := s.Hear(s.self, noteOf(appendState(nil, &v, start)), start); err != nil || s.Farms(start)[0].Standing.Down {
		t.Errorf("%v; %+v", err, s.Farms(start)[0])
	}
}

// The store sends as few datagrams as possible and at most 200 per second. States go before
// statistics, and nothing is lost.
func TestNotesAreBounded(t *testing.T) {
	const physicals, seconds = 1000, 60
	l := manyPhysicals(physicals)
	from, to := newStore(t, 1, l), newStore(t, 2, l)
	for _, m := range l.Farms[0].Members {
		from.mustUpdate(t, start, node.Update{Name: m.Name, Stats: numberedStats(0, node.MaxStats)})
	}
	var sent []time.Time
	knew := time.Duration(0) // when the state that was set after one second arrived
	for now, end := start, start.Add(seconds*time.Second); now.Before(end); {
		if now.Equal(start.Add(time.Second)) {
			from.mustUpdate(t, now, parseUpdate("physical app0500 off"))
		}
		notes, again := from.Notes(now)
		if again <= 0 || again > 50*time.Millisecond {
			t.Fatalf("the next poll is in %v, want at most 50ms", again)
		}
		for _, n := range notes {
			sent = append(sent, now)
			receiveAll(t, from, n, now, []*Store{to})
		}
		if knew == 0 && to.stateText("reports", "app0500", now) == "off up in" {
			knew = now.Sub(start) - time.Second
		}
		now = now.Add(again)
	}
	for i, j := 0, 0; j < len(sent); j++ {
		for sent[j].Sub(sent[i]) >= time.Second {
			i++
		}
		if n := j - i + 1; n > 200 {
			t.Fatalf("%d datagrams in the second at %v, want at most 200", n, sent[j].Sub(start))
		}
	}
	if knew > 50*time.Millisecond {
		t.Errorf("a state waited %v behind statistics, want at most 50ms", knew)
	}
	for _, m := range l.Farms[0].Members {
		if n := len(to.snapshotServer("reports", m.Name, start).Stats); n != node.MaxStats {
			t.Fatalf("%s ends up with %d statistics, want node.MaxStats", m.Name, n)
		}
	}
}

func TestManyChangesTakeFewDatagrams(t *testing.T) {
	l := manyPhysicals(100)
	s := newStore(t, 1, l)
	bytes := 0
	for _, m := range l.Farms[0].Members {
		s.mustUpdate(t, start, parseUpdate("physical "+m.Name+" off"), statsUpdate(m.Name, "load", 0.5, "sessions", 12.0))
		e := s.entities[kindIndex(false)][m.Name]
		v := statsRecord{name: e.name, stats: e.snapshot()}
		record, _ := appendStats(nil, &v, start)
		bytes += stateRecordSize(e, onOff) + len(record)
	}
	s.stateCursor.lastRepeat, s.statsCursor.lastRepeat = start, start // nothing is repeated yet
	notes, _ := s.Notes(start)
	if most := bytes/MaxNote + 2; len(notes) > most {
		t.Errorf("%d datagrams for %d bytes, want at most %d", len(notes), bytes, most)
	}
}

// An agent that missed all gossip messages catches up, because the sender periodically resends its
// data.
func TestRepeats(t *testing.T) {
	reason := strings.Repeat("r", node.MaxWhy)
	for name, tc := range map[string]struct {
		physicals int
		within    time.Duration
		notes     int // the maximum in that time
	}{
		"a few states":          {3, 10 * time.Second, 3},
		"a hundred states":      {100, 10 * time.Second, 20},
		"a thousand states":     {1000, 10 * time.Second, 160},
		"three thousand states": {3000, 20 * time.Second, 404},
	} {
		t.Run(name, func(t *testing.T) {
			l := manyPhysicals(tc.physicals)
			s := newStore(t, 1, l)
			for _, m := range l.Farms[0].Members {
				s.mustUpdate(t, start, parseUpdate("physical "+m.Name+" off: "+reason))
			}
			now := start
			for ; len(s.stateQueue) > 0; now = now.Add(minSendInterval) {
				_, _ = s.Notes(now)
			}
			now = now.Add(3 * time.Second)
			begun, heard := newStore(t, 2, l), 0
			for end := now.Add(tc.within); now.Before(end); now = now.Add(minSendInterval) {
				notes, _ := s.Notes(now)
				heard += len(notes)
				for _, n := range notes {
					receiveAll(t, s, n, now, []*Store{begun})
				}
			}
			for _, m := range l.Farms[0].Members {
				if got := begun.stateText("reports", m.Name, now); got != "off up in: "+reason {
					t.Fatalf("%s: %s after %v", m.Name, got, tc.within)
				}
			}
			if heard > tc.notes {
				t.Errorf("%d datagrams, want at most %d", heard, tc.notes)
			}
		})
	}
}

func TestStatisticsAreRepeatedByTheAgentPushedTo(t *testing.T) {
	a, b, late := newStore(t, 1, twoFarms()), newStore(t, 2, twoFarms()), newStore(t, 3, twoFarms())
	a.mustUpdate(t, start, statsUpdate("app01", "load", 1.0))
	now := exchangeNotes(t, start, time.Second, a, b)
	now = exchangeNotes(t, now, 10*time.Second, b, late)
	if got := late.statsText("app01", now); got != "" {
		t.Errorf("an agent repeats %q, which it only received from another agent", got)
	}
	now = exchangeNotes(t, now, 10*time.Second, a, late)
	p := late.snapshotServer("reports", "app01", now)
	if got := late.statsText("app01", now); got != "load=1" {
		t.Errorf("an agent that missed the update has %q, want load=1", got)
	}
	if age := now.Sub(p.Updated); age < now.Sub(start) || age > now.Sub(start)+10*time.Millisecond {
		t.Errorf("the statistic's age is %v, want %v", age, now.Sub(start))
	}
	now = exchangeNotes(t, start.Add(statTTL), time.Second, a)
	begun := newStore(t, 4, twoFarms())
	now = exchangeNotes(t, now, 20*time.Second, a, begun)
	if got := begun.statsText("app01", now); got != "" {
		t.Errorf("%q is still repeated after %v", got, statTTL)
	}
}

func TestStatisticsThatArePushedOftenAreNotRepeated(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	sent, now := 0, start
	for range 100 {
		s.mustUpdate(t, now, statsUpdate("app01", "load", 1.0))
		for range 18 {
			notes, _ := s.Notes(now)
			sent += len(notes)
			now = now.Add(minSendInterval)
		}
	}
	if sent != 100 {
		t.Errorf("got %d datagrams for 100 updates in %v, want 100", sent, now.Sub(start))
	}
}

func TestEmptyStoreSendsNoNotes(t *testing.T) {
	s := newStore(t, 1, Layout{})
	notes, again := s.Notes(start)
	if notes != nil || again != time.Second {
		t.Errorf("got %d notes and the next poll in %v, want none and 1s", len(notes), again)
	}
	s.SetLayout(twoFarms(), start)
	for i := range 1000 {
		if notes, _ := s.Notes(start.Add(time.Duration(i) * minSendInterval)); notes != nil {
			t.Fatalf("an empty store sent %x", notes)
		}
	}
}

func TestIdleStoreIsPolledRarelyAndStillRepeats(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	s.mustUpdate(t, start, parseUpdate("physical app01 off"))
	calls, sent := 0, 0
	for now := start; now.Before(start.Add(time.Minute)); calls++ {
		notes, again := s.Notes(now)
		sent, now = sent+len(notes), now.Add(again)
	}
	if calls > 120 || sent < int(time.Minute/repeatCycle) {
		t.Errorf("got %d polls and %d notes in a minute, want at most 120 polls and a note per repeat cycle", calls, sent)
	}
}
