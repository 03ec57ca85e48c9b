package gossip_test

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// noteOf returns a valid datagram that holds a one-off message (a wire.Note) from a fixed test
// node. The change function can modify the message before it is encoded.
func noteOf(t *testing.T, keys *wire.Keyring, change func(*wire.Note)) []byte {
	t.Helper()
	n := wire.Note{ID: node.ID{0: 0xee}, Boot: 1, Sequence: 1, Payload: []byte("app01 is down")}
	if change != nil {
		change(&n)
	}
	b, err := wire.AppendNote(nil, &n, wire.HashCluster("web"), keys)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func sealedBeatOf(t *testing.T, keys *wire.Keyring) []byte {
	t.Helper()
	n := node.Node{
		ID: node.ID{0: 0xee}, Boot: 1, Sequence: 1, Name: "stranger", Addr: netip.MustParseAddrPort("10.58.4.66:80"),
		State: node.Up, VersionMin: 1, VersionMax: 1, Interval: time.Second, Stats: node.Stats{CPUs: 1},
	}
	parts, err := wire.Append(nil, &n, wire.HashCluster("web"), keys)
	if err != nil {
		t.Fatal(err)
	}
	return parts[0]
}

func TestRejectedNotes(t *testing.T) {
	one, two := wire.NewKey(1), wire.NewKey(2)
	enforce, permissive := webKeyring(t, wire.Enforce, one), webKeyring(t, wire.Permissive, one)
	forged, other := webKeyring(t, wire.Enforce, wire.NewKey(1)), webKeyring(t, wire.Enforce, two)
	good := func(b []byte) []byte { return b }
	inside, outside := address(66), netip.MustParseAddrPort("192.0.2.1:9")
	for name, tc := range map[string]struct {
		keys   *wire.Keyring // the receiving agent's keys
		beat   *wire.Keyring // keys for the sender's beats
		note   *wire.Keyring // keys for the sender's notes
		change func([]byte) []byte
		from   netip.AddrPort
		reason gossip.Reason
		log    string
	}{
		"source outside accept": {nil, nil, nil, good, outside, gossip.DropCIDR, "gossip.accept"},
		"another cluster":       {nil, nil, nil, func(b []byte) []byte { b[8]++; return b }, inside, gossip.DropCluster, "ours="},
		"another version":       {nil, nil, nil, func(b []byte) []byte { b[4] = 9; return b }, inside, gossip.DropVersion, "version=9"},
		"truncated":             {nil, nil, nil, func(b []byte) []byte { return b[:40] }, inside, gossip.DropMalformed, "truncated"},
		"too long":              {nil, nil, nil, func(b []byte) []byte { return append(b, make([]byte, 1200)...) }, inside, gossip.DropSize, "bytes="},
		"unknown node": {
			nil, nil, nil, func(b []byte) []byte { b[17]++; return b }, inside, gossip.DropStranger, "id=ef",
		},
		"another boot": {
			nil, nil, nil, func(b []byte) []byte { b[40]++; return b }, inside, gossip.DropStranger, "beats are not received",
		},
		"unencrypted in enforce mode":                  {enforce, enforce, nil, good, inside, gossip.DropUnsealed, "unencrypted"},
		"unencrypted from an encrypting node":          {permissive, permissive, nil, good, inside, gossip.DropUnsealed, "unencrypted"},
		"encrypted from a node with unencrypted beats": {permissive, nil, permissive, good, inside, gossip.DropStranger, "beats are not received"},
		"unknown key":  {enforce, enforce, other, good, inside, gossip.DropSeal, "key=2"},
		"wrong secret": {enforce, enforce, forged, good, inside, gossip.DropForged, "key=1"},
		"modified in transit": {
			enforce, enforce, enforce, func(b []byte) []byte { b[len(b)-20]++; return b }, inside, gossip.DropForged, "key=1",
		},
		"beat with the note flag set": {
			enforce, enforce, enforce, func([]byte) []byte { b := sealedBeatOf(t, enforce); b[5] |= 2; return b }, inside,
			gossip.DropForged, "key=1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := gossiptest.NewNetwork(1)
				a := startNoteAgent(t, 1, tc.keys, network.Transport(address(1)))
				time.Sleep(time.Second)
				network.Inject(inside, sealedBeatOf(t, tc.beat))
				a.wantPeers(t, "after its beat", "stranger up")
				b := tc.change(noteOf(t, tc.note, nil))
				for range 100 {
					network.Inject(tc.from, b)
				}
				a.inbox.mustReceive(t, "after the notes")
				var want [gossip.Reasons]uint64
				want[tc.reason] = 100
				if got := a.Counters().Dropped; got != want {
					t.Errorf("dropped %v, want 100 by reason %v", got, tc.reason)
				}
				lines := a.log.linesWith("reason=" + tc.reason.String())
				if len(lines) != 1 || !strings.Contains(lines[0], tc.log) {
					t.Errorf("logged %q, want one line with %q", lines, tc.log)
				}
			})
		})
	}
}

func TestNoteReplayIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := webKeyring(t, wire.Enforce, wire.NewKey(1))
		network := gossiptest.NewNetwork(1)
		a := startNoteAgent(t, 1, keys, network.Transport(address(1)))
		synctest.Wait()
		network.Inject(address(66), sealedBeatOf(t, keys))
		b := noteOf(t, keys, nil)
		for range 3 {
			network.Inject(address(66), b)
		}
		a.inbox.mustReceive(t, "after three copies", "app01 is down by 0")
		time.Sleep(time.Minute)
		network.Inject(address(66), b)
		network.Inject(address(66), noteOf(t, keys, func(n *wire.Note) { n.Sequence = 2 }))
		a.inbox.mustReceive(t, "after the node fell silent", "app01 is down by 0")
		if c := a.Counters(); c.Dropped[gossip.DropReplay] != 2 || c.Dropped[gossip.DropStranger] != 2 {
			t.Errorf("got counters %+v, want 2 replay and 2 stranger drops", c)
		}
	})
}

func TestNoteFloodIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a, b := startNoteAgent(t, 1, nil, network.Transport(address(1))), startNoteAgent(t, 2, nil, network.Transport(address(2)))
		time.Sleep(2 * time.Second)
		for range 900 {
			a.sendNote(t, "again")
		}
		b.sendNote(t, "I am still heard")
		synctest.Wait()
		if n := len(b.inbox.notes()); n != 500 {
			t.Errorf("accepted %d notes in one second, want 500", n)
		}
		a.inbox.mustReceive(t, "flooding agent", "I am still heard by 2")
		if c := b.Counters(); c.Dropped[gossip.DropFlood] != 400 {
			t.Errorf("got counters %+v, want 400 flood drops", c)
		}
		if lines := b.log.linesWith("exceeds the rate limit"); len(lines) != 1 || !strings.Contains(lines[0], a.id.String()) {
			t.Errorf("logged %q, want one line with the sender's ID", lines)
		}
		time.Sleep(time.Second)
		a.sendNote(t, "and now?")
		synctest.Wait()
		if notes := b.inbox.notes(); notes[len(notes)-1] != "and now? by 1" {
			t.Errorf("a second later, the last note is still %q", notes[len(notes)-1])
		}
	})
}

// An agent must ignore any one-off message (wire.Note) that names the agent's own node ID as the
// sender, whether or not the agent really sent it.
func TestNotesWithOwnNodeID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		keys := webKeyring(t, wire.Permissive, wire.NewKey(1))
		a := startNoteAgent(t, 1, keys, network.Transport(address(1)))
		synctest.Wait()
		a.sendNote(t, "it is I")
		ours := func(boot uint64) func(*wire.Note) { return func(n *wire.Note) { n.ID, n.Boot = a.id, boot } }
		network.Inject(address(66), noteOf(t, nil, ours(1000)))
		network.Inject(address(66), noteOf(t, keys, ours(1001)))
		a.inbox.mustReceive(t, "after the notes")
		var want [gossip.Reasons]uint64
		want[gossip.DropUnsealed], want[gossip.DropStranger] = 1, 1
		if c := a.Counters(); c.Dropped != want || c.Clones != 0 {
			t.Errorf("got counters %+v, want 1 unsealed drop, 1 stranger drop and no clones", c)
		}
	})
}
