package gossip

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

// A peerLifetime describes when a simulated peer sends beats. The peer starts at the time in the
// born field and stops at the time in the until field. If the again field is set, the peer resumes
// at that time. All times are in seconds since the start of the test.
type peerLifetime struct {
	born, until, again float64
	left               float64 // when the peer announces that it is leaving
	interval           float64 // seconds between beats; 0 means 1
}

// The at method returns the peer's state as a receiver would see it at the given time, or nil if
// the peer has not sent a beat yet. The number argument determines the peer's ID and address. It
// also delays the beats slightly, so that different peers do not send at the same instant.
func (l peerLifetime) at(number int, now float64) *node.Node {
	every := l.interval
	if every == 0 {
		every = 1
	}
	heard := -1.0
	n := &node.Node{
		ID: node.ID{15: byte(number)}, Boot: 1, State: node.Up, Interval: seconds(every),
		Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, 4, byte(number)}), 80),
	}
	for t := l.born + float64(number)/10; t <= now; t += every {
		switch {
		case l.left != 0 && t >= l.left:
			n.State = node.Leaving
			heard = l.left
		case t <= l.until, l.again != 0 && t >= l.again:
			heard = t
		}
		if n.State == node.Leaving {
			break
		}
	}
	if heard < 0 {
		return nil
	}
	n.Heard = epoch().Add(seconds(heard))
	return n
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func epoch() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }

// peersAt returns the peers that are known at time now.
func peersAt(lives []peerLifetime, now float64) (nodes []*node.Node) {
	for i, l := range lives {
		if n := l.at(i+1, now); n != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

func TestIsolationDetector(t *testing.T) {
	to := func(until ...float64) (lives []peerLifetime) {
		for _, u := range until {
			lives = append(lives, peerLifetime{until: u})
		}
		return lives
	}
	const ever = 1000
	for _, tc := range []struct {
		name  string
		peers []peerLifetime
		at    float64
		want  string // numbers of the suspects
	}{
		{"no suspects while all send beats", to(ever, ever, ever), 100, ""},
		{"three peers that fall silent together are suspects", to(10, 10, 10), 13, "1 2 3"},
		{"no suspects after a single lost beat", to(10, 10, 10), 11.3, ""},
		{"two silent peers are too few", to(10, 10), 30, ""},
		{"a live peer shows that the silent ones are dead", to(10, 10, 10, ever), 30, ""},
		{"a peer that dies later shows the same", to(10, 10, 10, 20), 40, ""},
		{"peers that die one by one are not suspects", to(10, 14, 18, 22), 40, ""},
		{"silences within two intervals count as simultaneous", to(10, 10.5, 11), 15, "1 2 3"},
		{"a peer that was already silent is not a suspect", to(10, 10, 10, 3), 15, "1 2 3"},
		{"a peer that left is not a suspect", []peerLifetime{{until: 10}, {until: 10}, {until: 10}, {until: 10, left: 10}}, 15, "1 2 3"},
		{"two silent peers and one that left are too few", []peerLifetime{{until: 10}, {until: 10}, {until: 10, left: 10}}, 15, ""},
		{"suspicion lasts as long as the silence", to(10, 10, 10), 600, "1 2 3"},
		{
			"a beat clears its sender",
			[]peerLifetime{{until: 10, again: 20}, {until: 10}, {until: 10}, {until: 10}},
			22, "2 3 4",
		},
		{
			"suspicion remains if only half return",
			[]peerLifetime{{until: 10, again: 20}, {until: 10, again: 20}, {until: 10}, {until: 10}},
			22, "3 4",
		},
		{
			"suspicion ends when most return",
			[]peerLifetime{{until: 10, again: 20}, {until: 10, again: 20}, {until: 10, again: 20}, {until: 10}},
			22, "",
		},
		{
			"leaving clears a suspect",
			[]peerLifetime{{until: 10, left: 20}, {until: 10}, {until: 10}, {until: 10}},
			25, "2 3 4",
		},
		{
			"new peers end the suspicion",
			[]peerLifetime{{until: 10}, {until: 10}, {until: 10}, {born: 20, until: ever}, {born: 20, until: ever}},
			25, "",
		},
		{
			"waits longer for a long interval",
			[]peerLifetime{{until: 100, interval: 10}, {until: 100, interval: 10}, {until: 100, interval: 10}},
			112, "",
		},
		{
			"detects silence with a long interval",
			[]peerLifetime{{until: 100, interval: 10}, {until: 100, interval: 10}, {until: 100, interval: 10}},
			123, "1 2 3",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := &Gossiper{}
			for now := 0.0; now <= tc.at; now += 0.25 {
				g.isolation.update(peersAt(tc.peers, now), epoch().Add(seconds(now)))
			}
			var got []string
			for id, addr := range g.Suspects(epoch().Add(seconds(tc.at))) {
				if addr.Addr().As4()[3] != id[15] {
					t.Errorf("node %v has the wrong address %v", id, addr)
				}
				got = append(got, fmt.Sprint(id[15]))
			}
			slices.Sort(got)
			if strings.Join(got, " ") != tc.want {
				t.Errorf("suspects %q, want %q", got, tc.want)
			}
		})
	}
}

// All three peers fall silent. One of them sends a single beat and then falls silent again.
// Suspects must list all three peers.
func TestIsolationRecurs(t *testing.T) {
	var s isolationDetector
	peers := []peerLifetime{{until: 10, again: 20}, {until: 10}, {until: 10}}
	for now := 0.0; now <= 40; now += 0.25 {
		if now > 21 {
			peers[0] = peerLifetime{until: 20.5}
		}
		s.update(peersAt(peers, now), epoch().Add(seconds(now)))
	}
	g := &Gossiper{isolation: s}
	if got := g.Suspects(epoch().Add(40 * time.Second)); len(got) != 3 {
		t.Errorf("%d suspects, want all three", len(got))
	}
}

func TestAnyNodeActive(t *testing.T) {
	table := NewTable(node.ID{1}, 1)
	now := epoch()
	if table.anyNodeActive(now) {
		t.Error("anyNodeActive = true for an empty table")
	}
	for i := range 5 {
		n := peerLifetime{until: 10}.at(i+1, 10)
		table.nodes[n.ID] = &tableEntry{receivedAt: n.Heard, interval: n.Interval}
	}
	if !table.anyNodeActive(now.Add(11 * time.Second)) {
		t.Error("anyNodeActive = false one second after the last beat")
	}
	if table.anyNodeActive(now.Add(13 * time.Second)) {
		t.Error("anyNodeActive = true three seconds after the last beat")
	}
	if got := table.nodeSummaries(); len(got) != 5 {
		t.Errorf("%d nodes, want 5", len(got))
	}
}
