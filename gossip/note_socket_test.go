package gossip_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// A socketNoteAgent is a Gossiper that uses real sockets and records the one-off messages (notes)
// that it receives from peers.
type socketNoteAgent struct {
	*gossip.Gossiper
	number byte
	inbox  inbox
}

// startSocketNoteAgent starts agent n, which sends beats until the test ends.
func startSocketNoteAgent(t *testing.T, n byte, accept []netip.Prefix, keys *wire.Keyring, transports ...gossip.Transport) *socketNoteAgent {
	t.Helper()
	l := &socketNoteAgent{number: n}
	var err error
	l.Gossiper, err = gossip.New(gossip.Config{
		Cluster: t.Name(), ID: node.ID{0: 0xaa, 15: n}, Boot: 1, Interval: 100 * time.Millisecond, Accept: accept, Keys: keys,
		Transports: transports, OnNote: l.inbox.receive,
		Describe: func(time.Time) node.Node {
			return node.Node{Name: fmt.Sprintf("www%d", n), State: node.Up, Addr: netip.MustParseAddrPort("127.0.0.1:80")}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l
}

func testKeyring(t *testing.T) *wire.Keyring {
	t.Helper()
	k, err := wire.NewKeyring(t.Name(), []wire.Key{wire.NewKey(1)}, wire.Enforce)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// exchangeNotes waits until all agents know each other. Each agent then sends several one-off
// messages (notes), and every other agent must receive each message exactly once.
func exchangeNotes(t *testing.T, all ...*socketNoteAgent) {
	t.Helper()
	lab.Eventually(t, 10*time.Second, func() error {
		for _, l := range all {
			if n := len(l.Nodes(time.Now())); n != len(all)-1 {
				return fmt.Errorf("www%d knows %d others, want %d", l.number, n, len(all)-1)
			}
		}
		return nil
	})
	const notes = 20
	for i := range notes {
		for _, l := range all {
			if err := l.SendNote(fmt.Appendf(nil, "note %02d", i)); err != nil {
				t.Fatalf("www%d: %v", l.number, err)
			}
		}
	}
	for _, l := range all {
		var want []string
		for _, other := range all {
			for i := range notes {
				if other != l {
					want = append(want, fmt.Sprintf("note %02d by %d", i, other.number))
				}
			}
		}
		slices.Sort(want)
		lab.Eventually(t, 10*time.Second, func() error {
			if got := slices.Sorted(slices.Values(l.inbox.notes())); !slices.Equal(got, want) {
				return fmt.Errorf("www%d received %d notes, want %d: %q", l.number, len(got), len(want), got)
			}
			return nil
		})
		c := l.Counters()
		for r := range gossip.Reasons {
			if r != gossip.DropReplay && c.Dropped[r] != 0 {
				t.Errorf("www%d dropped %d datagrams: %v", l.number, c.Dropped[r], r)
			}
		}
	}
}

func TestNotesOverRealSockets(t *testing.T) {
	for _, row := range []struct {
		name    string
		groups  int
		unicast bool
	}{
		{"multicast", 1, false},
		{"unicast", 0, true},
		{"all at once", 2, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			var groups []gossip.Destination
			for range row.groups {
				groups = append(groups, randomGroup())
				needLoopback(t, groups[len(groups)-1])
			}
			addrs := []netip.AddrPort{freeAddr(t, "127.0.0.1"), freeAddr(t, "127.0.0.1"), freeAddr(t, "127.0.0.1")}
			keys := testKeyring(t)
			var all []*socketNoteAgent
			for i := range addrs {
				var transports []gossip.Transport
				for _, g := range groups {
					transports = append(transports, openLoopback(t, g, loopback))
				}
				if row.unicast {
					transports = append(transports, listenUnicast(t, gossip.UnicastConfig{
						Listen: addrs[i], Peers: peersOf(t, addrs[0].String(), addrs[1].String(), addrs[2].String()),
					}))
				}
				all = append(all, startSocketNoteAgent(t, byte(i+1), loopbackNets, keys, transports...))
			}
			exchangeNotes(t, all...)
			for _, l := range all {
				if twice := l.Counters().Dropped[gossip.DropReplay]; (twice > 0) != (len(groups) > 1) {
					t.Errorf("www%d dropped %d duplicates, want some only with several transports", l.number, twice)
				}
			}
		})
	}
}
