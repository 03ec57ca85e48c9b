package gossip_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip"
	"backhand/gossip/gossiptest"
	"backhand/gossip/gossiptest/lab"
)

// freeAddr reserves a UDP address on host. It skips the test if this machine lacks that address.
func freeAddr(t *testing.T, host string) netip.AddrPort {
	t.Helper()
	c, err := net.ListenPacket("udp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Skipf("no socket at %s: %v", host, err)
	}
	defer c.Close()
	return netip.AddrPortFrom(netip.MustParseAddr(host), lab.Port(t))
}

func peersOf(t *testing.T, texts ...string) (out []gossip.Peer) {
	t.Helper()
	for _, text := range texts {
		p, err := gossip.ParsePeer(text)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, p)
	}
	return out
}

func listenUnicast(t *testing.T, cfg gossip.UnicastConfig) *gossip.Unicast {
	t.Helper()
	u, err := gossip.ListenUnicast(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = u.Close() })
	return u
}

func TestUnicastOnLoopback(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "127.0.0.2", "::1"} {
		t.Run("from "+host, func(t *testing.T) {
			addrs := []netip.AddrPort{freeAddr(t, host), freeAddr(t, host)}
			peers := peersOf(t, addrs[0].String(), addrs[1].String())
			gossiptest.TestTransport(t, addrs[0].Addr(), func(t *testing.T) gossip.Transport {
				u, err := gossip.ListenUnicast(gossip.UnicastConfig{Listen: addrs[0], Peers: peers})
				if err != nil { // the first address is already in use
					u = listenUnicast(t, gossip.UnicastConfig{Listen: addrs[1], Peers: peers})
				}
				return u
			})
		})
	}
}

func TestUnicastSendsToAllButItself(t *testing.T) {
	var addrs []netip.AddrPort
	var texts []string
	for range 4 {
		addrs = append(addrs, freeAddr(t, "127.0.0.1"))
		texts = append(texts, addrs[len(addrs)-1].String())
	}
	peers := peersOf(t, texts...)
	var all []*gossip.Unicast
	for _, a := range addrs {
		all = append(all, listenUnicast(t, gossip.UnicastConfig{Listen: a, Peers: peers}))
	}
	if got := all[0].Fanout(); got != 3 {
		t.Errorf("Fanout() = %d, want 3", got)
	}
	if got, want := all[0].String(), "peers "+strings.Join(texts[:3], ", ")+" and 1 more"; got != want {
		t.Errorf("String() = %q, want %q", got, want)
	}
	for i, u := range all {
		if err := u.Send([]byte{byte('a' + i)}); err != nil {
			t.Fatal(err)
		}
	}
	for i, u := range all {
		heard := ""
		for range 3 {
			got, err := nextDatagram(u, 5*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			heard += got
		}
		if want := strings.Replace("abcd", string(rune('a'+i)), "", 1); heard != want {
			t.Errorf("transport %d received %q, want %q", i, heard, want)
		}
	}
}

// A unicast and a multicast transport must be able to use the same port, although the multicast
// socket allows port sharing and the unicast socket does not.
func TestUnicastBesideMulticast(t *testing.T) {
	dst := randomGroup()
	needLoopback(t, dst)
	mine := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), dst.Addr.Port())
	yours := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), dst.Addr.Port())
	u := listenUnicast(t, gossip.UnicastConfig{Listen: mine, Peers: peersOf(t, yours.String())})
	m := openLoopback(t, dst, mine.Addr())
	other := listenUnicast(t, gossip.UnicastConfig{Listen: yours, Peers: peersOf(t, mine.String())})
	if err := m.Send([]byte("to the group")); err != nil {
		t.Fatal(err)
	}
	if err := other.Send([]byte("to one")); err != nil {
		t.Fatal(err)
	}
	if got, err := nextDatagram(u, 5*time.Second); got != "to one" || err != nil {
		t.Errorf("the unicast socket received %q, %v; want \"to one\"", got, err)
	}
	if got, err := nextDatagram(m, 5*time.Second); got != "to the group" || err != nil {
		t.Errorf("the multicast socket received %q, %v; want \"to the group\"", got, err)
	}
}

func TestListenUnicastRejects(t *testing.T) {
	taken := freeAddr(t, "127.0.0.1")
	first := listenUnicast(t, gossip.UnicastConfig{Listen: taken})
	foreign := freeAddr(t, "127.0.0.1")
	c, err := net.ListenPacket("udp4", foreign.String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for addr, want := range map[string]string{
		taken.String():      "another agent on this host uses that address: give one of them",
		foreign.String():    "address already in use",
		"0.0.0.0:4445":      "set gossip.listen to an address of this host",
		"239.1.2.3:4445":    "set gossip.listen to an address of this host",
		"[fe80::1]:4445":    "set gossip.listen to an address of this host",
		"127.0.0.1:0":       "set gossip.listen to an address of this host",
		"203.0.113.7:31234": "cannot assign requested address",
	} {
		t.Run(addr, func(t *testing.T) {
			_, err := gossip.ListenUnicast(gossip.UnicastConfig{Listen: netip.MustParseAddrPort(addr)})
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want an error about %q", err, want)
			}
		})
	}
	if _, err := gossip.ListenUnicast(gossip.UnicastConfig{}); err == nil {
		t.Error("ListenUnicast succeeded without an address")
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	again := listenUnicast(t, gossip.UnicastConfig{Listen: taken}) // Close released the address
	if err := again.Send([]byte("to nobody")); err != nil || again.Fanout() != 0 {
		t.Errorf("without peers: got Send error %v, Fanout %d; want nil, 0", err, again.Fanout())
	}
}

func TestPeerThatCannotBeSentTo(t *testing.T) {
	good, bad := freeAddr(t, "127.0.0.2"), "203.0.113.7:4445" // unreachable from a loopback source
	var log lockedLog
	u := listenUnicast(t, gossip.UnicastConfig{
		Listen: freeAddr(t, "127.0.0.1"), Peers: peersOf(t, bad, good.String()), Log: slog.New(slog.NewTextHandler(&log, nil)),
	})
	for range 3 {
		if err := u.Send([]byte("x")); err != nil {
			t.Errorf("one of two peers is reachable: got %v, want nil", err)
		}
	}
	if logged := log.String(); strings.Count(logged, "\n") != 1 || !strings.Contains(logged, "peers=1 of=2") || !strings.Contains(logged, bad) {
		t.Errorf("got log:\n%s\nwant one line about the unreachable peer", logged)
	}
	u.SetPeers(peersOf(t, bad))
	if err := u.Send([]byte("x")); err == nil || !strings.Contains(err.Error(), bad) {
		t.Errorf("no peer is reachable: got %v, want an error with its address", err)
	}
	u.SetPeers(peersOf(t, good.String()))
	if err := u.Send([]byte("x")); err != nil {
		t.Error(err)
	}
	if logged := log.String(); strings.Count(logged, "\n") != 2 || !strings.Contains(logged, "to all peers again") {
		t.Errorf("got log:\n%s\nwant a second line about the recovery", logged)
	}
}

// lockedLog is a log buffer that is safe for concurrent use.
type lockedLog struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// hangingResolver is a DNS resolver that never responds.
type hangingResolver struct{ queried chan string }

func (s *hangingResolver) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	s.queried <- host
	<-ctx.Done()
	return nil, ctx.Err()
}

func (s *hangingResolver) LookupSRV(ctx context.Context, _, _, name string) (string, []*net.SRV, error) {
	_, err := s.LookupNetIP(ctx, "", name)
	return "", nil, err
}

func TestNoLookupBlocksSendOrClose(t *testing.T) {
	other := freeAddr(t, "127.0.0.2")
	s := &hangingResolver{queried: make(chan string, 4)}
	u := listenUnicast(t, gossip.UnicastConfig{
		Listen: freeAddr(t, "127.0.0.1"), Peers: peersOf(t, "web.example:1", "_a._udp.example", other.String()), Resolver: s,
	})
	end := listenUnicast(t, gossip.UnicastConfig{Listen: other})
	<-s.queried
	<-s.queried // both names are being looked up
	if err := u.Send([]byte("now")); err != nil {
		t.Fatal(err)
	}
	if got, err := nextDatagram(end, 5*time.Second); got != "now" || err != nil {
		t.Errorf("received %q, %v; want \"now\"", got, err)
	}
	closed := make(chan error)
	go func() { closed <- u.Close() }()
	select {
	case err := <-closed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(5 * time.Second):
		t.Error("Close is blocked by DNS lookups")
	}
	u.SetPeers(peersOf(t, "late.example:1"))
	if err := u.Send(nil); !errors.Is(err, net.ErrClosed) || len(s.queried) != 0 {
		t.Errorf("after Close: got Send error %v and %d lookups, want net.ErrClosed and 0", err, len(s.queried))
	}
}

// slowCancelResolver is a DNS resolver that never responds and takes a second to return after it is
// canceled.
type slowCancelResolver struct{ *hangingResolver }

func (s slowCancelResolver) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	defer time.Sleep(time.Second)
	return s.hangingResolver.LookupNetIP(ctx, network, host)
}

func TestCloseWaitsForLookupsToEnd(t *testing.T) {
	listen := freeAddr(t, "127.0.0.1")
	synctest.Test(t, func(t *testing.T) {
		s := slowCancelResolver{&hangingResolver{queried: make(chan string, 2)}}
		u, err := gossip.ListenUnicast(gossip.UnicastConfig{Listen: listen, Peers: peersOf(t, "web.example:1"), Resolver: s})
		if err != nil {
			t.Fatal(err)
		}
		for _, end := range []func(){func() { u.SetPeers(peersOf(t, "www.example:1")) }, func() { _ = u.Close() }} {
			<-s.queried
			before := time.Now()
			end()
			if took := time.Since(before); took != time.Second {
				t.Errorf("waited %v, want 1s for the lookup to return", took)
			}
		}
	})
}

func TestPeersChangeWhileBeatsAreSent(t *testing.T) {
	s := &hangingResolver{queried: make(chan string, 1000)}
	u := listenUnicast(t, gossip.UnicastConfig{Listen: freeAddr(t, "127.0.0.1"), Resolver: s})
	lists := [][]gossip.Peer{
		peersOf(t, "web.example:1", freeAddr(t, "127.0.0.2").String()), peersOf(t, freeAddr(t, "127.0.0.3").String(), "web.example:1"), nil,
	}
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			for j := range 50 {
				if i == 0 {
					u.SetPeers(lists[j%len(lists)])
				}
				if err := u.Send([]byte("x")); err != nil && !errors.Is(err, net.ErrClosed) {
					t.Error(err)
				}
				if n := u.Fanout(); n > 1 || u.String() == "" {
					t.Errorf("%v: got fanout %d, want at most 1", u, n)
				}
			}
			_ = u.Close()
		})
	}
	wg.Wait()
}

func TestUnicastAllocatesNothing(t *testing.T) {
	a, b := freeAddr(t, "127.0.0.1"), freeAddr(t, "127.0.0.1")
	from := listenUnicast(t, gossip.UnicastConfig{Listen: a, Peers: peersOf(t, b.String())})
	to := listenUnicast(t, gossip.UnicastConfig{Listen: b})
	buf, beat := make([]byte, 2048), make([]byte, 300)
	if got := testing.AllocsPerRun(100, func() {
		if err := from.Send(beat); err != nil {
			t.Fatal(err)
		}
		if _, _, err := to.Receive(buf); err != nil {
			t.Fatal(err)
		}
	}); got != 0 {
		t.Errorf("got %v allocations per datagram, want 0", got)
	}
}

func TestPeersByDNS(t *testing.T) {
	server := agenttest.StartNameServer(t)
	one, two := freeAddr(t, "127.0.0.2"), freeAddr(t, "127.0.0.3")
	server.Set("web.example", "127.0.0.2", "2001:db8::2")
	server.Set("two.example", "127.0.0.3")
	server.Set("_backhand._udp.example", fmt.Sprint("web.example:", one.Port()), fmt.Sprint("two.example:", two.Port()))
	for name, tc := range map[string]struct {
		peers []string
		both  bool
	}{
		"A and AAAA records":          {[]string{fmt.Sprintf("web.example.:%d", one.Port())}, false},
		"SRV records":                 {[]string{"_backhand._udp.example."}, true},
		"one of two names is unknown": {[]string{"nobody.example.:1", fmt.Sprintf("two.example.:%d", two.Port()), fmt.Sprintf("web.example.:%d", one.Port())}, true},
	} {
		t.Run(name, func(t *testing.T) {
			u := listenUnicast(t, gossip.UnicastConfig{
				Listen: freeAddr(t, "127.0.0.1"), Peers: peersOf(t, tc.peers...),
			})
			receivers := []*gossip.Unicast{listenUnicast(t, gossip.UnicastConfig{Listen: one})}
			if tc.both {
				receivers = append(receivers, listenUnicast(t, gossip.UnicastConfig{Listen: two}))
			}
			lab.Eventually(t, 10*time.Second, func() error {
				if got := u.Fanout(); got != len(receivers) {
					return fmt.Errorf("%d addresses are known, want %d", got, len(receivers))
				}
				return nil
			})
			if err := u.Send([]byte("by name")); err != nil {
				t.Fatal(err)
			}
			for _, r := range receivers {
				if got, err := nextDatagram(r, 5*time.Second); got != "by name" || err != nil {
					t.Errorf("received %q, %v; want \"by name\"", got, err)
				}
			}
		})
	}
}
