package farmstore

import (
	"encoding/hex"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/gossip/node"
)

// noteOf returns a gossip message (a note) that consists of the given encoded records.
func noteOf(records ...[]byte) []byte {
	return slices.Concat(append([][]byte{{noteVersion}}, records...)...)
}

func sampleState() stateRecord {
	return stateRecord{
		isFarm: true, name: "reports", axis: upDown,
		disabled: true, reason: "on fire", author: "10.58.4.9", since: start.Add(-90 * time.Second),
		version: version{1_790_000_000_000, id(7)},
	}
}

func sampleStats() statsRecord {
	return statsRecord{name: "app01", lastUpdate: start.Add(-time.Second), stats: []node.Stat{
		{Name: "load", Value: 0.5, At: start.Add(-time.Second)}, {Name: "sessions", Value: 12, At: start.Add(-time.Minute)},
	}}
}

// The encoding of gossip messages must not change, because agents of other versions read them. A
// different format needs a new record kind.
func TestNoteEncoding(t *testing.T) {
	state, stats := sampleState(), sampleStats()
	pushed, n := appendStats(nil, &stats, start)
	if n != 2 {
		t.Fatalf("%d statistics fit, want 2", n)
	}
	want := strings.Join(strings.Fields(`01
		01 003b 07 000001a0c4506c00 00000000000000070000000000000000 0000000000015f90
		07 7265706f727473 07 6f6e2066697265 09 31302e35382e342e39
		02 0031 000003e8 05 6170703031 02
		04 6c6f6164 3fe0000000000000 000003e8
		08 73657373696f6e73 4028000000000000 0000ea60`), "")
	if got := hex.EncodeToString(noteOf(appendState(nil, &state, start), pushed)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	state.isFarm, state.axis, state.disabled, state.drain = false, onOff, false, true
	if got := appendState(nil, &state, start)[recordHeaderSize]; got != 8 {
		t.Errorf("a draining static server has the flags %d, want 8", got)
	}
}

var noteCmpOption = cmp.AllowUnexported(note{}, stateRecord{}, statsRecord{}, state{}, version{})

func TestNoteRoundTrip(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var want note
		b := noteOf()
		text := rapid.StringMatching(`[a-zäß "<>,]*`)
		age := rapid.Map(rapid.Int64Range(0, 1e9), func(ms int64) time.Time {
			return start.Add(-time.Duration(ms) * time.Millisecond)
		})
		for range rapid.IntRange(0, 4).Draw(rt, "states") {
			v := stateRecord{
				isFarm: rapid.Bool().Draw(rt, "farm"), name: rapid.StringMatching(`[a-z0-9._-]{1,32}`).Draw(rt, "name"),
				axis:     stateAxis(rapid.IntRange(0, 1).Draw(rt, "pair")),
				disabled: rapid.Bool().Draw(rt, "set"), drain: rapid.Bool().Draw(rt, "drain"), reason: sanitizeText(text.Draw(rt, "why"), node.MaxWhy),
				author: sanitizeText(text.Draw(rt, "by"), MaxBy), since: age.Draw(rt, "since"),
				version: version{
					rapid.Uint64Range(1, unixMillis(start)+maxCounterLeadMillis).Draw(rt, "counter"), id(rapid.Uint64Min(1).Draw(rt, "node")),
				},
			}
			v.drain = v.drain && !v.isFarm && !v.disabled && v.axis == onOff
			record := appendState(nil, &v, start)
			e := entity{name: v.name}
			e.states[v.axis] = v.state
			if size := stateRecordSize(&e, v.axis); size != len(record) {
				rt.Fatalf("the record has %d bytes, but stateRecordSize = %d", len(record), size)
			}
			b, want.states = append(b, record...), append(want.states, v)
		}
		v := statsRecord{name: "app01", lastUpdate: age.Draw(rt, "fresh")}
		names := rapid.SliceOfNDistinct(rapid.StringMatching(`[a-z][a-z0-9._-]{0,10}`), 0, 10, rapid.ID)
		for _, name := range names.Draw(rt, "stats") {
			v.stats = append(v.stats, node.Stat{
				Name: name, Value: rapid.Float64Range(0, math.MaxFloat64).Draw(rt, "value") + 0, At: age.Draw(rt, "at"),
			})
		}
		b, _ = appendStats(b, &v, start)
		want.stats = append(want.stats, v)
		got, err := parseNote(b, start)
		if err != nil {
			rt.Fatal(err)
		}
		if diff := cmp.Diff(want, got, noteCmpOption); diff != "" {
			rt.Fatalf("-want +got\n%s", diff)
		}
	})
}

func TestMalformedNotes(t *testing.T) {
	state := func(edit func(*stateRecord)) []byte {
		v := sampleState()
		edit(&v)
		return noteOf(appendState(nil, &v, start))
	}
	stats := func(edit func(*statsRecord)) []byte {
		v := sampleStats()
		edit(&v)
		b, _ := appendStats(nil, &v, start)
		return noteOf(b)
	}
	at := func(b []byte, place int, v byte) []byte {
		b[place] = v
		return b
	}
	good := state(func(*stateRecord) {})
	const flags, counter, name = 4, 5, 37 // offsets in a note with one state
	long := slices.Concat(good[:name], []byte{33}, []byte(strings.Repeat("a", 33)), []byte{0, 0})
	long[3] = byte(len(long) - 4)
	many := append([]byte{statsRecordType, 0, 0, 0, 0, 0, 0}, "\x05app01\x41"...)
	for i := range node.MaxStats + 1 {
		many = append(append(many, 2, 'a'+byte(i/10), '0'+byte(i%10)), make([]byte, 8+4)...)
	}
	for what, tc := range map[string]struct {
		note []byte
		want string
	}{
		"empty":                   {nil, "size"},
		"too large":               {make([]byte, MaxNote+1), "size"},
		"another version":         {[]byte{2}, "version"},
		"a kind without a length": {noteOf([]byte{stateRecordType}), "truncated"},
		"a length beyond the end": {noteOf([]byte{99, 0, 5, 1, 2}), "truncated"},
		"an unknown kind with a length beyond the end": {noteOf([]byte{99, 255, 255}), "truncated"},
		"a truncated state":                            {noteOf([]byte{stateRecordType, 0, 2, 0, 0}), "truncated"},
		"a draining farm":                              {at(slices.Clone(good), flags, farmFlag|drainFlag), "flags"},
		"off and draining":                             {at(slices.Clone(good), flags, disabledFlag|drainFlag), "flags"},
		"up and draining":                              {at(slices.Clone(good), flags, upDownFlag|drainFlag), "flags"},
		"a counter far in the future":                  {at(slices.Clone(good), counter, 1), "counter"},
		"no counter":                                   {state(func(v *stateRecord) { v.version.counter = 0 }), "counter"},
		"no node":                                      {state(func(v *stateRecord) { v.version.node = node.ID{} }), "node id"},
		"a farm without a name":                        {state(func(v *stateRecord) { v.name = "" }), "name"},
		"a name that is too long":                      {long, "string too long"},
		"a reason with a newline":                      {state(func(v *stateRecord) { v.reason = "a\nb" }), "text"},
		"a reason that is not UTF-8":                   {state(func(v *stateRecord) { v.reason = "\xff" }), "text"},
		"an author with an escape sequence":            {state(func(v *stateRecord) { v.author = "\x1b[2J" }), "text"},
		"a physical without a name":                    {stats(func(v *statsRecord) { v.name = "" }), "name"},
		"a statistic without a name":                   {stats(func(v *statsRecord) { v.stats[0].Name = "" }), "statistic"},
		"a statistic with a bad name":                  {stats(func(v *statsRecord) { v.stats[0].Name = "9" }), "statistic"},
		"a statistic that is NaN":                      {stats(func(v *statsRecord) { v.stats[0].Value = math.NaN() }), "statistic"},
		"a negative statistic":                         {stats(func(v *statsRecord) { v.stats[0].Value = -1 }), "statistic"},
		"minus zero":                                   {stats(func(v *statsRecord) { v.stats[0].Value = math.Copysign(0, -1) }), "statistic"},
		"an infinite statistic":                        {stats(func(v *statsRecord) { v.stats[0].Value = math.Inf(1) }), "statistic"},
		"a duplicate statistic":                        {stats(func(v *statsRecord) { v.stats[1].Name = "load" }), "duplicate statistic"},
		"fewer statistics than declared":               {at(stats(func(*statsRecord) {}), 14, 3), "truncated"},
		"too many statistics":                          {noteOf(setRecordLength(many, 0)), "number of statistics"},
	} {
		t.Run(what, func(t *testing.T) {
			s := newStore(t, 1, twoFarms())
			hear := func(b []byte) {
				err := s.Hear(id(2), b, start)
				if _, is := err.(malformedError); !is || err.Error() != "malformed note: "+tc.want {
					t.Errorf("%x: %v, want %s", b, err, tc.want)
				}
			}
			hear(tc.note)
			if s.Farms(start)[0].Standing.Down {
				t.Error("a malformed state was applied")
			}
			if both := slices.Concat(good, tc.note[min(1, len(tc.note)):]); len(both) > len(good) && len(both) <= MaxNote {
				hear(both)
				if !s.Farms(start)[0].Standing.Down {
					t.Error("a valid state was ignored because a malformed record follows it")
				}
			}
		})
	}
	if err := newStore(t, 1, twoFarms()).Hear(id(2), good, start); err != nil {
		t.Errorf("the unmodified note was rejected: %v", err)
	}
}

func TestNotesOfLaterVersionsAreRead(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	v := sampleState()
	longer := append(appendState(nil, &v, start), 1, 2, 3)
	longer[2] += 3
	longer[3] |= 0xf0 // unknown flags
	if err := s.Hear(id(2), noteOf([]byte{99, 0, 2, 1, 2}, longer, []byte{77, 0, 0}), start); err != nil {
		t.Fatal(err)
	}
	if got := s.Farms(start)[0].Standing; !got.Down || got.Why != "on fire" || !got.Since.Equal(v.since) {
		t.Errorf("%+v, want what is known of the format", got)
	}
}

func TestNewerStatisticWinsOverRepeats(t *testing.T) {
	a, b := newStore(t, 1, twoFarms()), newStore(t, 2, twoFarms())
	a.mustUpdate(t, start, statsUpdate("app01", "load", 1.0))
	_, _ = a.Notes(start) // these notes are lost
	now := start.Add(time.Second)
	b.mustUpdate(t, now, statsUpdate("app01", "load", 2.0))
	_, _ = b.Notes(now)
	now = exchangeNotes(t, now.Add(repeatCycle), repeatCycle, a, b)
	if got := a.statsText("app01", now) + " " + b.statsText("app01", now); got != "load=2 load=2" {
		t.Errorf("after both were repeated: got %s, want load=2 load=2", got)
	}
}

func TestReceivedStatisticsAreBounded(t *testing.T) {
	a, b, to := newStore(t, 1, twoFarms()), newStore(t, 2, twoFarms()), newStore(t, 3, twoFarms())
	a.mustUpdate(t, start, node.Update{Name: "app01", Stats: numberedStats(0, 64)})
	now := exchangeNotes(t, start, time.Second, a, to)
	b.mustUpdate(t, now, statsUpdate("app01", "load", 1.0, "n001", 100.0))
	now = exchangeNotes(t, now, time.Second, b, to)
	if got := to.statsText("app01", now); !strings.HasPrefix(got, "n000=0 n001=100 n002=2 ") || strings.Count(got, "=") != 64 {
		t.Errorf("got %s, want 64 statistics, one of them changed", got)
	}
	b.mustUpdate(t, start.Add(statTTL), statsUpdate("app01", "load", 2.0))
	now = exchangeNotes(t, start.Add(statTTL), time.Second, b, to)
	if got := to.statsText("app01", now); got != "load=2 n001=100" {
		t.Errorf("got %s, want no hour-old statistics", got)
	}
}

// FuzzHear passes arbitrary gossip messages to a store. The store must apply only valid data, and
// another store must accept the messages that it sends afterwards.
func FuzzHear(f *testing.F) {
	state, stats := sampleState(), sampleStats()
	pushed, _ := appendStats(nil, &stats, start)
	f.Add(noteOf(appendState(nil, &state, start), pushed))
	f.Add(noteOf())
	f.Fuzz(func(t *testing.T, b []byte) {
		s, other := newStore(t, 1, twoFarms()), newStore(t, 2, twoFarms())
		err := s.Hear(id(2), b, start)
		if _, is := err.(malformedError); err != nil && !is {
			t.Fatalf("got %v, want a malformedError", err)
		}
		if again := s.Hear(id(3), b, start); (err == nil) != (again == nil) {
			t.Fatalf("the same note gave %v, then %v", err, again)
		}
		for _, name := range []string{"app01", "app02"} {
			p := s.snapshotServer("reports", name, start)
			why := p.Standing.Why
			if len(p.Stats) > node.MaxStats || p.Updated.After(start) || p.Standing.Since.After(start) ||
				len(why) > node.MaxWhy || !isSanitized(why) {
				t.Fatalf("%+v", p)
			}
			for _, st := range p.Stats {
				if validateStat(&st) != nil || st.At.After(start) {
					t.Fatalf("%+v", st)
				}
			}
		}
		exchangeNotes(t, start, time.Second, s, other)
		for _, farm := range []string{"reports", "jobs"} {
			if a, b := s.stateText(farm, "app01", start), other.stateText(farm, "app01", start); a != b {
				t.Fatalf("the sender has %s, but the receiver has %s", a, b)
			}
		}
	})
}
