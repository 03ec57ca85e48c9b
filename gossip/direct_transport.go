package gossip

import (
	"errors"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// directSender is a Transport that can also send to a single host, at the transport's own port.
type directSender interface {
	// SendTo is like Send. It returns errors.ErrUnsupported if it cannot reach such an address.
	SendTo(b []byte, to netip.Addr) error
}

// groupTransport is a multicast or broadcast Transport that also receives unicast on its port.
type groupTransport interface {
	// ReceiveDirect is like Receive for those datagrams, and may run concurrently with it. It returns
	// errors.ErrUnsupported if the transport was opened without SocketConfig.Direct.
	ReceiveDirect(b []byte) (n int, from netip.AddrPort, err error)
}

// sendDirect sends a datagram to one accepted host, on the first of the links that can. It reports
// no error, because the host may be dead.
func (g *Gossiper) sendDirect(links []*link, b []byte, to netip.Addr) {
	if !g.acceptsAddr(to) {
		return
	}
	for _, l := range links {
		if t, ok := l.Transport.(directSender); ok && t.SendTo(b, to) == nil {
			g.counters.sent.Add(1)
			return
		}
	}
}

// SendTo implements directSender. It never waits: datagrams for dead hosts stay in the socket's
// buffer until address resolution gives up, and must not delay the next beat.
func (s *socketPair) SendTo(b []byte, to netip.Addr) error {
	if s.directConn == nil || to.Is4() != s.dst.Addr.Addr().Is4() {
		return errors.ErrUnsupported
	}
	port := int(s.dst.Addr.Port())
	// The kernel ignores the zone unless the address is link-local.
	var addr unix.Sockaddr = &unix.SockaddrInet6{Port: port, Addr: to.As16(), ZoneId: uint32(s.ifi.Index)}
	if to.Is4() {
		addr = &unix.SockaddrInet4{Port: port, Addr: to.As4()}
	}
	raw, err := s.directConn.SyscallConn()
	if err != nil {
		return err
	}
	var sendErr error
	err = raw.Control(func(fd uintptr) { sendErr = unix.Sendto(int(fd), b, syscall.MSG_DONTWAIT, addr) })
	return errors.Join(err, sendErr)
}

// ReceiveDirect implements groupTransport.
func (s *socketPair) ReceiveDirect(b []byte) (int, netip.AddrPort, error) {
	if s.directConn == nil {
		return 0, netip.AddrPort{}, errors.ErrUnsupported
	}
	n, from, err := s.directConn.ReadFromUDPAddrPort(b)
	return n, normalizeAddrPort(from), err
}

// SendTo sends a datagram to one host, at the port on which this transport listens.
func (u *Unicast) SendTo(b []byte, to netip.Addr) error {
	_, err := u.conn.WriteToUDPAddrPort(b, netip.AddrPortFrom(to, u.cfg.Listen.Port()))
	return err
}

// SendTo sends a datagram to one host, at the port of the group. It returns errors.ErrUnsupported
// unless the transport was opened with [SocketConfig.Direct].
func (w *Watched) SendTo(b []byte, to netip.Addr) error {
	inner, _, _ := w.current()
	if t, ok := inner.(directSender); ok {
		return t.SendTo(b, to)
	}
	return errors.ErrUnsupported
}

// ReceiveDirect is like Receive for the datagrams that are sent to this host alone. It returns
// errors.ErrUnsupported unless the transport was opened with [SocketConfig.Direct].
func (w *Watched) ReceiveDirect(b []byte) (int, netip.AddrPort, error) {
	return w.receive(func(inner Transport) (int, netip.AddrPort, error) {
		if t, ok := inner.(groupTransport); ok {
			return t.ReceiveDirect(b)
		}
		return 0, netip.AddrPort{}, errors.ErrUnsupported
	})
}
