package gossip

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// directSender is a Transport that can also send to a single host, at the transport's own port.
type directSender interface {
	// SendTo is like Send. It returns errors.ErrUnsupported if it cannot reach such an address.
	// A ttl of 0 reaches only this host.
	SendTo(b []byte, to netip.Addr, ttl int) error
}

// groupTransport is a multicast or broadcast Transport that also receives unicast on its port.
type groupTransport interface {
	// ReceiveDirect is like Receive for those datagrams, and may run concurrently with it. It returns
	// errors.ErrUnsupported if the transport was opened without SocketConfig.Direct.
	ReceiveDirect(b []byte) (n int, from netip.AddrPort, err error)
}

// directRoute is the way to one host.
type directRoute struct {
	to  netip.Addr
	via *link // on which the host was heard; may be nil or closed
	ttl int
}

// sendDirect sends a datagram to one accepted host. If the route's link cannot, it uses all others,
// because their ports may differ. It reports no error, because the host may be dead.
func (g *Gossiper) sendDirect(links []*link, b []byte, r directRoute) {
	if isListed(links, r.to) {
		r.ttl = SystemTTL
	}
	if !g.acceptsAddr(r.to) {
		return
	}
	send := func(l *link) bool {
		err := sendTo(l.Transport, b, r.to, r.ttl)
		if err == nil {
			g.counters.sent.Add(1)
		}
		return err == nil
	}
	if slices.Contains(links, r.via) && send(r.via) {
		return
	}
	for _, l := range links {
		send(l)
	}
}

// sendTo sends a datagram to one host, with the TTL if the transport can set it.
func sendTo(t Transport, b []byte, to netip.Addr, ttl int) error {
	if t, ok := t.(directSender); ok {
		return t.SendTo(b, to, ttl)
	}
	return errors.ErrUnsupported
}

// ttlMessage returns the control message that sets the TTL of a datagram for to, or nil.
func ttlMessage(to netip.Addr, ttl int) []byte {
	if ttl <= 0 { // unicast cannot have a TTL of 0
		return nil
	}
	h := unix.Cmsghdr{Level: unix.IPPROTO_IPV6, Type: unix.IPV6_HOPLIMIT}
	if to.Is4() {
		h = unix.Cmsghdr{Level: unix.IPPROTO_IP, Type: unix.IP_TTL}
	}
	const size = 4
	h.SetLen(unix.CmsgLen(size))
	b := make([]byte, unix.CmsgSpace(size))
	_, _ = binary.Encode(b, binary.NativeEndian, h) // b has room
	binary.NativeEndian.PutUint32(b[unix.CmsgLen(0):], uint32(ttl))
	return b
}

// SendTo implements directSender. It never waits: datagrams for dead hosts stay in the socket's
// buffer until address resolution gives up, and must not delay the next beat.
func (s *socketPair) SendTo(b []byte, to netip.Addr, ttl int) error {
	if s.directConn == nil || to.Is4() != s.dst.Addr.Addr().Is4() {
		return errors.ErrUnsupported
	}
	// The kernel ignores the zone unless the address is link-local.
	return sendWithoutWaiting(s.directConn, b, netip.AddrPortFrom(to, s.dst.Addr.Port()), s.ifi.Index, ttl)
}

func sendWithoutWaiting(c *net.UDPConn, b []byte, to netip.AddrPort, zone, ttl int) error {
	a, port := to.Addr(), int(to.Port())
	if ttl == 0 && !isLocalAddr(a) {
		return errors.ErrUnsupported
	}
	var addr unix.Sockaddr = &unix.SockaddrInet6{Port: port, Addr: a.As16(), ZoneId: uint32(zone)}
	if a.Is4() {
		addr = &unix.SockaddrInet4{Port: port, Addr: a.As4()}
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var sendErr error
	err = raw.Control(func(fd uintptr) { sendErr = unix.Sendmsg(int(fd), b, ttlMessage(a, ttl), addr, unix.MSG_DONTWAIT) })
	return errors.Join(err, sendErr)
}

// isLocalAddr reports whether a belongs to this host.
func isLocalAddr(a netip.Addr) bool {
	if a.IsLoopback() {
		return true
	}
	all, _ := listInterfaces() // without the list, nothing is sent
	return slices.ContainsFunc(all, func(ifi hostInterface) bool {
		return slices.ContainsFunc(ifi.addrs, func(p netip.Prefix) bool { return p.Addr() == a })
	})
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
func (u *Unicast) SendTo(b []byte, to netip.Addr, ttl int) error {
	if to.Is4() != u.cfg.Listen.Addr().Is4() {
		return errors.ErrUnsupported
	}
	return sendWithoutWaiting(u.conn, b, netip.AddrPortFrom(to, u.cfg.Listen.Port()), 0, ttl)
}

// SendTo sends a datagram to one host, at the port of the group. It returns errors.ErrUnsupported
// unless the transport was opened with [SocketConfig.Direct].
func (w *Watched) SendTo(b []byte, to netip.Addr, ttl int) error {
	inner, _, _ := w.current()
	return sendTo(inner, b, to, ttl)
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
