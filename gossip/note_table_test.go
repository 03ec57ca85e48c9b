package gossip

import (
	"bytes"
	"errors"
	"net/netip"
	"testing"
	"time"

	"pgregory.net/rapid"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// note returns a wire.Note from node 2 with the given boot and sequence numbers.
func note(boot, sequence uint64) *wire.Note {
	return &wire.Note{ID: id(2), Boot: boot, Sequence: sequence, Payload: []byte("x")}
}

// sealedNote marks n as having arrived in an encrypted datagram.
func sealedNote(n *wire.Note) *wire.Note {
	n.Key = 1
	return n
}

// The table must accept a one-off message (a wire.Note) only once, and only from a node that has
// recently sent a beat. Each test case is a list of steps. A step advances the clock and then
// delivers a beat or a message.
func TestObserveNoteChecksSender(t *testing.T) {
	const second = time.Second
	type step struct {
		after time.Duration
		beat  *wire.Beat // set either beat or note
		note  *wire.Note
		want  Result
	}
	listed := func(s ...step) []step { return append([]step{{0, beat(1, 1, "a"), nil, Added}}, s...) }
	sealing := func(s ...step) []step { return append([]step{{0, sealed(beat(1, 1, "a")), nil, Added}}, s...) }
	for name, steps := range map[string][]step{
		"live sender":    listed(step{second, nil, note(1, 1), Updated}),
		"unknown sender": {{0, nil, note(1, 1), Stranger}},
		"silent sender":  listed(step{6 * second, nil, note(1, 1), Updated}, step{second, nil, note(1, 2), Stranger}),
		"sender is live again": listed(
			step{time.Minute, nil, note(1, 1), Stranger}, step{0, beat(1, 2), nil, Updated}, step{0, nil, note(1, 1), Updated},
		),
		"leaving sender": listed(step{second, withState(3, beat(1, 2)), nil, Updated}, step{0, nil, note(1, 1), Updated}),
		"duplicate":      listed(step{0, nil, note(1, 1), Updated}, step{0, nil, note(1, 1), Replay}),
		"out of order": listed(
			step{0, nil, note(1, 3), Updated}, step{0, nil, note(1, 1), Updated}, step{0, nil, note(1, 2), Updated},
			step{0, nil, note(1, 2), Replay}, step{0, nil, note(1, 1), Replay},
		),
		"outside the replay window": listed(
			step{0, nil, note(1, 100), Updated}, step{0, nil, note(1, 36), Replay}, step{0, nil, note(1, 37), Updated},
		),
		"after a restart": listed(
			step{0, nil, note(1, 9), Updated}, step{second, beat(2, 1), nil, Updated}, step{0, nil, note(2, 1), Updated},
			step{0, nil, note(1, 10), Replay}, step{0, nil, note(2, 1), Replay},
		),
		"from an earlier boot": listed(
			step{0, nil, note(1, 1), Updated}, step{second, beat(2, 1), nil, Updated}, step{0, nil, note(1, 2), Replay},
		),
		"real and forged boot": {
			{0, sealed(beat(5, 1)), nil, Added},
			{5 * second, beat(900, 1), nil, Updated},
			{0, nil, note(900, 1), Updated},
			{0, nil, sealedNote(note(5, 200)), Updated},
			{0, nil, note(900, 2), Updated},
		},
		"from a boot without beats yet": listed(step{0, nil, note(2, 1), Stranger}),
		"own note":                      {{0, nil, &wire.Note{ID: selfID, Boot: selfBoot, Sequence: 1}, Own}},
		"from a clone":                  {{0, nil, &wire.Note{ID: selfID, Boot: selfBoot + 1, Sequence: 1}, Clone}},

		"unencrypted note from an encrypting node":             sealing(step{0, nil, note(1, 1), Unsealed}, step{0, nil, sealedNote(note(1, 1)), Updated}),
		"unencrypted note from a node that encrypted recently": sealing(step{5 * second, nil, note(1, 1), Unsealed}),
		"sender has stopped encrypting": sealing(
			step{0, nil, sealedNote(note(1, 7)), Updated}, step{5 * second, beat(1, 2), nil, Updated}, step{0, nil, note(1, 7), Replay},
			step{0, nil, note(1, 8), Updated},
		),
		"encrypted note from a node with unencrypted beats": listed(step{0, nil, sealedNote(note(1, 1)), Stranger}),
		"sender is impersonated without a key": {
			{0, sealed(beat(5, 1)), nil, Added},
			{second, nil, sealedNote(note(5, 1)), Updated},
			{5 * second, beat(900, 900), nil, Updated},
			{0, nil, note(900, 1<<40), Updated},
			{0, nil, sealedNote(note(5, 1)), Replay},
			{0, nil, sealedNote(note(5, 2)), Updated},
			{0, sealed(beat(5, 2)), nil, Updated},
			{0, nil, sealedNote(note(5, 3)), Updated},
			{0, nil, note(900, 1<<40+1), Unsealed},
		},
	} {
		t.Run(name, func(t *testing.T) {
			table, now := NewTable(selfID, selfBoot), start
			for i, s := range steps {
				now = now.Add(s.after)
				var got Result
				if s.beat != nil {
					got = table.Observe(s.beat, senderAddr, now)
				} else {
					got = table.ObserveNote(s.note, now)
				}
				if got != s.want {
					t.Errorf("step %d: %v, want %v", i+1, got, s.want)
				}
			}
		})
	}
}

func TestNoteReplayStateSurvivesRemoval(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	table.Observe(sealed(beat(5, 5)), senderAddr, start)
	if got := table.ObserveNote(sealedNote(note(5, 9)), start); got != Updated {
		t.Fatalf("first note: got %v, want Updated", got)
	}
	later := start.Add(Shown)
	if gone := table.Expire(later); len(gone) != 1 {
		t.Fatalf("%d nodes expired, want 1", len(gone))
	}
	if got := table.ObserveNote(sealedNote(note(5, 10)), later); got != Stranger {
		t.Errorf("note from an expired node: got %v, want Stranger", got)
	}
	table.Observe(sealed(beat(5, 6)), senderAddr, later)
	for sequence, want := range map[uint64]Result{9: Replay, 10: Updated} {
		if got := table.ObserveNote(sealedNote(note(5, sequence)), later); got != want {
			t.Errorf("note %d after the node returned: got %v, want %v", sequence, got, want)
		}
	}
}

func TestNoteDoesNotRefreshNode(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	table.Observe(beat(1, 1), senderAddr, start)
	before := table.AppendNodes(nil)[0]
	for i := range uint64(5) {
		table.ObserveNote(note(1, i+1), start.Add(time.Second))
	}
	if n := table.AppendNodes(nil)[0]; n != before || !n.Heard.Equal(start) {
		t.Errorf("got Heard %v, want %v", n.Heard, start)
	}
}

func TestNotesAreRateLimitedPerNode(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	table.Observe(beat(1, 1), senderAddr, start)
	other := beat(1, 1)
	other.Node.ID = id(3)
	table.Observe(other, senderAddr, start)
	sequence := uint64(0)
	flood := func(at time.Time, notes int) (taken, dropped int) {
		for range notes {
			sequence++
			switch got := table.ObserveNote(note(1, sequence), at); got {
			case Updated:
				taken++
			case Flood:
				dropped++
			default:
				t.Fatalf("note %d: %v", sequence, got)
			}
		}
		return taken, dropped
	}
	if taken, dropped := flood(start, 700); taken != maxNotesPerSecond || dropped != 700-maxNotesPerSecond {
		t.Errorf("got %d accepted, %d dropped; want maxNotesPerSecond accepted", taken, dropped)
	}
	replayed := note(1, sequence-maxNotesPerSecond) // a recent sequence number
	for range 1000 {
		table.ObserveNote(replayed, start.Add(999*time.Millisecond))
	}
	if taken, _ := flood(start.Add(999*time.Millisecond), 10); taken != 0 {
		t.Errorf("accepted %d more in the same second, want 0", taken)
	}
	fromOther := note(1, 1)
	fromOther.ID = id(3)
	if got := table.ObserveNote(fromOther, start); got != Updated {
		t.Errorf("note from another node: got %v, want Updated", got)
	}
	if taken, dropped := flood(start.Add(time.Second), 10); taken != 10 || dropped != 0 {
		t.Errorf("next second: got %d accepted, %d dropped; want 10, 0", taken, dropped)
	}
	if taken, _ := flood(start.Add(-time.Hour), 10); taken != 10 {
		t.Errorf("after the clock went backwards: got %d accepted, want 10", taken)
	}
}

// The test delivers wire.Note messages in random order. The replay window must never accept a
// message twice. It must accept every new message whose sequence number is recent enough.
func TestEachNoteIsAcceptedOnce(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var h replayWindow
		type key struct{ boot, sequence uint64 }
		taken := map[key]bool{}
		var newest key
		for range rapid.IntRange(1, 300).Draw(rt, "notes") {
			k := key{rapid.Uint64Range(1, 3).Draw(rt, "boot"), rapid.Uint64Range(1, 200).Draw(rt, "sequence")}
			n := note(k.boot, k.sequence)
			want := k.boot > newest.boot || (k.boot == newest.boot && k.sequence+noteReplayWindow > newest.sequence && !taken[k])
			if got := h.isNew(n); got != want {
				rt.Fatalf("%v after %v: %v, want %v", k, newest, got, want)
			}
			if !want {
				continue
			}
			h.markSeen(n)
			taken[k] = true
			if k.boot > newest.boot || k.sequence > newest.sequence {
				newest = k
			}
		}
	})
}

// sealedNotes returns the given number of wire.Note datagrams, all from the same node and encoded
// with the given keys. The size argument is the length of each payload in bytes.
func sealedNotes(t testing.TB, keys *wire.Keyring, notes, size int) (list [][]byte) {
	for i := range notes {
		n := wire.Note{ID: id(1000), Boot: 1, Sequence: uint64(i + 1), Payload: bytes.Repeat([]byte("n"), size)}
		b, err := wire.AppendNote(nil, &n, wire.HashCluster("web"), keys)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, b)
	}
	return list
}

// newNoteReceiver returns a receiver that is ready to accept wire.Note datagrams, because it has
// already seen a beat from the sending node. The receiver passes each payload to the given
// callback.
func newNoteReceiver(t testing.TB, told func([]byte) error) (r *receiver, keys *wire.Keyring) {
	keys, beats := sealedBeats(t, 1, 1)
	g := newReceivingGossiper(t, keys)
	g.cfg.OnNote = func(_ node.ID, payload []byte, _ time.Time) error { return told(payload) }
	r = &receiver{g: g, parser: wire.NewParser(g.cluster)}
	r.handleDatagram(beats[0], senderAddr)
	g.table.nodes[id(1000)].receivedAt = time.Now().Add(time.Hour)
	return r, keys
}

func TestReceivingANoteAllocatesNothing(t *testing.T) {
	heard := 0
	r, keys := newNoteReceiver(t, func(b []byte) error { heard += len(b); return nil })
	notes, next := sealedNotes(t, keys, 200, MaxNote), 0
	take := func() { r.handleDatagram(notes[next], senderAddr); next++ }
	take()
	if n := testing.AllocsPerRun(100, take); n != 0 {
		t.Errorf("%v allocations for a note, want none", n)
	}
	if dropped := r.g.Counters().Dropped; dropped != [Reasons]uint64{} || heard != next*MaxNote {
		t.Errorf("got drops %v and %d payload bytes from %d notes, want no drops", dropped, heard, next)
	}
	if n := testing.AllocsPerRun(100, func() { r.handleDatagram(notes[0], senderAddr) }); n != 0 {
		t.Errorf("got %v allocations for a duplicate, want none", n)
	}
}

func TestInvalidNoteIsCounted(t *testing.T) {
	r, keys := newNoteReceiver(t, func([]byte) error { return errors.New("not a word of it") })
	for _, b := range sealedNotes(t, keys, 3, 10) {
		r.handleDatagram(b, senderAddr)
	}
	if got := r.g.Counters().Dropped[DropMalformed]; got != 3 {
		t.Errorf("%d are malformed, want 3", got)
	}
}

// BenchmarkReceiveEncryptedNote measures decrypting a wire.Note and passing it to the OnNote
// callback.
func BenchmarkReceiveEncryptedNote(b *testing.B) {
	for _, bc := range []struct {
		name string
		size int
	}{{"100 bytes", 100}, {"1024 bytes", MaxNote}} {
		b.Run(bc.name, func(b *testing.B) {
			r, keys := newNoteReceiver(b, func([]byte) error { return nil })
			notes := sealedNotes(b, keys, 1000, bc.size)
			told := &noteState{}
			r.g.table.nodes[id(1000)].notes = told
			b.SetBytes(int64(len(notes[0])))
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ {
				if n%len(notes) == 0 {
					told.all, told.encrypted = replayWindow{}, replayWindow{}
				}
				told.accepted = 0
				r.handleDatagram(notes[n%len(notes)], senderAddr)
			}
			if dropped := r.g.Counters().Dropped; dropped != [Reasons]uint64{} {
				b.Errorf("got drops %v, want none", dropped)
			}
		})
	}
}

// BenchmarkDropNote measures the cost of rejecting a datagram that holds a wire.Note.
func BenchmarkDropNote(b *testing.B) {
	r, keys := newNoteReceiver(b, func([]byte) error { return nil })
	other, err := wire.NewKeyring("web", []wire.Key{wire.NewKey(1)}, wire.Enforce)
	if err != nil {
		b.Fatal(err)
	}
	twice := sealedNotes(b, keys, 1, 100)[0]
	r.handleDatagram(twice, senderAddr)
	for _, bc := range []struct {
		name string
		b    []byte
		from netip.Addr
	}{
		{"outside accept", twice, netip.MustParseAddr("192.0.2.1")},
		{"unsealed", sealedNotes(b, nil, 1, 100)[0], senderAddr},
		{"forged", sealedNotes(b, other, 1, 100)[0], senderAddr},
		{"duplicate", twice, senderAddr},
	} {
		b.Run(bc.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				r.handleDatagram(bc.b, bc.from)
			}
		})
	}
}
