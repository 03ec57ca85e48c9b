package gossip

import (
	"net/netip"
	"testing"
	"time"

	"backhand/gossip/wire"
)

// The sealed helper marks b as having arrived in an encrypted datagram.
func sealed(b *wire.Beat) *wire.Beat {
	b.Node.Key = 1
	return b
}

// An unencrypted beat must not change the entry of a node that encrypts its beats. Each step of a
// case advances the clock and then delivers a beat.
func TestUnencryptedBeatsCannotImpersonate(t *testing.T) {
	type step struct {
		after time.Duration
		beat  *wire.Beat
		want  Result
	}
	const second = time.Second
	for name, tc := range map[string]struct {
		steps []step
		want  string
	}{
		"node starts encrypting": {
			[]step{{0, beat(1, 1, "a"), Added}, {second, sealed(beat(1, 2, "a")), Updated}}, "1/2 up a@2",
		},
		"unencrypted beat with the ID of an encrypting node": {
			[]step{{0, sealed(beat(1, 1, "a")), Added}, {second, beat(1, 2, "b"), Unsealed}}, "1/1 up a@1",
		},
		"unencrypted beat with another boot": {
			[]step{{0, sealed(beat(1, 1, "a")), Added}, {second, beat(9, 1, "b"), Unsealed}}, "1/1 up a@1",
		},
		"unencrypted part of an encrypted beat": {
			[]step{{0, sealed(beatPart(1, 1, 1, 2, "a")), Added}, {0, beatPart(1, 1, 2, 2, "b"), Unsealed}}, "1/1 up a@1",
		},
		"unencrypted leave announcement": {
			[]step{{0, sealed(beat(1, 1, "a")), Added}, {second, withState(3, beat(1, 2, "a")), Unsealed}}, "1/1 up a@1",
		},
		"node that stops encrypting is accepted after a delay": {
			[]step{
				{0, sealed(beat(1, 1, "a")), Added},
				{second, beat(1, 2, "a"), Unsealed},
				{second, beat(1, 3, "a"), Unsealed},
				{second, beat(1, 4, "a"), Unsealed},
				{second, beat(1, 5, "a"), Updated},
			},
			"1/5 up a@5",
		},
		"encrypted beat overrides an impersonator": {
			[]step{
				{0, withState(3, beat(900, 900, "b")), Added}, // from an impersonator
				{second, sealed(beat(1, 1, "a")), Updated},
				{second, sealed(beat(1, 2, "a")), Updated},
				{0, beat(900, 901, "b"), Unsealed},
			},
			"1/2 up a@2",
		},
		"encrypted beat overrides a forged leave of the same boot": {
			[]step{{0, withState(3, beat(1, 900, "b")), Added}, {second, sealed(beat(1, 1, "a")), Updated}}, "1/1 up a@1",
		},
		"old encrypted beat cannot be replayed after an impersonation": {
			[]step{
				{0, sealed(beat(1, 1, "a")), Added},
				{10 * second, beat(900, 1, "b"), Updated},
				{second, sealed(beat(1, 1, "a")), Replay},
				{second, sealed(beat(1, 2, "a")), Updated},
			},
			"1/2 up a@2",
		},
	} {
		t.Run(name, func(t *testing.T) {
			table, now := NewTable(selfID, selfBoot), start
			for i, s := range tc.steps {
				now = now.Add(s.after)
				if got := table.Observe(s.beat, senderAddr, now); got != s.want {
					t.Errorf("step %d: %v, want %v", i+1, got, s.want)
				}
			}
			if got := formatOnlyNode(t, table); got != tc.want {
				t.Errorf("got node %q, want %q", got, tc.want)
			}
		})
	}
}

func TestUnencryptedBeatsCannotReviveRemovedNodes(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	table.Observe(sealed(beat(5, 5, "a")), senderAddr, start)
	later := start.Add(Shown)
	if gone := table.Expire(later); len(gone) != 1 {
		t.Fatalf("%d nodes expired, want 1", len(gone))
	}
	for _, s := range []struct {
		name string
		beat *wire.Beat
		want Result
	}{
		{"replay of the last beat", sealed(beat(5, 5, "a")), Replay},
		{"unencrypted replay of the last beat", beat(5, 5, "a"), Replay},
		{"sender without a key", beat(900, 1, "a"), Added},
		{"replay of the last beat after the impersonation", sealed(beat(5, 5, "a")), Replay},
		{"the real node after a restart", sealed(beat(6, 1, "a")), Updated},
	} {
		if got := table.Observe(s.beat, senderAddr, later); got != s.want {
			t.Errorf("%s: %v, want %v", s.name, got, s.want)
		}
	}
}

func TestUnencryptedNodesPerAddressAreLimited(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	other := netip.MustParseAddr("10.58.4.3")
	for i := range uint64(MaxUnsealed) {
		if got := table.Observe(withID(id(100+i), beat(1, 1, "a")), senderAddr, start); got != Added {
			t.Fatalf("node %d: %v, want Added", i, got)
		}
	}
	for _, s := range []struct {
		name string
		beat *wire.Beat
		from netip.Addr
		want Result
	}{
		{"own beat", withID(id(1), beat(1, 1, "a")), senderAddr, Own},
		{"new node from the full address", withID(id(9000), beat(1, 1, "a")), senderAddr, Full},
		{"known node", withID(id(100), beat(1, 2, "a")), senderAddr, Updated},
		{"another address", withID(id(9001), beat(1, 1, "a")), other, Added},
		{"encrypted new node", withID(id(9002), sealed(beat(1, 1, "a"))), senderAddr, Added},
		{"known node starts encrypting", withID(id(101), sealed(beat(1, 2, "a"))), senderAddr, Updated},
		{"new node takes the freed slot", withID(id(9003), beat(1, 1, "a")), senderAddr, Added},
		{"address is full again", withID(id(9004), beat(1, 1, "a")), senderAddr, Full},
	} {
		b := s.beat
		if s.want == Own {
			b.Node.Boot = selfBoot
		}
		if got := table.Observe(b, s.from, start); got != s.want {
			t.Errorf("%s: %v, want %v", s.name, got, s.want)
		}
	}
	table.Expire(start.Add(Shown))
	if len(table.unencryptedByAddr) != 0 {
		t.Errorf("the table is empty but still has the counts %v", table.unencryptedByAddr)
	}
}

func TestScaleInterval(t *testing.T) {
	for _, tc := range []struct {
		name          string
		interval      time.Duration
		nodes, copies int
		want          time.Duration
	}{
		{"small cluster", time.Second, 100, 0, time.Second},
		{"largest cluster at the configured interval", time.Second, 2000, 0, time.Second},
		{"large cluster", time.Second, 10000, 0, 5 * time.Second},
		{"large cluster with a long interval", 10 * time.Second, 10000, 0, 10 * time.Second},
		{"fast beats", 100 * time.Millisecond, 1000, 0, 500 * time.Millisecond},
		{"unicast to every node", time.Second, 300, 299, 299 * time.Second / 256},
		{"capped at MaxInterval", time.Second, 16384, 16383, wire.MaxInterval},
	} {
		if got := scaleInterval(tc.interval, tc.nodes, tc.copies); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}
