package sharedip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// neighborConn probes for and announces one address on a link, using ARP (RFC 5227) or neighbor
// discovery (RFC 4861, 4862). Incoming packets are not parsed: a BPF filter passes only those that
// claim the address.
type neighborConn struct {
	ifi    *net.Interface
	addr   netip.Addr
	conn   *packet.Conn
	broken bool // the interface went down
}

const (
	macSize    = 6
	arpRequest = 1
	arpReply   = 2
)

func openNeighborConn(ifi *net.Interface, a netip.Addr) (*neighborConn, error) {
	protocol := unix.ETH_P_IPV6
	if a.Is4() {
		protocol = unix.ETH_P_ARP
	}
	filter, err := bpf.Assemble(addressFilter(a))
	if err != nil {
		return nil, err
	}
	conn, err := packet.Listen(ifi, packet.Datagram, protocol, &packet.Config{Filter: filter})
	if err != nil {
		return nil, err
	}
	return &neighborConn{ifi: ifi, addr: a, conn: conn}, nil
}

// addressFilter returns a BPF filter for ARP packets with sender a, or for on-link neighbor
// advertisements with target a.
func addressFilter(a netip.Addr) (filter []bpf.Instruction) {
	want := func(at, size int, value uint32) {
		filter = append(filter, bpf.LoadAbsolute{Off: uint32(at), Size: size}, bpf.JumpIf{Val: value, SkipTrue: 1}, bpf.RetConstant{})
	}
	at := 8 + macSize
	if a.Is6() {
		want(6, 2, unix.IPPROTO_ICMPV6<<8|255) // next header, hop limit
		want(ipv6.HeaderLen, 1, uint32(ipv6.ICMPTypeNeighborAdvertisement))
		at = ipv6.HeaderLen + 8
	}
	for word := range slices.Chunk(a.AsSlice(), 4) {
		want(at, 4, binary.BigEndian.Uint32(word))
		at += 4
	}
	return append(filter, bpf.RetConstant{Val: 1})
}

// readConflict returns the MAC address of another host that has claimed the address since the last
// call, or "". It polls the socket directly, so that a busy host misses no queued reply.
func (n *neighborConn) readConflict() (mac string) {
	raw, err := n.conn.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) {
			for i := 0; i < 1000 && err == nil; i++ {
				var from unix.Sockaddr
				_, from, err = unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_DONTWAIT)
				if l, ok := from.(*unix.SockaddrLinklayer); ok && !bytes.Equal(l.Addr[:macSize], n.ifi.HardwareAddr) {
					mac = net.HardwareAddr(l.Addr[:macSize]).String()
				}
			}
		})
	}
	n.broken = n.broken || err != nil && !errors.Is(err, unix.EAGAIN)
	return mac
}

// isBoundTo reports whether the socket still works and is bound to ifi.
func (n *neighborConn) isBoundTo(ifi *net.Interface) bool {
	return !n.broken && n.ifi.Index == ifi.Index && bytes.Equal(n.ifi.HardwareAddr, ifi.HardwareAddr)
}

func (n *neighborConn) close() { _ = n.conn.Close() }

// probe asks who has the address. It sends no source address, so no neighbor cache changes.
func (n *neighborConn) probe() error {
	if n.broken {
		return fmt.Errorf("%s was down, so replies to an address probe would be missed", n.ifi.Name)
	}
	if n.addr.Is4() {
		return n.sendARP(arpRequest, netip.IPv4Unspecified(), make([]byte, macSize))
	}
	a := n.addr.As16()
	solicited := netip.AddrFrom16([16]byte{0xff, 2, 11: 1, 0xff, a[13], a[14], a[15]})
	return n.sendICMP(ipv6.ICMPTypeNeighborSolicitation, netip.IPv6Unspecified(), solicited, slices.Concat(make([]byte, 4), a[:]))
}

func (n *neighborConn) announce() error {
	if n.addr.Is4() { // some hosts accept only gratuitous requests, others only replies
		return errors.Join(n.sendARP(arpRequest, n.addr, make([]byte, macSize)), n.sendARP(arpReply, n.addr, n.ifi.HardwareAddr))
	}
	const override, targetHardware = 0x20, 2
	body := slices.Concat([]byte{override, 0, 0, 0}, n.addr.AsSlice(), []byte{targetHardware, 1}, []byte(n.ifi.HardwareAddr))
	return n.sendICMP(ipv6.ICMPTypeNeighborAdvertisement, n.addr, netip.IPv6LinkLocalAllNodes(), body)
}

func (n *neighborConn) sendARP(operation byte, sender netip.Addr, targetHardware []byte) error {
	header := []byte{0, 1, 8, 0, macSize, 4, 0, operation} // Ethernet, IPv4
	return n.send(bytes.Repeat([]byte{0xff}, macSize), header, n.ifi.HardwareAddr, sender.AsSlice(), targetHardware, n.addr.AsSlice())
}

func (n *neighborConn) sendICMP(kind ipv6.ICMPType, from, group netip.Addr, body []byte) error {
	message, err := (&icmp.Message{Type: kind, Body: &icmp.RawBody{Data: body}}).Marshal(icmp.IPv6PseudoHeader(from.AsSlice(), group.AsSlice()))
	if err != nil {
		return err
	}
	header := []byte{6 << 4, 0, 0, 0, 0, byte(len(message)), unix.IPPROTO_ICMPV6, 255}
	return n.send(append([]byte{0x33, 0x33}, group.AsSlice()[12:]...), header, from.AsSlice(), group.AsSlice(), message)
}

func (n *neighborConn) send(to net.HardwareAddr, parts ...[]byte) error {
	_ = n.conn.SetWriteDeadline(time.Now().Add(time.Second))
	_, err := n.conn.WriteTo(slices.Concat(parts...), &packet.Addr{HardwareAddr: to})
	return err
}
