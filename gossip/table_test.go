package gossip

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

var (
	start      = time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)
	senderAddr = netip.MustParseAddr("10.58.4.2")

	selfID = id(1)
)

const selfBoot = 1000

func id(n uint64) (id node.ID) {
	binary.BigEndian.PutUint64(id[:], n)
	return id
}

// beatPart returns one datagram of a beat that node 2 has split into n datagrams. The
// datagram has the number k and lists the given farms. Each farm's Served field is set to the
// sequence number, so that tests can tell which beat the farm came from.
func beatPart(boot, sequence uint64, k, n uint8, farms ...string) *wire.Beat {
	b := &wire.Beat{Part: k, Parts: n, Node: node.Node{
		ID: id(2), Boot: boot, Sequence: sequence, Name: "two", State: node.Up, Interval: time.Second,
	}}
	for _, f := range farms {
		b.Node.Services = append(b.Node.Services, node.Service{Farm: f, Served: sequence})
	}
	return b
}

func beat(boot, sequence uint64, farms ...string) *wire.Beat {
	return beatPart(boot, sequence, 1, 1, farms...)
}

func withState(state node.State, b *wire.Beat) *wire.Beat {
	b.Node.State = state
	return b
}

func withID(nodeID node.ID, b *wire.Beat) *wire.Beat {
	b.Node.ID = nodeID
	return b
}

// formatOnlyNode formats the single node in the table as "boot/sequence state farm@sequence …".
// The number after each farm identifies the beat that last updated that farm.
func formatOnlyNode(t testing.TB, table *Table) string {
	t.Helper()
	nodes := table.AppendNodes(nil)
	if len(nodes) != 1 {
		t.Fatalf("%d nodes, want 1", len(nodes))
	}
	n := nodes[0]
	words := []string{fmt.Sprintf("%d/%d %v", n.Boot, n.Sequence, n.State)}
	for _, v := range n.Services {
		words = append(words, fmt.Sprintf("%s@%d", v.Farm, v.Served))
	}
	return strings.Join(words, " ")
}

func TestObserve(t *testing.T) {
	type step struct {
		beat *wire.Beat
		want Result
	}
	for name, tc := range map[string]struct {
		steps []step
		want  string
	}{
		"newer beat is accepted": {[]step{{beat(1, 1, "a"), Added}, {beat(1, 2, "a"), Updated}}, "1/2 up a@2"},
		"duplicate is a replay":  {[]step{{beat(1, 1, "a"), Added}, {beat(1, 1, "a"), Replay}}, "1/1 up a@1"},
		"older beat is a replay": {[]step{{beat(1, 2, "a"), Added}, {beat(1, 1, "b"), Replay}}, "1/2 up a@2"},
		"a restart resets the sequence": {
			[]step{{beat(1, 900, "a", "b"), Added}, {beat(2, 1, "a"), Updated}, {beat(1, 901, "b"), Replay}}, "2/1 up a@1",
		},
		"a farm that is no longer announced is removed": {[]step{{beat(1, 1, "a", "b"), Added}, {beat(1, 2, "b"), Updated}}, "1/2 up b@2"},
		"parts are merged in part order": {
			[]step{{beatPart(1, 1, 2, 2, "c", "d"), Added}, {beatPart(1, 1, 1, 2, "a", "b"), Updated}}, "1/1 up a@1 b@1 c@1 d@1",
		},
		"duplicate part": {[]step{{beatPart(1, 1, 1, 2, "a"), Added}, {beatPart(1, 1, 1, 2, "a"), Replay}}, "1/1 up a@1"},
		"farms of a lost part are kept": {
			[]step{{beatPart(1, 1, 1, 2, "a"), Added}, {beatPart(1, 1, 2, 2, "b"), Updated}, {beatPart(1, 2, 1, 2, "a"), Updated}},
			"1/2 up a@2 b@1",
		},
		"a complete sequence replaces the farms": {
			[]step{
				{beatPart(1, 1, 1, 2, "a"), Added},
				{beatPart(1, 1, 2, 2, "b"), Updated},
				{beatPart(1, 2, 1, 2, "a"), Updated},
				{beatPart(1, 3, 2, 2, "c"), Updated},
				{beatPart(1, 3, 1, 2, "a"), Updated},
			},
			"1/3 up a@3 c@3",
		},
		"a late part of an older sequence": {
			[]step{{beatPart(1, 1, 1, 2, "a"), Added}, {beatPart(1, 2, 1, 2, "a"), Updated}, {beatPart(1, 1, 2, 2, "b"), Replay}},
			"1/2 up a@2",
		},
		"farms of the previous boot are not kept": {
			[]step{{beat(1, 1, "a", "b"), Added}, {beatPart(2, 1, 1, 2, "a"), Updated}}, "2/1 up a@1",
		},
		"parts disagree on their count": {
			[]step{{beatPart(1, 1, 1, 3, "a"), Added}, {beatPart(1, 1, 2, 2, "b"), Malformed}}, "1/1 up a@1",
		},
		"a farm in two parts": {
			[]step{{beatPart(1, 1, 1, 2, "a"), Added}, {beatPart(1, 1, 2, 2, "b", "a"), Malformed}}, "1/1 up a@1",
		},
		"leaving is final within a boot": {
			[]step{{withState(node.Leaving, beat(1, 5)), Added}, {withState(node.Up, beat(1, 6)), Updated}}, "1/6 leaving",
		},
		"a restart ends leaving": {
			[]step{{withState(node.Leaving, beat(1, 5)), Added}, {withState(node.Up, beat(2, 1)), Updated}}, "2/1 up",
		},
		"draining can end": {
			[]step{{withState(node.Draining, beat(1, 5)), Added}, {withState(node.Up, beat(1, 6)), Updated}}, "1/6 up",
		},
		"a farm whose part is always lost expires": {
			[]step{
				{beatPart(1, 1, 1, 2, "a"), Added},
				{beatPart(1, 1, 2, 2, "b"), Updated},
				{beatPart(1, 2, 1, 2, "a"), Updated},
				{beatPart(1, 3, 1, 2, "a"), Updated},
				{beatPart(1, 4, 1, 2, "a"), Updated},
				{beatPart(1, 5, 1, 2, "a"), Updated},
				{beatPart(1, 6, 1, 2, "a"), Updated},
				{beatPart(1, 7, 1, 2, "a"), Updated},
				{beatPart(1, 8, 1, 2, "a"), Updated},
			},
			"1/8 up a@8",
		},
		"own beats are not listed": {
			[]step{{withID(selfID, beat(selfBoot, 1)), Own}, {beat(1, 1), Added}}, "1/1 up",
		},
		"clones are not listed, whatever their boot": {
			[]step{{withID(selfID, beat(selfBoot+1, 1)), Clone}, {withID(selfID, beat(selfBoot-1, 9)), Clone}, {beat(1, 1), Added}}, "1/1 up",
		},
	} {
		t.Run(name, func(t *testing.T) {
			table := NewTable(selfID, selfBoot)
			for i, s := range tc.steps {
				if got := table.Observe(s.beat, senderAddr, start); got != s.want {
					t.Fatalf("beat %d: result %d, want %d", i+1, got, s.want)
				}
			}
			if got := formatOnlyNode(t, table); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}

func TestTooManyFarms(t *testing.T) {
	names := func(prefix string, n int) (list []string) {
		for i := range n {
			list = append(list, fmt.Sprintf("%s%02d", prefix, i))
		}
		return list
	}
	table := NewTable(selfID, selfBoot)
	table.Observe(beatPart(1, 1, 1, 2, names("a", 40)...), senderAddr, start)
	if got := table.Observe(beatPart(1, 1, 2, 2, names("b", 25)...), senderAddr, start); got != Malformed {
		t.Errorf("65 farms in two parts: result %d, want Malformed", got)
	}
	// The limit on the number of farms per node must also hold if a node splits its beats and only
	// the first datagram of each arrives, with different farms each time.
	for s := range uint64(100) {
		if got := table.Observe(beatPart(1, 2+s, 1, 2, names(fmt.Sprintf("%d-", s), 40)...), senderAddr, start); got != Updated {
			t.Fatalf("got result %d, want Updated", got)
		}
		n := table.AppendNodes(nil)[0]
		if len(n.Services) > node.MaxFarms || table.serviceCount != len(n.Services) {
			t.Fatalf("got %d farms and serviceCount %d, want equal and at most MaxFarms", len(n.Services), table.serviceCount)
		}
		fresh := 0
		for _, v := range n.Services {
			if v.Served == 2+s {
				fresh++
			}
		}
		if fresh != 40 {
			t.Fatalf("got %d of the 40 most recently announced farms", fresh)
		}
	}
}

func TestAge(t *testing.T) {
	b := beat(1, 1)
	b.Node.SampleAge = 10 * time.Millisecond
	table := NewTable(selfID, selfBoot)
	table.Observe(b, senderAddr, start)
	second := beatPart(1, 2, 2, 2)
	second.Node.SampleAge = 20 * time.Millisecond
	age := func(at time.Duration) time.Duration { return table.AppendNodes(nil)[0].Age(start.Add(at)) }
	if got := age(time.Second); got != 1010*time.Millisecond {
		t.Errorf("got age %v, want 1.01s", got)
	}
	table.Observe(second, senderAddr, start.Add(2*time.Second))
	if got := age(2 * time.Second); got != 20*time.Millisecond {
		t.Errorf("after a part of the next beat: got age %v, want 20ms", got)
	}
	table.Observe(beatPart(1, 2, 1, 2), senderAddr, start.Add(5*time.Second))
	if got := age(5 * time.Second); got != 3020*time.Millisecond {
		t.Errorf("after a late part of the same beat: got age %v, want 3.02s", got)
	}
	if got := table.AppendNodes(nil)[0].From; got != senderAddr {
		t.Errorf("got From %v, want %v", got, senderAddr)
	}
}

func TestClockSetBack(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	table.Observe(beat(1, 1), senderAddr, start)
	back := start.Add(-3 * time.Hour)
	age := func(at time.Time) time.Duration { return table.AppendNodes(nil)[0].Age(at) }
	if gone := table.Expire(back); len(gone) != 0 {
		t.Fatalf("expired %v, want none", gone)
	}
	if got := age(back); got != 0 {
		t.Errorf("age %v, want 0", got)
	}
	if got := age(back.Add(10 * time.Second)); got != 10*time.Second {
		t.Errorf("10s later: got age %v, want 10s", got)
	}
	if got := table.Observe(beat(1, 2), senderAddr, back.Add(11*time.Second)); got != Updated {
		t.Errorf("got result %d, want Updated regardless of the clock", got)
	}
	table.Observe(beat(1, 3), senderAddr, back)
	if got := age(back.Add(-time.Hour)); got < 0 {
		t.Errorf("got negative age %v", got)
	}
}

func TestExpire(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	table.Observe(beat(7, 5, "a"), senderAddr, start)
	table.Observe(withID(id(3), withState(node.Leaving, beat(7, 9))), senderAddr, start.Add(time.Minute))
	ids := func(gone []node.ID) string { return fmt.Sprint(gone) }
	if gone := table.Expire(start.Add(Shown - 1)); len(gone) != 0 || table.Len() != 2 {
		t.Fatalf("expired too early: %v", gone)
	}
	if got := ids(table.Expire(start.Add(Shown))); got != ids([]node.ID{id(2)}) {
		t.Errorf("expired %s, want the silent node", got)
	}
	if got := ids(table.Expire(start.Add(Shown + time.Minute))); got != ids([]node.ID{id(3)}) {
		t.Errorf("expired %s, want the node that left", got)
	}
	if table.serviceCount != 0 {
		t.Errorf("serviceCount = %d after all nodes expired, want 0", table.serviceCount)
	}
	later := start.Add(2 * Shown)
	for _, old := range []*wire.Beat{beat(7, 5), beat(7, 4), beat(6, 99), withID(id(3), beat(7, 9))} {
		if got := table.Observe(old, senderAddr, later); got != Replay {
			t.Errorf("an old beat (%d, %d) has result %d, want Replay", old.Node.Boot, old.Node.Sequence, got)
		}
	}
	if got := table.Observe(beat(7, 6), senderAddr, later); got != Added {
		t.Errorf("the node is back: result %d, want Added", got)
	}
	if got := table.Observe(beat(7, 6), senderAddr, later); got != Replay {
		t.Errorf("result %d, want Replay", got)
	}
}

func smallTable(nodes int) *Table {
	t := NewTable(selfID, selfBoot)
	t.maxNodes = nodes
	return t
}

func TestFullTableKeepsLiveNodes(t *testing.T) {
	table := smallTable(3)
	for i := range uint64(3) {
		table.Observe(withID(id(10+i), beat(1, 1)), senderAddr, start)
	}
	for i := range uint64(1000) {
		if got := table.Observe(withID(id(100+i), beat(1, 1)), senderAddr, start.Add(30*time.Second)); got != Full {
			t.Fatalf("result %d, want Full", got)
		}
	}
	now := start.Add(minEvictionAge)
	table.Observe(withID(id(10), beat(1, 2)), senderAddr, now)
	if got := table.Observe(withID(id(100), beat(1, 1)), senderAddr, now); got != Added {
		t.Errorf("after two nodes were silent for a minute: got result %d, want Added", got)
	}
	if table.Len() != 2 || table.nodes[id(10)] == nil {
		t.Errorf("got %d nodes, want the live one and the new one", table.Len())
	}
	if got := table.Observe(withID(id(11), beat(1, 1)), senderAddr, now); got != Replay {
		t.Errorf("old beat of an evicted node: got result %d, want Replay", got)
	}
}

func TestSlowNodesAreNotEvicted(t *testing.T) {
	table := smallTable(1)
	slow := beat(1, 1)
	slow.Node.Interval = time.Minute
	table.Observe(slow, senderAddr, start)
	if got := table.Observe(withID(id(3), beat(1, 1)), senderAddr, start.Add(5*time.Minute)); got != Full {
		t.Errorf("result %d, want Full", got)
	}
	if got := table.Observe(withID(id(3), beat(1, 1)), senderAddr, start.Add(6*time.Minute)); got != Added {
		t.Errorf("result %d, want Added", got)
	}
}

func TestFloodIsBounded(t *testing.T) {
	for _, services := range []int{120, 1000} {
		t.Run(fmt.Sprintf("limit of %d farms", services), func(t *testing.T) { floodTable(t, services) })
	}
}

func floodTable(t *testing.T, services int) {
	table := smallTable(50)
	table.maxServices = services
	rng := rand.New(rand.NewPCG(1, 2))
	now := start
	for i := range uint64(20_000) {
		now = now.Add(time.Duration(rng.IntN(200)) * time.Millisecond)
		nodeID := id(10 + rng.Uint64N(500))
		table.Observe(withID(nodeID, beat(1, i, fmt.Sprint("farm", rng.IntN(9)), "x", "y")), senderAddr, now)
		if i%1000 == 0 {
			table.Expire(now)
		}
		farms := 0
		for _, e := range table.nodes {
			farms += len(e.farms)
		}
		switch {
		case len(table.nodes) > 50, len(table.tombstones) > 50, len(table.tombstoneRing) > 50:
			t.Fatalf("got %d nodes, %d tombstones, %d ring entries; want at most 50 each", len(table.nodes), len(table.tombstones), len(table.tombstoneRing))
		case farms != table.serviceCount, farms > services:
			t.Fatalf("got %d farms and serviceCount %d, want equal and within the limit", farms, table.serviceCount)
		}
	}
	if len(table.tombstones) == 0 {
		t.Error("no node was evicted, so the test proves nothing")
	}
}

func TestOldestTombstoneIsDroppedFirst(t *testing.T) {
	table := smallTable(2)
	now := start
	live := func(n, sequence uint64) Result {
		return table.Observe(withID(id(n), beat(1, sequence)), senderAddr, now)
	}
	die := func() { now = now.Add(2 * Shown); table.Expire(now) }
	live(2, 1)
	die()
	live(3, 1)
	die()
	live(2, 2) // returns and expires again, so its tombstone is now the newest
	die()
	live(4, 1)
	die() // its tombstone replaces that of node 3
	for n, want := range map[uint64]Result{2: Replay, 3: Added, 4: Replay} {
		if got := live(n, 1); got != want {
			t.Errorf("node %d: result %d, want %d", n, got, want)
		}
	}
}

func TestNodesNeverChange(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	b := beat(1, 1, "a", "b")
	table.Observe(b, senderAddr, start)
	first := table.AppendNodes(nil)
	if again := table.AppendNodes(nil); again[0] != first[0] {
		t.Error("an unchanged node was copied again")
	}
	before := *first[0]
	before.Services = slices.Clone(before.Services)

	b.Node.Services[0].Farm = "overwritten by the next parse"
	table.Observe(beat(1, 2, "b"), senderAddr, start.Add(time.Second))
	table.Observe(beat(2, 1, "c", "d"), senderAddr, start.Add(2*time.Second))
	table.Expire(start.Add(-time.Hour))
	if diff := cmp.Diff(before, *first[0], cmpopts.EquateComparable(netip.Addr{}, netip.AddrPort{})); diff != "" {
		t.Errorf("a node that was returned earlier was modified:\n%s", diff)
	}
}

func TestObserveAllocatesNothingForKnownNodes(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	b := beat(1, 1, "a", "b", "c")
	table.Observe(b, senderAddr, start)
	if got := testing.AllocsPerRun(100, func() {
		b.Node.Sequence++
		if r := table.Observe(b, senderAddr, start); r != Updated {
			t.Fatalf("got result %d, want Updated", r)
		}
	}); got != 0 {
		t.Errorf("got %v allocations per beat, want 0", got)
	}
}

// Once all beats have arrived, the table is the same regardless of their order and of duplicates.
func TestOrderDoesNotMatter(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		beats := drawHistory(rt)
		inOrder := NewTable(selfID, selfBoot)
		for _, b := range beats {
			inOrder.Observe(b, senderAddr, start)
		}
		repeated := append(slices.Clone(beats), rapid.SliceOfN(rapid.SampledFrom(beats), 0, len(beats)).Draw(rt, "repeats")...)
		shuffled := NewTable(selfID, selfBoot)
		for _, b := range rapid.Permutation(repeated).Draw(rt, "order") {
			shuffled.Observe(b, senderAddr, start)
		}
		if diff := cmp.Diff(byID(inOrder), byID(shuffled), cmpopts.EquateComparable(netip.Addr{}, netip.AddrPort{})); diff != "" {
			rt.Fatalf("-in order +shuffled\n%s", diff)
		}
	})
}

// drawHistory returns random beats from up to three nodes. Each node may restart several times,
// with or without announcing that it is leaving. No part of any beat is missing.
func drawHistory(rt *rapid.T) (beats []*wire.Beat) {
	names := []string{"a", "b", "c", "d", "e", "f"}
	for n := range rapid.Uint64Range(1, 3).Draw(rt, "nodes") {
		for boot := range rapid.Uint64Range(1, 3).Draw(rt, "boots") {
			sequences := rapid.Uint64Range(1, 4).Draw(rt, "sequences")
			leaves := rapid.Uint64Range(1, 6).Draw(rt, "leaves at")
			for sequence := uint64(1); sequence <= sequences; sequence++ {
				farms := rapid.Permutation(names).Draw(rt, "farms")
				parts := rapid.Uint8Range(1, 3).Draw(rt, "parts")
				for k := uint8(1); k <= parts; k++ {
					b := withID(id(2+n), beatPart(boot, sequence, k, parts, farms[2*(k-1):2*k]...))
					if sequence >= leaves {
						b.Node.State = node.Leaving
					}
					beats = append(beats, b)
				}
			}
		}
	}
	return beats
}

func byID(table *Table) map[node.ID]*node.Node {
	m := map[node.ID]*node.Node{}
	for _, n := range table.AppendNodes(nil) {
		m[n.ID] = n
	}
	return m
}

// The table must limit how many nodes it remembers after they stop sending beats. Otherwise a burst
// of beats from forged nodes would slow it down for an hour. Nodes that stopped before the burst
// must be kept, so that the status page still shows them as dead.
func TestSilentNodesAreLimited(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	table.Observe(withID(id(7), beat(7, 1)), senderAddr, start)
	burst := start.Add(time.Second)
	for n := range uint64(3000) {
		table.Observe(withID(id(1000+n), sealed(beat(7, 1))), senderAddr, burst.Add(time.Duration(n)*time.Microsecond))
	}
	table.Expire(burst.Add(minEvictionAge - 1))
	if table.Len() != 3001 {
		t.Errorf("got %d nodes, want all 3001 because they may be alive", table.Len())
	}
	after := burst.Add(minEvictionAge + time.Second)
	table.Observe(withID(id(8), beat(7, 1)), senderAddr, after)
	table.Expire(after)
	listed := map[node.ID]bool{}
	for _, n := range table.AppendNodes(nil) {
		listed[n.ID] = true
	}
	if !listed[id(7)] || !listed[id(8)] {
		t.Errorf("earlier dead node listed: %v, live node listed: %v; want both", listed[id(7)], listed[id(8)])
	}
	if len(listed) != ShownMost+1 {
		t.Errorf("got %d nodes, want %d plus the live one", len(listed), ShownMost)
	}
}

func TestHostUseSurvivesABeatOfSeveralParts(t *testing.T) {
	table, use := smallTable(1), node.HostUse{Cores: 2, CPU: 1, Unit: "backup.service"}
	observe := func(sequence uint64, part uint8, sent, want node.HostUse) {
		t.Helper()
		b := beatPart(1, sequence, part, 2)
		b.Node.Stats.Use = sent
		table.Observe(b, netip.MustParseAddr("10.0.0.2"), time.Unix(int64(sequence), 0))
		if got := table.AppendNodes(nil)[0].Stats.Use; got != want {
			t.Errorf("after part %d of beat %d: got %+v, want %+v", part, sequence, got, want)
		}
	}
	var none node.HostUse
	observe(1, 1, none, none)
	observe(1, 2, use, use)
	observe(2, 1, none, use)
	observe(2, 2, none, none)
	observe(3, 2, use, use)
	observe(3, 1, none, use)
	for sequence := range uint64(node.SilentBeats) { // the second part is lost
		observe(4+sequence, 1, none, use)
	}
	observe(4+node.SilentBeats, 1, none, none)
}
