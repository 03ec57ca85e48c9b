package gossip

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// socketBufferSize is the requested size of the kernel's receive buffer: about 8,000 beats.
const socketBufferSize = 4 << 20

// socketPair is the Transport for multicast and broadcast. It receives on a wildcard socket whose
// port all local agents share, and sends from a second socket that is bound to our source address.
type socketPair struct {
	dst      Destination
	ifi      *net.Interface
	recvConn *net.UDPConn
	sendConn *net.UDPConn
	// directConn is bound to the source address and the group's port. It is nil without
	// SocketConfig.Direct.
	directConn *net.UDPConn
	sendOOB    []byte // control message sent with every datagram; may be nil
	recvOOB    []byte // buffer for received control messages; only Receive uses it
}

// Open opens a multicast or broadcast transport, depending on the address of dst.
func Open(dst Destination, cfg SocketConfig) (Transport, error) {
	cfg.Destination = dst
	if dst.Multicast() {
		return ListenMulticast(cfg)
	}
	return ListenBroadcast(cfg)
}

// openSocketPair opens the sockets. The caller sets any multicast options.
func openSocketPair(cfg SocketConfig, w sendPath) (*socketPair, error) {
	dst := cfg.Destination
	all := netip.IPv6Unspecified()
	is4 := dst.Addr.Addr().Is4()
	if is4 {
		all = netip.IPv4Unspecified()
	}
	in, err := listenUDP(netip.AddrPortFrom(all, dst.Addr.Port()), setReuseAddrAndBuffer)
	if err != nil {
		return nil, fmt.Errorf("gossip to %v: listen on port %d: %w", dst, dst.Addr.Port(), err)
	}
	out, err := listenUDP(netip.AddrPortFrom(w.source, 0), nil)
	if err != nil {
		_ = in.Close()
		return nil, fmt.Errorf("gossip to %v: send from %v: %w", dst, w.source, err)
	}
	// The send socket is never read, so minimize its receive buffer.
	_ = out.SetReadBuffer(1)
	s := &socketPair{dst: dst, ifi: w.ifi, recvConn: in, sendConn: out, recvOOB: make([]byte, unix.CmsgSpace(unix.SizeofInet6Pktinfo))}
	if err := newMulticastOptions(in, is4).enablePacketInfo(); err != nil {
		return nil, s.closeWithError("enable packet destination info", err)
	}
	if cfg.Direct {
		s.directConn, err = listenUDP(netip.AddrPortFrom(w.source, dst.Addr.Port()), setReuseAddrAndBuffer)
		if err != nil {
			return nil, s.closeWithError("listen for unicast", err)
		}
	}
	return s, nil
}

// listenUDP opens a socket for the family of addr only; IPv6 sockets are not dual-stack.
func listenUDP(addr netip.AddrPort, control func(network, address string, c syscall.RawConn) error) (*net.UDPConn, error) {
	network := "udp6"
	if addr.Addr().Is4() {
		network = "udp4"
	}
	lc := net.ListenConfig{Control: control}
	c, err := lc.ListenPacket(context.Background(), network, addr.String())
	if err != nil {
		return nil, err
	}
	return c.(*net.UDPConn), nil
}

// setReuseAddrAndBuffer lets local agents share the port, and requests a buffer that holds a burst
// from a large cluster. If the kernel grants less, a busy host merely loses more beats.
func setReuseAddrAndBuffer(_, _ string, c syscall.RawConn) error {
	var err error
	if e := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
		if unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBufferSize) != nil {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, socketBufferSize)
		}
	}); e != nil {
		return e
	}
	return err
}

// closeWithError closes the sockets and returns an error for the failed operation.
func (s *socketPair) closeWithError(op string, err error) error {
	_ = s.Close()
	return fmt.Errorf("gossip to %v: %s on interface %q: %w", s.dst, op, s.ifi.Name, err)
}

// Send implements [Transport].
func (s *socketPair) Send(b []byte) error {
	_, _, err := s.sendConn.WriteMsgUDPAddrPort(b, s.sendOOB, s.dst.Addr)
	return err
}

// Receive implements [Transport]. Only one goroutine may call it at a time.
func (s *socketPair) Receive(b []byte) (int, netip.AddrPort, error) {
	for {
		n, oobn, _, from, err := s.recvConn.ReadMsgUDPAddrPort(b, s.recvOOB)
		if err != nil {
			return 0, netip.AddrPort{}, err
		}
		if s.matchesPacketInfo(s.recvOOB[:oobn]) {
			return n, normalizeAddrPort(from), nil
		}
	}
}

// normalizeAddrPort unmaps an IPv4-mapped address and removes any IPv6 zone.
func normalizeAddrPort(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}

// matchesPacketInfo reports whether a datagram was sent to our destination and arrived on our
// interface. On Linux, a wildcard socket also receives unicast datagrams and those for any group
// joined by any local program (IP_MULTICAST_ALL in ip(7)).
func (s *socketPair) matchesPacketInfo(oob []byte) bool {
	for len(oob) > 0 {
		h, data, rest, err := unix.ParseOneSocketControlMessage(oob)
		switch {
		case err != nil:
			return false
		// struct in_pktinfo: interface, local address and destination, 4 bytes each.
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO && len(data) >= unix.SizeofInet4Pktinfo:
			return s.matchesDestination(netip.AddrFrom4([4]byte(data[8:12])), data[:4])
		// struct in6_pktinfo: destination (16 bytes) and interface (4 bytes).
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO && len(data) >= unix.SizeofInet6Pktinfo:
			return s.matchesDestination(netip.AddrFrom16([16]byte(data[:16])), data[16:20])
		}
		oob = rest
	}
	return false
}

func (s *socketPair) matchesDestination(dst netip.Addr, ifindex []byte) bool {
	index := int(binary.NativeEndian.Uint32(ifindex))
	return dst == s.dst.Addr.Addr() && (index == 0 || index == s.ifi.Index)
}

// Close implements [Transport].
func (s *socketPair) Close() error {
	_ = s.sendConn.Close() // closing twice is not an error,
	_ = s.recvConn.Close() // and closing a datagram socket loses nothing
	if s.directConn != nil {
		_ = s.directConn.Close()
	}
	return nil
}

// String implements [Transport].
func (s *socketPair) String() string { return s.dst.String() }

// ListenMulticast joins the destination group on one interface. Beats are sent on that interface
// with the destination's TTL, and are looped back so that agents on the same host see each other.
func ListenMulticast(cfg SocketConfig) (Transport, error) {
	if !cfg.Destination.Multicast() {
		return nil, fmt.Errorf("gossip to %v: want a multicast group, "+
			"224.0.0.0 to 239.255.255.255 or ff00::/8", cfg.Destination)
	}
	w, err := findSendPath(cfg)
	if err != nil {
		return nil, err
	}
	s, err := openSocketPair(cfg, w)
	if err != nil {
		return nil, err
	}
	addr := cfg.Destination.Addr.Addr()
	if err := newMulticastOptions(s.recvConn, addr.Is4()).JoinGroup(w.ifi, &net.UDPAddr{IP: addr.AsSlice()}); err != nil {
		return nil, s.closeWithError("join the group", err)
	}
	out := newMulticastOptions(s.sendConn, addr.Is4())
	if err := out.SetMulticastInterface(w.ifi); err != nil {
		return nil, s.closeWithError("send to the group", err)
	}
	if err := out.setTTL(cfg.Destination.TTL); err != nil {
		return nil, s.closeWithError("set the TTL", err)
	}
	if err := out.SetMulticastLoopback(true); err != nil {
		return nil, s.closeWithError("enable multicast loopback", err)
	}
	return s, nil
}

// ListenBroadcast opens a broadcast transport, for networks without multicast.
func ListenBroadcast(cfg SocketConfig) (Transport, error) {
	if cfg.Destination.Multicast() {
		return nil, fmt.Errorf("gossip to %v: want a broadcast address, not a multicast group",
			cfg.Destination)
	}
	w, err := findSendPath(cfg)
	if err != nil {
		return nil, err
	}
	s, err := openSocketPair(cfg, w)
	if err != nil {
		return nil, err
	}
	// Pin the interface, or 255.255.255.255 would follow the routing table. Package net has already
	// set SO_BROADCAST.
	s.sendOOB = (&ipv4.ControlMessage{IfIndex: w.ifi.Index}).Marshal()
	return s, nil
}

// Multicast implements loopbackTransport.
func (s *socketPair) Multicast() bool { return s.dst.Multicast() }

// Rejoin implements loopbackTransport. Datagrams that arrive during the call are lost.
func (s *socketPair) Rejoin() error {
	if !s.Multicast() {
		return errors.ErrUnsupported
	}
	addr := s.dst.Addr.Addr()
	o, group := newMulticastOptions(s.recvConn, addr.Is4()), &net.UDPAddr{IP: addr.AsSlice()}
	if err := o.LeaveGroup(s.ifi, group); err != nil {
		return fmt.Errorf("gossip to %v: leave the group: %w", s.dst, err)
	}
	if err := o.JoinGroup(s.ifi, group); err != nil {
		return fmt.Errorf("gossip to %v: rejoin the group: %w", s.dst, err)
	}
	return nil
}

// multicastOptions abstracts over the multicast socket options of IPv4 and IPv6.
type multicastOptions interface {
	JoinGroup(ifi *net.Interface, group net.Addr) error
	LeaveGroup(ifi *net.Interface, group net.Addr) error
	SetMulticastInterface(ifi *net.Interface) error
	SetMulticastLoopback(on bool) error
	setTTL(ttl int) error
	// enablePacketInfo makes the kernel report each datagram's destination and interface.
	enablePacketInfo() error
}

func newMulticastOptions(c *net.UDPConn, is4 bool) multicastOptions {
	if is4 {
		return ipv4Options{ipv4.NewPacketConn(c)}
	}
	return ipv6Options{ipv6.NewPacketConn(c)}
}

type ipv4Options struct{ *ipv4.PacketConn }

func (o ipv4Options) setTTL(ttl int) error { return o.SetMulticastTTL(ttl) }
func (o ipv4Options) enablePacketInfo() error {
	return o.SetControlMessage(ipv4.FlagDst|ipv4.FlagInterface, true)
}

type ipv6Options struct{ *ipv6.PacketConn }

func (o ipv6Options) setTTL(ttl int) error { return o.SetMulticastHopLimit(ttl) }
func (o ipv6Options) enablePacketInfo() error {
	return o.SetControlMessage(ipv6.FlagDst|ipv6.FlagInterface, true)
}
