//go:build linux

package gossip_test

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"backhand/gossip"
	"backhand/gossip/gossiptest/lab"
)

// igmpSniffer captures the IGMP reports that a host sends.
type igmpSniffer struct {
	t  *testing.T
	fd int
}

func newIGMPSniffer(t *testing.T, h *lab.Host) *igmpSniffer {
	t.Helper()
	r := &igmpSniffer{t: t}
	// Packet sockets take the protocol in network byte order. Use ETH_P_ALL, because no other
	// protocol captures outgoing packets.
	all := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	err := h.Do(func() (err error) {
		ifi, err := net.InterfaceByName(h.Dev)
		if err != nil {
			return err
		}
		r.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, int(all))
		if err != nil {
			return err
		}
		return errors.Join(
			unix.Bind(r.fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: ifi.Index}),
			unix.SetsockoptTimeval(r.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 50_000}),
		)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(r.fd) })
	return r
}

// waitForJoin reports whether, within the given time, the host sends an IGMP report to join
// the multicast group.
func (r *igmpSniffer) waitForJoin(group netip.Addr, within time.Duration) bool {
	b := make([]byte, 2048)
	for end := time.Now().Add(within); time.Now().Before(end); {
		n, _, err := unix.Recvfrom(r.fd, b, 0)
		switch {
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR):
		case err != nil:
			r.t.Fatal(err)
		case reportsJoin(b[:n], group):
			return true
		}
	}
	return false
}

// reportsJoin reports whether an IPv4 packet is an IGMPv3 report (RFC 3376, section 4.2) that joins
// the group.
func reportsJoin(b []byte, group netip.Addr) bool {
	const igmp, report, changeToExclude = 2, 0x22, 4
	if len(b) < 20 || b[0]>>4 != 4 || b[9] != igmp {
		return false
	}
	b = b[4*int(b[0]&15):]
	if len(b) < 8 || b[0] != report {
		return false
	}
	for b = b[8:]; len(b) >= 8; b = b[min(len(b), 8+4*int(b[1])+4*int(binary.BigEndian.Uint16(b[2:]))):] {
		if b[0] == changeToExclude && netip.AddrFrom4([4]byte(b[4:8])) == group {
			return true
		}
	}
	return false
}

// Rejoining a multicast group must send an IGMP report, so that switches resume forwarding the
// group.
func TestRejoinIsReported(t *testing.T) {
	h := lab.New(t, 1).Host(1)
	r := newIGMPSniffer(t, h)
	tr := openGroupOnHost(t, h, "239.255.221.20:4445,1", h.Addr)
	group := netip.MustParseAddr("239.255.221.20")
	if !r.waitForJoin(group, 5*time.Second) {
		t.Fatal("the first join was not reported")
	}
	lab.Eventually(t, 15*time.Second, func() error {
		if r.waitForJoin(group, 2*time.Second) {
			return errors.New("the first join is still being reported")
		}
		return nil
	})
	again, ok := tr.(interface{ Rejoin() error })
	if !ok {
		t.Fatal("the transport has no Rejoin method")
	}
	if err := again.Rejoin(); err != nil {
		t.Fatal(err)
	}
	if !r.waitForJoin(group, 5*time.Second) {
		t.Error("Rejoin sent no IGMP report")
	}
	send(t, tr, "still here")
	mustReceive(t, tr, "still here")

	all := openGroupOnHost(t, h, "10.58.4.255:4446", h.Addr)
	if err := all.(interface{ Rejoin() error }).Rejoin(); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("broadcast Rejoin: got %v, want ErrUnsupported", err)
	}
	if err := tr.Close(); err != nil {
		t.Fatal(err)
	}
	if again.Rejoin() == nil {
		t.Error("Rejoin succeeded on a closed socket")
	}
}

// SocketConfig.Way returns a description of the network interface from which beats are sent. The
// description must change when the interface changes, and Way must return an error while the
// interface is unusable.
func TestSendPathOnLabHost(t *testing.T) {
	l := lab.New(t, 1)
	h := l.Host(1)
	way := func() (way string, err error) {
		dst, err := gossip.ParseDestination("239.255.221.20:4445,1")
		if err != nil {
			return "", err
		}
		err = h.Do(func() (err error) {
			way, err = gossip.SocketConfig{Destination: dst, Source: netip.MustParseAddr("10.58.4.1")}.Way()
			return err
		})
		return way, err
	}
	first, err := way()
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		name   string
		change func()
		lost   bool
		same   bool
	}{
		{"down", h.LinkDown, true, false},
		{"up", h.LinkUp, false, true},
		{"cable unplugged", func() { l.Cut(1) }, true, false},
		{"cable plugged in", func() { l.Heal(1) }, false, true},
		{"renamed", func() { h.Rename("lan0") }, false, false},
		{"renamed back", func() { h.Rename("eth0") }, false, true},
		{"gone", h.Unplug, true, false},
		{"replaced", h.Plug, false, false},
		{"address changed", func() { h.Readdress(netip.MustParseAddr("10.58.4.9")) }, true, false},
	} {
		step.change()
		lab.Eventually(t, 5*time.Second, func() error {
			got, err := way()
			if (err != nil) != step.lost || (got == first) != step.same {
				return errors.Join(errors.New(step.name+": "+got), err)
			}
			return nil
		})
	}
}
