package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

func TestTwoTransportsCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		red, blue := gossiptest.NewNetwork(1), gossiptest.NewNetwork(2)
		both := func(n byte) *agent {
			a := &agent{}
			return a.run(t, a.config(n, red.Transport(address(n)), blue.Transport(address(n))))
		}
		a, _ := both(1), both(2)
		time.Sleep(10 * time.Second)
		red.Set(gossiptest.Conditions{Loss: 1})
		time.Sleep(time.Minute)
		if age := a.Nodes(time.Now())[0].Age(time.Now()); age > 1100*time.Millisecond {
			t.Errorf("with one of two networks down: got peer age %v, want at most 1.1s", age)
		}
		if lines := a.log.linesWith(""); len(lines) != 0 {
			t.Errorf("logged %q, want nothing", lines)
		}
	})
}

// failingTransport is a transport that a test can make fail.
type failingTransport struct {
	gossip.Transport
	send, receive atomic.Bool
	closed        atomic.Int32
}

var errDown = errors.New("network is unreachable")

func (b *failingTransport) Send(p []byte) error {
	if b.send.Load() {
		return errDown
	}
	return b.Transport.Send(p)
}

func (b *failingTransport) Receive(p []byte) (int, netip.AddrPort, error) {
	if b.receive.Load() {
		return 0, netip.AddrPort{}, errDown
	}
	return b.Transport.Receive(p)
}

func (b *failingTransport) Close() error {
	b.closed.Add(1)
	return b.Transport.Close()
}

func TestOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		link := &failingTransport{Transport: network.Transport(address(1))}
		a, b := &agent{}, startAgent(t, network, 2)
		a.run(t, a.config(1, link))
		for round := 1; round <= 2; round++ {
			link.send.Store(true)
			time.Sleep(time.Minute)
			link.send.Store(false)
			time.Sleep(10 * time.Second)
			if down, up := len(a.log.linesWith("cannot send beats; retrying")), len(a.log.linesWith("again")); down != round || up != round {
				t.Errorf("outage %d: logged the outage %d times and the recovery %d times, want once per outage", round, down, up)
			}
			if age := b.Nodes(time.Now())[0].Age(time.Now()); age > 1100*time.Millisecond {
				t.Errorf("after outage %d: got peer age %v, want at most 1.1s", round, age)
			}
		}
		if got := a.Counters().SendErrors; got < 100 {
			t.Errorf("got %d send errors in two minutes, want at least 100", got)
		}
	})
}

func TestBrokenReceiveIsNoBusyLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		link := &failingTransport{Transport: network.Transport(address(1))}
		link.receive.Store(true)
		a := &agent{}
		a.run(t, a.config(1, link))
		startAgent(t, network, 2)
		time.Sleep(10 * time.Second)
		if got := a.Counters().ReceiveErrors; got < 10 || got > 20 {
			t.Errorf("got %d receive attempts in ten seconds, want 10 to 20", got)
		}
		if got := a.log.linesWith("cannot receive beats"); len(got) != 1 {
			t.Errorf("logged %q, want one line", got)
		}
		link.receive.Store(false)
		time.Sleep(3 * time.Second)
		a.wantPeers(t, "after recovery", "www2 up")
		link.receive.Store(true) // Run must still return during cleanup
	})
}

func TestRunEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &failingTransport{Transport: gossiptest.NewNetwork(1).Transport(address(1))}
		a := &agent{}
		a.run(t, a.config(1, link))
		time.Sleep(time.Second)
		a.stop()
		if link.closed.Load() != 1 {
			t.Errorf("the transport was closed %d times, want once", link.closed.Load())
		}
		if err := a.Run(t.Context()); err == nil {
			t.Error("a second Run succeeded, want an error")
		}
		late := &failingTransport{Transport: gossiptest.NewNetwork(1).Transport(address(1))}
		a.SetTransports([]gossip.Transport{late})
		if late.closed.Load() != 1 {
			t.Error("a transport set after Run returned is still open")
		}
	})
}

func TestSetTransports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		red, blue := gossiptest.NewNetwork(1), gossiptest.NewNetwork(2)
		old := &failingTransport{Transport: red.Transport(address(1))}
		kept := &failingTransport{Transport: red.Transport(address(1))}
		added := &failingTransport{Transport: blue.Transport(address(1))}
		a, b := &agent{}, startAgent(t, blue, 2)
		a.run(t, a.config(1, old, kept))
		time.Sleep(time.Second)
		a.wantPeers(t, "on another network", "")
		a.SetTransports([]gossip.Transport{kept, added})
		time.Sleep(2 * time.Second)
		a.wantPeers(t, "on both", "www2 up")
		b.wantPeers(t, "on both", "www1 up")
		if old.closed.Load() != 1 || kept.closed.Load() != 0 || added.closed.Load() != 0 {
			t.Error("want only the removed transport closed")
		}
		a.stop()
		if kept.closed.Load() != 1 || added.closed.Load() != 1 {
			t.Error("Run left a transport open")
		}
	})
}

func TestNoTransports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &agent{}
		cfg := a.config(1)
		cfg.Describe = func(time.Time) node.Node { t.Error("Describe was called without any transport"); return node.Node{} }
		a.run(t, cfg)
		time.Sleep(time.Minute)
		a.Beat()
		a.Leave(t.Context())
		if c := a.Counters(); c != (gossip.Counters{}) {
			t.Errorf("got counters %+v, want zeros", c)
		}
	})
}

func TestNodeThatCannotBeAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a := &agent{}
		cfg := a.config(1, network.Transport(address(1)))
		describe := cfg.Describe
		var unfit atomic.Bool
		cfg.Describe = func(now time.Time) node.Node {
			n := describe(now)
			if unfit.Load() {
				n.Zone = strings.Repeat("z", 40)
			}
			return n
		}
		unfit.Store(true)
		a.run(t, cfg)
		time.Sleep(10 * time.Second)
		if got := a.log.linesWith("cannot build this node's beat"); len(got) != 1 || !strings.Contains(got[0], "40 bytes") {
			t.Errorf("logged %q, want one line about the 40-byte zone", got)
		}
		unfit.Store(false)
		time.Sleep(2 * time.Second)
		if c := a.Counters(); c.SendErrors == 0 || c.Sent == 0 {
			t.Errorf("got counters %+v, want both send errors and sent beats", c)
		}
	})
}

// socketAgent is a Gossiper that uses real sockets.
type socketAgent struct {
	*gossip.Gossiper
	id node.ID
}

// startSocketAgent starts a speaker that sends beats until the test ends.
func startSocketAgent(t *testing.T, name string, accept []netip.Prefix, transports ...gossip.Transport) *socketAgent {
	t.Helper()
	s := &socketAgent{id: node.NewID()}
	var err error
	s.Gossiper, err = gossip.New(gossip.Config{
		Cluster: t.Name(), ID: s.id, Boot: 1, Interval: 100 * time.Millisecond, Accept: accept, Transports: transports,
		Describe: func(time.Time) node.Node {
			return node.Node{
				Name: name, State: node.Up, Addr: netip.MustParseAddrPort("127.0.0.1:80"),
				Services: []node.Service{{Farm: "web", Ready: true}},
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return s
}

// waitForPeers waits until s has discovered exactly the given peers, and returns their nodes.
func (s *socketAgent) waitForPeers(t *testing.T, want ...*socketAgent) []*node.Node {
	t.Helper()
	var nodes []*node.Node
	lab.Eventually(t, 10*time.Second, func() error {
		nodes = s.Nodes(time.Now())
		known := map[node.ID]bool{}
		for _, n := range nodes {
			known[n.ID] = true
		}
		for _, w := range want {
			if !known[w.id] {
				return fmt.Errorf("%d nodes are known, but not all %d expected ones", len(nodes), len(want))
			}
		}
		if len(nodes) != len(want) {
			return fmt.Errorf("%d nodes are known, want %d", len(nodes), len(want))
		}
		return nil
	})
	return nodes
}

var loopbackNets = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}

// With two multicast groups and unicast peers, a beat that arrives over all three counts once.
func TestSeveralTransportsAtOnce(t *testing.T) {
	t.Parallel()
	groups := []gossip.Destination{randomGroup(), randomGroup()}
	for _, g := range groups {
		needLoopback(t, g)
	}
	addrs := []netip.AddrPort{freeAddr(t, "127.0.0.1"), freeAddr(t, "127.0.0.1")}
	peers := peersOf(t, addrs[0].String(), addrs[1].String())
	var all []*socketAgent
	for i, name := range []string{"www1", "www2"} {
		all = append(all, startSocketAgent(t, name, loopbackNets, openLoopback(t, groups[0], loopback), openLoopback(t, groups[1], loopback),
			listenUnicast(t, gossip.UnicastConfig{Listen: addrs[i], Peers: peers})))
	}
	www3 := startSocketAgent(t, "www3", loopbackNets, openLoopback(t, groups[1], loopback)) // in only one of the groups
	all[0].waitForPeers(t, all[1], www3)
	all[1].waitForPeers(t, all[0], www3)
	www3.waitForPeers(t, all[0], all[1])

	// Each beat arrives three times but must be accepted only once. So the sequence number must
	// never decrease, and two out of three datagrams must be dropped as replays.
	var last uint64
	lab.Eventually(t, 10*time.Second, func() error {
		for _, n := range all[0].Nodes(time.Now()) {
			if n.ID != all[1].id {
				continue
			}
			if n.Sequence < last {
				t.Fatalf("sequence %d after %d", n.Sequence, last)
			}
			last = n.Sequence
		}
		if last < 20 {
			return fmt.Errorf("received %d beats, want at least 20", last)
		}
		replays := all[0].Counters().Dropped[gossip.DropReplay]
		if replays < 2*(last-2) || replays > 2*(last+2) {
			return fmt.Errorf("got %d replays for %d beats, want two per beat", replays, last)
		}
		return nil
	})
	c := all[0].Counters()
	for _, r := range []gossip.Reason{gossip.DropCIDR, gossip.DropMagic, gossip.DropMalformed, gossip.DropFull} {
		if c.Dropped[r] != 0 {
			t.Errorf("%d datagrams were dropped: %v", c.Dropped[r], r)
		}
	}
	if c.Clones != 0 || c.SendErrors != 0 {
		t.Errorf("got counters %+v, want no clones or send errors", c)
	}
}

// A node with many farms splits each beat into several datagrams. The receiver must reassemble the
// beat even though each datagram arrives twice, once from each multicast group.
func TestPartsOverSeveralGroups(t *testing.T) {
	groups := []gossip.Destination{randomGroup(), randomGroup()}
	for _, g := range groups {
		needLoopback(t, g)
	}
	big := &socketAgent{id: node.NewID()}
	n := node.Node{Name: "big", State: node.Up, Addr: netip.MustParseAddrPort("127.0.0.1:80")}
	for i := range node.MaxFarms {
		n.Services = append(n.Services, node.Service{Farm: fmt.Sprintf("farm-%026d", i), Ready: true})
	}
	n.ID, n.Boot, n.Sequence, n.Interval, n.VersionMin, n.VersionMax = big.id, 1, 1, time.Second, wire.VersionMin, wire.VersionMax
	parts, err := wire.Append(nil, &n, wire.HashCluster(t.Name()), nil)
	if err != nil || len(parts) < 2 {
		t.Fatalf("got %d parts, error %v; want at least 2", len(parts), err)
	}
	ear := startSocketAgent(t, "ear", loopbackNets, openLoopback(t, groups[0], loopback), openLoopback(t, groups[1], loopback))
	senders := []gossip.Transport{openLoopback(t, groups[0], loopback), openLoopback(t, groups[1], loopback)}
	for i := range parts {
		for j, s := range senders {
			if err := s.Send(parts[(i+j)%len(parts)]); err != nil { // the second group gets them in a different order
				t.Fatal(err)
			}
		}
	}
	ear.waitForPeers(t, big)
	lab.Eventually(t, 10*time.Second, func() error {
		if got := len(ear.Nodes(time.Now())[0].Services); got != node.MaxFarms {
			return fmt.Errorf("%d farms, want %d", got, node.MaxFarms)
		}
		if got := ear.Counters().Dropped[gossip.DropReplay]; got != uint64(len(parts)) {
			return fmt.Errorf("got %d replays, want %d", got, len(parts))
		}
		return nil
	})
}
