package gossip

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/gossip/wire"

	"backhand/gossip/node"
)

// In a cluster without encryption, anyone can forge a beat with the highest possible boot number,
// which makes the node's real beats look outdated. The table must not ignore the real node forever.
func TestNodeRecoversFromForgedBootNumber(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	real := func(sequence uint64, at time.Time) Result {
		return table.Observe(beat(1, sequence, "a"), senderAddr, at)
	}
	real(1, start)
	table.Observe(beat(wire.MaxCounter-1, 1, "a"), senderAddr, start)
	if got := real(2, start.Add(time.Second)); got != Replay {
		t.Errorf("soon after the forged beat: got %v, want Replay", got)
	}
	if got := real(8, start.Add(7*time.Second)); got != Updated {
		t.Errorf("after the forged sender fell silent: got %v, want Updated", got)
	}
	if got := formatOnlyNode(t, table); got != "1/8 up a@8" {
		t.Error(got)
	}
}

// When two agents share a node ID, other hosts ignore the agent with the lower boot number. Those
// hosts must report the duplicate ID.
func TestTwoAgentsWithOneIDAreSeenByOthers(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	other := netip.MustParseAddr("10.58.4.77")
	findings := func(at time.Time) string {
		var all []string
		for _, f := range table.duplicateFindings(at) {
			all = append(all, f.Text)
		}
		return strings.Join(all, "; ")
	}
	for i := range uint64(5) {
		at := start.Add(time.Duration(i) * time.Second)
		table.Observe(beat(9, 1+i, "a"), senderAddr, at)
		table.Observe(beat(3, 900, "a"), other, at) // a replay: the sequence number never changes
		if text := findings(at); text != "" {
			t.Fatalf("after %d replays: got finding %s, want none", i, text)
		}
	}
	for i := range uint64(3) {
		table.Observe(beat(9, 10+i, "a"), senderAddr, start.Add(5*time.Second))
		table.Observe(beat(3, 901+i, "a"), other, start.Add(5*time.Second))
	}
	if text := findings(start.Add(5 * time.Second)); !strings.Contains(text, "two agents have the node id") || !strings.Contains(text, "sending beats from 10.58.4.77") {
		t.Errorf("got findings %q, want one about two agents with one ID", text)
	}
	if text := findings(start.Add(5*time.Second + cloneExpiry + time.Second)); text != "" {
		t.Errorf("after expiry: got findings %q, want none", text)
	}
}

func TestEachCloneIsReportedUntilRepaired(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	at, sequence := start, uint64(0)
	for _, others := range []int{2, 1, 0} {
		for range 10 {
			at, sequence = at.Add(time.Second), sequence+1
			table.Observe(beat(9, sequence, "a"), senderAddr, at)
			for i := range others {
				table.Observe(beat(uint64(3+i), sequence, "a"), netip.AddrFrom4([4]byte{10, 58, 4, byte(77 + i)}), at)
			}
		}
		if all := table.duplicateFindings(at); len(all) != others {
			t.Errorf("%d clones: got findings %+v, want one per clone", others, all)
		}
	}
}

// This agent has boot number 5. Two other agents use the same node ID, with boot numbers 9 and 3.
// This agent must notice when the agent with number 9 stops, even though the agent with number 3
// still sends beats.
func TestPreferredCloneDisappears(t *testing.T) {
	for state, after := range map[node.State]time.Duration{node.Up: 3 * time.Second, node.Leaving: networkCheckInterval} {
		var tw cloneTracker
		tw.recordBeat(&node.Node{Boot: 9, Interval: time.Second, State: state}, senderAddr, start)
		tw.recordBeat(&node.Node{Boot: 3, Interval: time.Second}, senderAddr, start.Add(after))
		if tw.hasDisappeared(5, start) || !tw.hasDisappeared(5, start.Add(after)) || tw.hasDisappeared(10, start.Add(after)) {
			t.Errorf("%v after a beat with state %v: hasDisappeared is wrong for %+v", after, state, tw)
		}
	}
}
