package gossip_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest"
)

var loopback = netip.MustParseAddr("127.0.0.1")

// randomGroup returns a random multicast destination with TTL 0, which other tests are unlikely to
// use.
func randomGroup() gossip.Destination {
	addr := netip.AddrFrom4([4]byte{239, 255, byte(rand.IntN(256)), byte(1 + rand.IntN(254))})
	return gossip.Destination{Addr: netip.AddrPortFrom(addr, freePort()), TTL: 0}
}

func broadcastDest() gossip.Destination {
	return gossip.Destination{Addr: netip.AddrPortFrom(netip.MustParseAddr("127.255.255.255"), freePort())}
}

func freePort() uint16 { return uint16(20000 + rand.IntN(12000)) } // below Linux's ephemeral ports

// openLoopback opens a transport for dst on lo.
func openLoopback(t *testing.T, dst gossip.Destination, source netip.Addr) gossip.Transport {
	t.Helper()
	tr, err := gossip.Open(dst, gossip.SocketConfig{Source: source})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tr.Close() })
	return tr
}

// needLoopback skips the test if datagrams to dst do not loop back on lo, as in some sandboxes.
func needLoopback(t *testing.T, dst gossip.Destination) {
	t.Helper()
	tr, err := gossip.Open(dst, gossip.SocketConfig{Source: loopback})
	if err != nil {
		t.Skipf("cannot open %v on lo: %v", dst, err)
	}
	defer tr.Close()
	if err := tr.Send([]byte("?")); err != nil {
		t.Skipf("cannot send to %v on lo: %v", dst, err)
	}
	if _, err := nextDatagram(tr, 2*time.Second); err != nil {
		t.Skipf("datagrams to %v do not loop back on lo", dst)
	}
}

// nextDatagram returns the next datagram. If none comes in time, it closes the transport.
func nextDatagram(tr gossip.Transport, timeout time.Duration) (string, error) {
	timer := time.AfterFunc(timeout, func() { _ = tr.Close() })
	defer timer.Stop()
	b := make([]byte, 2048)
	n, _, err := tr.Receive(b)
	return string(b[:n]), err
}

func TestMulticastOnLoopback(t *testing.T) {
	needLoopback(t, randomGroup())
	for _, source := range []string{"127.0.0.1", "127.0.0.2"} {
		t.Run("from "+source, func(t *testing.T) {
			dst, from := randomGroup(), netip.MustParseAddr(source)
			gossiptest.TestGroup(t, from, func(t *testing.T) gossip.Transport { return openLoopback(t, dst, from) })
		})
	}
}

func TestBroadcastOnLoopback(t *testing.T) {
	needLoopback(t, broadcastDest())
	dst := broadcastDest()
	gossiptest.TestGroup(t, loopback, func(t *testing.T) gossip.Transport { return openLoopback(t, dst, loopback) })
}

func TestSocketsReceiveOnlyTheirDestination(t *testing.T) {
	needLoopback(t, randomGroup())
	needLoopback(t, broadcastDest())
	for name, ours := range map[string]gossip.Destination{"multicast": randomGroup(), "broadcast": broadcastDest()} {
		t.Run(name, func(t *testing.T) {
			listener := openLoopback(t, ours, loopback)
			port := ours.Addr.Port()
			var senders []gossip.Transport
			for range 2 {
				other := randomGroup()
				other.Addr = netip.AddrPortFrom(other.Addr.Addr(), port)
				senders = append(senders, openLoopback(t, other, loopback))
			}
			if name == "multicast" {
				all := gossip.Destination{Addr: netip.AddrPortFrom(netip.MustParseAddr("127.255.255.255"), port)}
				senders = append(senders, openLoopback(t, all, loopback))
			}
			for _, s := range senders {
				if err := s.Send([]byte("not for you, by " + s.String())); err != nil {
					t.Fatal(err)
				}
				if _, err := nextDatagram(s, 5*time.Second); err != nil {
					t.Fatalf("%v did not receive its own datagram: %v", s, err)
				}
			}
			sendUnicast(t, port, "nor this")
			if err := listener.Send([]byte("for you")); err != nil {
				t.Fatal(err)
			}
			if got, err := nextDatagram(listener, 5*time.Second); got != "for you" {
				t.Errorf("got %q, %v; want \"for you\"", got, err)
			}
		})
	}
}

// sendUnicast sends the text in a unicast UDP datagram to the given port.
func sendUnicast(t *testing.T, port uint16, text string) {
	t.Helper()
	c, err := net.Dial("udp4", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

func TestReceiveAllocatesNothing(t *testing.T) {
	dst := randomGroup()
	needLoopback(t, dst)
	tr := openLoopback(t, dst, loopback)
	buf, beat := make([]byte, 2048), make([]byte, 300)
	if got := testing.AllocsPerRun(100, func() {
		if err := tr.Send(beat); err != nil {
			t.Fatal(err)
		}
		if _, _, err := tr.Receive(buf); err != nil {
			t.Fatal(err)
		}
	}); got != 0 {
		t.Errorf("got %v allocations per datagram, want 0", got)
	}
}

func TestOpenRejects(t *testing.T) {
	dst := randomGroup()
	for name, tc := range map[string]struct {
		err  func() error
		want string
	}{
		"no such interface": {func() error {
			_, err := gossip.Open(dst, gossip.SocketConfig{Interface: "nosuch0", Source: loopback})
			return err
		}, `unknown interface "nosuch0": want one of lo 127.0.0.1`},
		"non-local source address": {func() error {
			_, err := gossip.Open(dst, gossip.SocketConfig{Interface: "lo", Source: netip.MustParseAddr("203.0.113.7")})
			return err
		}, "send from 203.0.113.7"},
		"multicast to a broadcast address": {func() error {
			_, err := gossip.ListenMulticast(gossip.SocketConfig{Destination: broadcastDest(), Source: loopback})
			return err
		}, "want a multicast group"},
		"broadcast to a group": {func() error {
			_, err := gossip.ListenBroadcast(gossip.SocketConfig{Destination: dst, Source: loopback})
			return err
		}, "not a multicast group"},
	} {
		t.Run(name, func(t *testing.T) {
			if err := tc.err(); err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%v, want an error about %q", err, tc.want)
			}
		})
	}
	if tr := openLoopback(t, dst, loopback); tr.String() != dst.String() {
		t.Errorf("String() = %q, want %q", tr, dst)
	} else if err := tr.Close(); err != nil || !errors.Is(tr.Send(nil), net.ErrClosed) {
		t.Errorf("Close returned %v, want nil and then net.ErrClosed from Send", err)
	}
}
