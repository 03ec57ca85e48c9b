package memberlist

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
)

func TestOneSeedIsEnough(t *testing.T) {
	net := newNetwork(t)
	a := net.start(1, nil)
	b := net.start(2, net.seed(1))
	c := net.start(3, net.seed(1))
	waitForMesh(t, a, b, c)
	checkDelivery(t, a, b, c)
	for _, n := range []*node{a, b, c} {
		if !strings.Contains(n.log.String(), "joined the cluster through memberlist") {
			eventually(t, "the join is logged", func() bool { return strings.Contains(n.log.String(), "joined the cluster through memberlist") })
		}
		if strings.Contains(n.log.String(), "level=WARN") {
			t.Errorf("%v logged an unexpected warning", n)
		}
	}
}

func TestTransport(t *testing.T) {
	lab.Long(t)
	net := newSerialNetwork(t)
	for _, keys := range []*wire.Keyring{nil, newKeyring(t, wire.Enforce, key(1, 7))} {
		name := "without keys"
		if keys != nil {
			name = "with keys"
		}
		t.Run(name, func(t *testing.T) {
			var open []*Transport // transports opened by this test
			gossiptest.TestTransport(t, net.addr(1), func(t *testing.T) gossip.Transport {
				cfg := net.config(1)
				cfg.Keys = keys
				cfg.Bind = netip.AddrPortFrom(net.addr(1), uint16(5000+2*len(open)))
				for _, o := range open {
					if o.ctx.Err() == nil {
						cfg.Join = append(cfg.Join, gossip.Peer{Host: o.cfg.Bind.Addr().String(), Port: o.cfg.Bind.Port()})
					}
				}
				tr, err := Open(cfg)
				if err == nil {
					err = tr.start()
				}
				if err != nil {
					t.Fatal(err)
				}
				open = append(open, tr)
				eventually(t, "all transports know each other", func() bool {
					for _, o := range open {
						if o.ctx.Err() == nil && o.Fanout() != len(cfg.Join) {
							return false
						}
					}
					return true
				})
				return tr
			})
		})
	}
	checkGoroutines(t)
}

func TestIPv6(t *testing.T) {
	net := newNetwork(t)
	ports := []uint16{lab.Port(t), lab.Port(t), lab.Port(t)}
	six := func(i int) func(*Config) {
		return func(c *Config) {
			c.Bind, c.BeatPort = netip.AddrPortFrom(netip.IPv6Loopback(), ports[i]), lab.Port(t)
			c.Accept = append(c.Accept, netip.MustParsePrefix("::1/128"))
			c.Join = []gossip.Peer{{Host: "::1", Port: ports[0]}}
		}
	}
	nodes := []*node{net.start(1, nil, six(0)), net.start(1, nil, six(1)), net.start(1, nil, six(2))}
	waitForMesh(t, nodes...)
	checkDelivery(t, nodes...)
}

// A flood of packets from a sender without the key must not disturb the cluster.
func TestFlood(t *testing.T) {
	lab.Long(t)
	net := newSerialNetwork(t)
	ours := newKeyring(t, wire.Enforce, key(1, 7))
	nodes := []*node{net.start(1, nil, withKeys(ours)), net.start(2, net.seed(1), withKeys(ours)), net.start(3, net.seed(1), withKeys(ours))}
	waitForMesh(t, nodes...)
	c, err := listenUDP(netip.AddrPortFrom(net.addr(66), 0), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	label := nodes[0].label
	prefix := append([]byte{labelMsg, byte(len(label))}, label...)
	garbage := make([]byte, 400)
	for start := time.Now(); time.Since(start) < 3*time.Second; {
		for i := range garbage {
			garbage[i] = byte(rand.Uint32())
		}
		sealed := append(append(bytes.Clone(prefix), encryptedVersion), garbage...)
		dead := append(bytes.Clone(prefix), encodeMessage(t, deadMsg, map[string]any{
			"Incarnation": uint32(math.MaxUint32), "Node": nodes[1].selfName, "From": "x",
		})...)
		for _, b := range [][]byte{garbage, sealed, dead, prefix} {
			for _, n := range nodes {
				_, _ = c.WriteToUDPAddrPort(b, n.cfg.Bind)
				_, _ = c.WriteToUDPAddrPort(b, n.beatListenAddr())
			}
		}
	}
	for _, n := range nodes {
		if n.Fanout() != 2 {
			t.Errorf("%v has %d peers, want 2", n, n.Fanout())
		}
		if text := n.log.String(); strings.Contains(text, "as failed") || strings.Count(text, "level=WARN") > 3 {
			t.Errorf("%v marked a member as failed or logged too many warnings", n)
		}
	}
	checkDelivery(t, nodes...)
}

func TestSeedStartsLater(t *testing.T) {
	net := newNetwork(t)
	b := net.start(2, net.seed(1))
	eventually(t, "the node logs that no seed responds", func() bool { return strings.Contains(b.log.String(), "no memberlist seed responds") })
	if err := b.Send([]byte("to nobody")); err != nil {
		t.Errorf("Send without peers: %v", err)
	}
	a := net.start(1, net.seed(1)) // all hosts share one configuration, so this host is its own seed
	waitForMesh(t, a, b)
	checkDelivery(t, a, b)
}

// fakeResolver is a fake DNS resolver that maps host names to addresses.
type fakeResolver map[string][]netip.Addr

func (n fakeResolver) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	if a := n[host]; a != nil {
		return a, nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

func (n fakeResolver) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	return name, []*net.SRV{{Target: "members.test", Port: DefaultPort}}, nil
}

func TestSeedsByName(t *testing.T) {
	for _, seed := range []gossip.Peer{{Host: "members.test", Port: DefaultPort}, {Host: "_backhand._udp.test"}} {
		t.Run(seed.String(), func(t *testing.T) {
			net := newNetwork(t)
			with := func(c *Config) {
				// As with a Kubernetes headless service, the name resolves to the addresses of all
				// members. These include the local node and a node that no longer exists.
				c.Resolver = fakeResolver{"members.test": {net.addr(1), net.addr(2), net.addr(9)}}
			}
			a := net.start(1, []gossip.Peer{seed}, with)
			b := net.start(2, []gossip.Peer{seed}, with)
			waitForMesh(t, a, b)
			checkDelivery(t, a, b)
		})
	}
}

func TestMemberLeaves(t *testing.T) {
	net := newNetwork(t)
	a, b, c := net.start(1, nil), net.start(2, net.seed(1)), net.start(3, net.seed(1))
	waitForMesh(t, a, b, c)
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	// Wait only 3 s. Detecting a failed node takes at least 4 s, so success proves that the peers
	// received the leave message.
	eventuallyWithin(t, 3*time.Second, "the others stop sending to the node", func() bool { return a.Fanout() == 1 && b.Fanout() == 1 })
	checkDelivery(t, a, b)

	back := net.start(3, net.seed(1))
	waitForMesh(t, a, b, back)
	checkDelivery(t, a, b, back)
}

func TestMemberIsKilled(t *testing.T) {
	lab.Long(t)
	net := newNetwork(t)
	a, b, c := net.start(1, nil), net.start(2, net.seed(1)), net.start(3, net.seed(1))
	waitForMesh(t, a, b, c)
	c.kill()
	if a.Fanout() != 2 {
		t.Fatal("the node was removed at once, so failure detection is not tested")
	}
	eventually(t, "the others stop sending to the node", func() bool { return a.Fanout() == 1 && b.Fanout() == 1 })
	checkDelivery(t, a, b)

	// Kill the seed node too, and restart it with an empty seed list. The remaining node must
	// reconnect to it.
	a.kill()
	eventually(t, "the remaining node has no peers", func() bool { return b.Fanout() == 0 })
	back := net.start(1, nil)
	waitForMesh(t, b, back)
	checkDelivery(t, b, back)
}

func TestUntrustedNodesCannotJoin(t *testing.T) {
	ours := key(1, 7)
	for _, c := range []struct {
		name      string
		our       *wire.Keyring
		untrusted func(*Config)
		logText   string // expected in the seed's log
	}{
		{"different key with the same ID", newKeyring(t, wire.Enforce, ours), withKeys(newKeyring(t, wire.Enforce, key(1, 99))), "no installed keys"},
		{"different key in permissive mode", newKeyring(t, wire.Permissive, ours), withKeys(newKeyring(t, wire.Permissive, key(1, 99))), "no installed keys"},
		{"no key", newKeyring(t, wire.Enforce, ours), func(*Config) {}, "not encrypted"},
		{"key for a cluster without keys", nil, withKeys(newKeyring(t, wire.Enforce, ours)), "encryption is not configured"},
		{"another cluster", nil, func(c *Config) { c.Cluster = "other" }, ""},
		{"another cluster with the same key", newKeyring(t, wire.Enforce, ours), func(c *Config) {
			c.Cluster = "other"
			withKeys(newKeyring(t, wire.Enforce, ours))(c)
		}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			net := newNetwork(t)
			a, b := net.start(1, nil, withKeys(c.our)), net.start(2, net.seed(1), withKeys(c.our))
			waitForMesh(t, a, b)
			untrusted := net.start(3, net.seed(1), c.untrusted)
			eventually(t, "the join attempt has failed", func() bool {
				return strings.Contains(untrusted.log.String(), "no memberlist seed responds") && strings.Contains(a.log.String(), c.logText)
			})
			untrusted.wakeJoinLoop()
			eventually(t, "the join is retried", func() bool { return len(untrusted.joinWakeup) == 0 })
			if a.Fanout() != 1 || b.Fanout() != 1 || untrusted.Fanout() != 0 {
				t.Errorf("got fanouts %d and %d, and %d for the untrusted node; want 1, 1, 0", a.Fanout(), b.Fanout(), untrusted.Fanout())
			}
			if strings.Contains(a.log.String(), "Suspect") {
				t.Error("a member is suspected")
			}
		})
	}
}

func TestAddressOutsideAccept(t *testing.T) {
	net := newNetwork(t)
	only := func(hosts ...int) func(*Config) {
		return func(c *Config) {
			c.Accept = nil
			for _, h := range hosts {
				c.Accept = append(c.Accept, netip.PrefixFrom(net.addr(h), 32))
			}
		}
	}
	a, b := net.start(1, nil, only(1, 2)), net.start(2, net.seed(1), only(1, 2))
	c := net.start(3, net.seed(1)) // accepts all addresses
	waitForMesh(t, a, b)
	eventually(t, "the join attempt has failed", func() bool { return strings.Contains(c.log.String(), "no memberlist seed responds") })
	if a.Fanout() != 1 || c.Fanout() != 0 {
		t.Errorf("got fanout %d, and %d for the rejected node; want 1 and 0", a.Fanout(), c.Fanout())
	}
	all := []netip.Prefix{netip.PrefixFrom(net.addr(0), 24)}
	b.SetAccept(all) // first, because c may join through a at any moment
	a.SetAccept(all)
	c.wakeJoinLoop()
	waitForMesh(t, a, b, c)
	checkDelivery(t, a, b, c)
	b.SetAccept(nil)
	if b.Fanout() != 0 {
		t.Error("nodes that are no longer accepted still get beats")
	}
	if err := b.Send([]byte("x")); err != nil {
		t.Errorf("Send without peers: %v", err)
	}
}

// A cluster adds, rotates and removes keys one host at a time. No node drops out at any point.
func TestLiveKeyRotation(t *testing.T) {
	net := newNetwork(t)
	nodes := []*node{net.start(1, nil), net.start(2, net.seed(1)), net.start(3, net.seed(1))}
	waitForMesh(t, nodes...)
	one, two := key(1, 7), key(2, 70)
	for _, step := range []struct {
		name string
		ring *wire.Keyring
	}{
		{"accept encrypted", newKeyring(t, wire.ReceiveOnly, one)},
		{"send encrypted", newKeyring(t, wire.Permissive, one)},
		{"require encrypted", newKeyring(t, wire.Enforce, one)},
		{"add the second key", newKeyring(t, wire.Enforce, one, receiveOnly(two))},
		{"use the second key", newKeyring(t, wire.Enforce, one, two)},
		{"remove the first key", newKeyring(t, wire.Enforce, two)},
		{"accept unencrypted again", newKeyring(t, wire.Permissive, two)},
		{"send unencrypted again", newKeyring(t, wire.ReceiveOnly, two)},
		{"remove all keys", nil},
		{"add a key again", newKeyring(t, wire.ReceiveOnly, one)},
		{"use that key", newKeyring(t, wire.Permissive, one)},
	} {
		for _, n := range nodes {
			n.SetKeys(step.ring)
			for _, o := range nodes {
				if o.Fanout() != 2 {
					t.Errorf("%s: %v has fanout %d, want 2", step.name, o, o.Fanout())
				}
			}
			eventually(t, "the node has rejoined", func() bool { return n.instance.Load().roster.liveCount() == 2 })
		}
		waitForMesh(t, nodes...)
		checkDelivery(t, nodes...)
	}

	// A node with the current key can join. A node with the old key cannot.
	for _, n := range nodes {
		n.SetKeys(newKeyring(t, wire.Enforce, one))
	}
	old := net.start(4, net.seed(1), withKeys(newKeyring(t, wire.Enforce, two)))
	eventually(t, "the join attempt has failed", func() bool { return strings.Contains(old.log.String(), "no memberlist seed responds") })
	fresh := net.start(5, net.seed(1), withKeys(newKeyring(t, wire.Enforce, one)))
	waitForMesh(t, append(nodes, fresh)...)
	if old.Fanout() != 0 {
		t.Error("a node with the old key joined")
	}
	for _, n := range nodes {
		if text := n.log.String(); strings.Contains(text, "as failed") || strings.Contains(text, "lost all other memberlist nodes") {
			t.Errorf("%v lost all peers or marked one as failed", n)
		}
	}
}

// A change of keys replaces the library's instance. The old one can no longer send, so its errors
// say nothing about the other members.
func TestReplacedInstanceLogsNothing(t *testing.T) {
	net := newNetwork(t)
	a, b := net.start(1, nil), net.start(2, net.seed(1))
	waitForMesh(t, a, b)
	old := a.instance.Load()
	a.SetKeys(newKeyring(t, wire.Permissive, key(1, 7)))
	other := net.start(3, nil)
	if _, err := old.list.Join([]string{other.selfName}); err == nil {
		t.Fatal("the old instance is still running")
	}
	if strings.Contains(a.log.String(), other.selfName) {
		t.Error("the old instance logged its failure")
	}
}

func TestDepartedMembersExchangeBeats(t *testing.T) {
	net := newNetwork(t)
	a, b := net.start(1, nil), net.start(2, net.seed(1))
	waitForMesh(t, a, b)
	// The library still counts them as alive, so it reports no join.
	a.instance.Load().roster.NotifyLeave(nodeAt(b.selfName))
	b.instance.Load().roster.NotifyLeave(nodeAt(a.selfName))
	checkDelivery(t, a, b)
	checkDelivery(t, a, b) // a departed sender is recognized only after a Send
	waitForMesh(t, a, b)
}

func TestNetworkPartition(t *testing.T) {
	lab.Long(t)
	net := newNetwork(t)
	often := func(n *node) { n.rejoinInterval.Store(int64(500 * time.Millisecond)) }
	nodes := []*node{net.start(1, nil), net.start(2, net.seed(1)), net.start(3, net.seed(1)), net.start(4, net.seed(1))}
	waitForMesh(t, nodes...)
	left := []netip.Prefix{netip.PrefixFrom(net.addr(1), 32), netip.PrefixFrom(net.addr(2), 32)}
	right := []netip.Prefix{netip.PrefixFrom(net.addr(3), 32), netip.PrefixFrom(net.addr(4), 32)}
	for i, n := range nodes {
		often(n)
		n.SetAccept([][]netip.Prefix{left, right}[i/2])
	}
	for _, n := range nodes {
		eventually(t, "each side sees only its own nodes", func() bool { return n.instance.Load().roster.liveCount() == 1 })
	}
	checkDelivery(t, nodes[:2]...)
	checkDelivery(t, nodes[2:]...)
	for _, n := range nodes {
		n.SetAccept(append(left, right...))
		n.wakeJoinLoop()
	}
	// Stale reports of a node's death can remove it again for a moment, so repeat as beats do.
	for _, from := range nodes {
		eventually(t, fmt.Sprintf("all nodes receive from %v", from), func() bool {
			return from.Send([]byte("healed")) == nil &&
				!slices.ContainsFunc(nodes, func(n *node) bool { return n != from && !n.hasReceived("healed", from) })
		})
	}
}

func TestTransportReplacement(t *testing.T) {
	net := newNetwork(t)
	a, b := net.start(1, nil), net.start(2, net.seed(1))
	waitForMesh(t, a, b)
	t.Run("replacement is never started", func(t *testing.T) {
		cfg := net.config(2)
		cfg.Before = b.Transport
		unused, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := unused.Close(); err != nil {
			t.Error(err)
		}
		checkDelivery(t, a, b)
	})
	t.Run("different beat port", func(t *testing.T) {
		after := net.start(2, nil, func(c *Config) { c.BeatPort, c.Before = 4999, b.Transport })
		eventually(t, "the replacement has started", func() bool { return after.instance.Load() != nil })
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		eventually(t, "the peer sends to the new port", func() bool {
			to := a.destinations()
			return len(to) == 1 && to[0] == after.beatListenAddr()
		})
		checkDelivery(t, a, after)
	})
	t.Run("different advertised address", func(t *testing.T) {
		port, beatPort := lab.Port(t), lab.Port(t)
		everywhere := func(host int, before *Transport) func(*Config) {
			return func(c *Config) {
				c.Bind, c.BeatPort = netip.AddrPortFrom(netip.IPv4Unspecified(), port), beatPort
				c.Advertise, c.Before = netip.AddrPortFrom(net.addr(host), c.Bind.Port()), before
			}
		}
		sends := func(host int) func() bool {
			return func() bool {
				for _, to := range a.destinations() {
					if to.Addr() == net.addr(host) {
						return true
					}
				}
				return false
			}
		}
		before := net.start(3, net.seed(1), everywhere(3, nil))
		eventually(t, "the peer sends to the first address", sends(3))
		// The replacement has no seeds, so it can only join the members that it inherits.
		eventually(t, "the first transport knows a member", func() bool { return len(before.destinations()) > 0 })
		after := net.start(4, nil, everywhere(4, before.Transport))
		eventually(t, "the peer sends to the second address", sends(4))
		if err := before.Close(); err != nil {
			t.Error(err)
		}
		eventually(t, "the peer stops sending to the first address", func() bool { return !sends(3)() })
		if err := a.Send([]byte("news")); err != nil {
			t.Error(err)
		}
		eventually(t, "the replacement receives from the peer", func() bool { return after.hasReceived("news", a) })
	})
}

func TestNoGoroutineLeak(t *testing.T) {
	net := newSerialNetwork(t)
	a, b, c := net.start(1, nil), net.start(2, net.seed(1)), net.start(3, append(net.seed(77), net.seed(1)...))
	waitForMesh(t, a, b, c)
	b.SetKeys(newKeyring(t, wire.Permissive, key(1, 1))) // restarts the library
	b.kill()                                             // leaves the others waiting for a response
	var wg sync.WaitGroup
	for _, n := range []*node{a, c} {
		for range 2 {
			wg.Go(func() { _ = n.Close() })
		}
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(leaveTimeout + time.Second):
		t.Error("Close takes too long")
	}
	checkGoroutines(t)
}

func TestOpenRejectsInvalidConfig(t *testing.T) {
	at := netip.MustParseAddrPort
	for _, c := range []struct {
		name string
		cfg  Config
		want string
	}{
		{"no cluster", Config{Bind: at("127.0.0.1:4446")}, "missing cluster name"},
		{"no address", Config{Cluster: "c"}, "invalid bind address"},
		{"no port", Config{Cluster: "c", Bind: at("127.0.0.1:0")}, "invalid bind address"},
		{"multicast address", Config{Cluster: "c", Bind: at("239.1.1.1:4446")}, "invalid bind address"},
		{"wildcard bind without an advertise address", Config{Cluster: "c", Bind: at("0.0.0.0:4446")}, "invalid advertise address 0.0.0.0:4446"},
		{"multicast advertise address", Config{Cluster: "c", Bind: at("[::]:4446"), Advertise: at("[ff02::1]:4446")}, "invalid advertise address"},
		{"beats at the same port", Config{Cluster: "c", Bind: at("127.0.0.1:4446"), BeatPort: 4446}, "invalid beat port 4446"},
		{"no port left for beats", Config{Cluster: "c", Bind: at("127.0.0.1:65535")}, "invalid beat port 0"},
		{"an address of another host", Config{Cluster: "c", Bind: at("192.0.2.1:4446")}, "listen on TCP 192.0.2.1:4446"},
	} {
		t.Run(c.name, func(t *testing.T) {
			tr, err := Open(c.cfg)
			if err == nil {
				_ = tr.Close()
			}
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
	t.Run("port in use leaks no socket", func(t *testing.T) {
		net := newNetwork(t)
		first, err := Open(net.config(1))
		if err != nil {
			t.Fatal(err)
		}
		defer first.Close()
		cfg := net.config(1)
		cfg.Bind = netip.AddrPortFrom(net.addr(1), 7000)
		cfg.BeatPort = DefaultBeatPort
		if tr, err := Open(cfg); err == nil {
			_ = tr.Close()
			t.Fatal("Open succeeded, want an error")
		}
		cfg.BeatPort = DefaultBeatPort + 1
		second, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		_ = second.Close()
	})
}
