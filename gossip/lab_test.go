//go:build linux

package gossip_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest"
	"backhand/gossip/gossiptest/lab"
)

// net6 is the lab's IPv6 network. Host i has the address fd58:4::i.
var net6 = netip.MustParsePrefix("fd58:4::/64")

func addr6(h *lab.Host) netip.Addr {
	a := net6.Addr().As16()
	a[15] = byte(h.Number)
	return netip.AddrFrom16(a)
}

// newLab6 returns a lab whose hosts also have IPv6 addresses.
func newLab6(t *testing.T, hosts int) *lab.Lab {
	t.Helper()
	l := lab.New(t, hosts)
	for _, h := range l.Hosts() {
		p := netip.PrefixFrom(addr6(h), net6.Bits())
		// The nodad option skips duplicate address detection, which would make the address unusable
		// for two seconds.
		if out, err := h.Command(t.Context(), "ip", "-6", "addr", "add", p.String(), "dev", h.Dev, "nodad").CombinedOutput(); err != nil {
			t.Fatalf("adding an IPv6 address to %s: %v: %s", h.Name, err, out)
		}
	}
	return l
}

// openOnHost opens a transport on a host and closes it when the test ends.
func openOnHost(t *testing.T, h *lab.Host, open func() (gossip.Transport, error)) gossip.Transport {
	t.Helper()
	var tr gossip.Transport
	if err := h.Do(func() (err error) {
		tr, err = open()
		return err
	}); err != nil {
		t.Fatalf("at %s: %v", h.Name, err)
	}
	t.Cleanup(func() { _ = tr.Close() })
	return tr
}

func openGroupOnHost(t *testing.T, h *lab.Host, dst string, source netip.Addr) gossip.Transport {
	t.Helper()
	d, err := gossip.ParseDestination(dst)
	if err != nil {
		t.Fatal(err)
	}
	return openOnHost(t, h, func() (gossip.Transport, error) { return gossip.Open(d, gossip.SocketConfig{Source: source}) })
}

// mustReceive checks that the next datagram on tr is want.
func mustReceive(t *testing.T, tr gossip.Transport, want string) {
	t.Helper()
	if got, err := nextDatagram(tr, 5*time.Second); got != want || err != nil {
		t.Errorf("%v received %q, %v; want %q", tr, got, err, want)
	}
}

func send(t *testing.T, from gossip.Transport, text string) {
	t.Helper()
	if err := from.Send([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

const group6 = "[ff05::db8:4445]:4445,1"

func TestMulticastIPv6(t *testing.T) {
	l := newLab6(t, 3)
	one, two := l.Host(1), l.Host(2)
	for _, dst := range []string{group6, "[ff02::db8:4445]:4446,255", "[ff01::db8:4445]:4447,1", "[ff05::db8:4445]:4448,0"} {
		t.Run("on one host, "+dst, func(t *testing.T) {
			gossiptest.TestGroup(t, addr6(one), func(t *testing.T) gossip.Transport { return openGroupOnHost(t, one, dst, addr6(one)) })
		})
	}
	t.Run("by the interface of an IPv4 address", func(t *testing.T) {
		gossiptest.TestGroup(t, addr6(one), func(t *testing.T) gossip.Transport { return openGroupOnHost(t, one, group6, one.Addr) })
	})
	t.Run("from each host to the others", func(t *testing.T) {
		var all []gossip.Transport
		for _, h := range l.Hosts() {
			all = append(all, openGroupOnHost(t, h, group6, addr6(h)))
		}
		for _, from := range all {
			text := fmt.Sprintf("by %p", from)
			send(t, from, text)
			for _, ear := range all {
				mustReceive(t, ear, text)
			}
		}
	})
	t.Run("hop limit and scope", func(t *testing.T) { checkHopLimitAndScope(t, one, two) })
	t.Run("receives only its own group", func(t *testing.T) { checkOnlyOwnGroup(t, one, two) })
}

// checkHopLimitAndScope checks that an IPv6 multicast datagram does not leave the host if its hop
// limit is 0 or its group has interface-local scope.
func checkHopLimitAndScope(t *testing.T, one, two *lab.Host) {
	const onHost = "[ff01::db8:4445]:4445,1"
	near, near1 := openGroupOnHost(t, one, "[ff05::db8:4445]:4445,0", addr6(one)), openGroupOnHost(t, one, onHost, addr6(one))
	far := openGroupOnHost(t, one, group6, addr6(one))
	here, here1 := openGroupOnHost(t, one, group6, addr6(one)), openGroupOnHost(t, one, onHost, addr6(one))
	there, there1 := openGroupOnHost(t, two, group6, addr6(two)), openGroupOnHost(t, two, onHost, addr6(two))
	send(t, near1, "near")
	send(t, near, "near")
	send(t, far, "far")
	mustReceive(t, here1, "near")
	mustReceive(t, here, "near")
	mustReceive(t, here, "far")
	mustReceive(t, there, "far")
	if got, err := nextDatagram(there1, 100*time.Millisecond); err == nil {
		t.Errorf("an interface-local datagram reached another host: %q", got)
	}
}

// checkOnlyOwnGroup checks that a multicast transport receives only datagrams for its own group. It
// must ignore unicast datagrams and other groups on the same port.
func checkOnlyOwnGroup(t *testing.T, one, two *lab.Host) {
	const other = "[ff05::db8:4446]:4445,1"
	ear, otherEar := openGroupOnHost(t, two, group6, addr6(two)), openGroupOnHost(t, two, other, addr6(two))
	send(t, openGroupOnHost(t, one, other, addr6(one)), "not for you")
	mustReceive(t, otherEar, "not for you")
	c, err := one.Dial(t.Context(), "udp", netip.AddrPortFrom(addr6(two), 4445).String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write([]byte("nor this")); err != nil {
		t.Fatal(err)
	}
	send(t, openGroupOnHost(t, one, group6, addr6(one)), "for you")
	mustReceive(t, ear, "for you")
}

// Multicast must work from a link-local source address, which is usable only if its interface is
// specified too.
func TestMulticastFromALinkLocalAddress(t *testing.T) {
	l := lab.New(t, 2) // no other IPv6 addresses
	var all []gossip.Transport
	var from netip.Addr
	for _, h := range l.Hosts() {
		var tr gossip.Transport
		lab.Eventually(t, 10*time.Second, func() error { // wait for duplicate address detection
			return h.Do(func() (err error) {
				d := gossip.Destination{Addr: netip.MustParseAddrPort("[ff02::db8:4445]:4445"), TTL: 1}
				tr, err = gossip.Open(d, gossip.SocketConfig{Interface: h.Dev})
				return err
			})
		})
		t.Cleanup(func() { _ = tr.Close() })
		all = append(all, tr)
	}
	lab.Eventually(t, 10*time.Second, func() error {
		send(t, all[0], "hello")
		timer := time.AfterFunc(5*time.Second, func() { _ = all[1].Close() })
		defer timer.Stop()
		var err error
		var a netip.AddrPort
		_, a, err = all[1].Receive(make([]byte, 100))
		from = a.Addr()
		return err
	})
	if !from.IsLinkLocalUnicast() || from.Zone() != "" {
		t.Errorf("got source %v, want a link-local address without a zone, as in gossip.accept", from)
	}
}

// Three hosts discover each other over each transport, and over all of them at once.
func TestThreeHostsByEachTransport(t *testing.T) {
	l := newLab6(t, 3)
	accept := []netip.Prefix{net6, netip.MustParsePrefix("10.58.4.0/24"), netip.MustParsePrefix("127.0.0.0/8")}
	peersAt := func(addr func(h *lab.Host) netip.Addr) func(h *lab.Host) gossip.Transport {
		var peers []gossip.Peer
		for _, h := range l.Hosts() {
			peers = append(peers, peersOf(t, netip.AddrPortFrom(addr(h), gossip.DefaultPort).String())...)
		}
		return func(h *lab.Host) gossip.Transport {
			return openOnHost(t, h, func() (gossip.Transport, error) {
				return gossip.ListenUnicast(gossip.UnicastConfig{Listen: netip.AddrPortFrom(addr(h), gossip.DefaultPort), Peers: peers})
			})
		}
	}
	addr4 := func(h *lab.Host) netip.Addr { return h.Addr }
	open4 := func(h *lab.Host) gossip.Transport { return openGroupOnHost(t, h, "239.255.221.20:4445,1", h.Addr) }
	open6 := func(h *lab.Host) gossip.Transport { return openGroupOnHost(t, h, group6, h.Addr) }
	for _, row := range []struct {
		name string
		open []func(h *lab.Host) gossip.Transport
	}{
		{"unicast peers", []func(h *lab.Host) gossip.Transport{peersAt(addr4)}},
		{"IPv6 unicast peers", []func(h *lab.Host) gossip.Transport{peersAt(addr6)}},
		{"IPv6 multicast", []func(h *lab.Host) gossip.Transport{open6}},
		{"all on one port", []func(h *lab.Host) gossip.Transport{open4, open6, peersAt(addr4)}},
	} {
		t.Run(row.name, func(t *testing.T) {
			var all []*socketAgent
			for _, h := range l.Hosts() {
				var transports []gossip.Transport
				for _, open := range row.open {
					transports = append(transports, open(h))
				}
				all = append(all, startSocketAgent(t, h.Name, accept, transports...))
			}
			for i, s := range all {
				s.waitForPeers(t, append(append([]*socketAgent{}, all[:i]...), all[i+1:]...)...)
				c := s.Counters()
				if c.SendErrors != 0 || c.Dropped[gossip.DropCIDR] != 0 || c.Clones != 0 {
					t.Errorf("host %d: got counters %+v, want no errors, CIDR drops or clones", i+1, c)
				}
			}
		})
	}
}
