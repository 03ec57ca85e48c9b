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
// discovery (RFC 4861, 4862). A BPF filter passes and classifies the packets that concern the
// address, so that nothing but a sender's address is read from them.
type neighborConn struct {
	ifi    *net.Interface
	addr   netip.Addr
	conn   *packet.Conn
	broken bool // the interface went down

	// Set by poll, and cleared by the caller that uses them.
	claimedBy, repliedBy string // MAC addresses
	requested            bool

	clients []netip.Addr // the last hosts that looked up the address, oldest first
}

const (
	macSize    = 6
	arpRequest = 1
	arpReply   = 2
)

var broadcastMAC = bytes.Repeat([]byte{0xff}, macSize)

func openNeighborConn(
	ifi *net.Interface, a netip.Addr, filterFor func(netip.Addr) (protocol int, filter []bpf.Instruction),
) (*neighborConn, error) {
	protocol, instructions := filterFor(a)
	filter, err := bpf.Assemble(append(instructions, bpf.RetConstant{}))
	if err != nil {
		return nil, err
	}
	conn, err := packet.Listen(ifi, packet.Datagram, protocol, &packet.Config{Filter: filter})
	if err != nil {
		return nil, err
	}
	return &neighborConn{ifi: ifi, addr: a, conn: conn}, nil
}

// The filter classifies a packet by the length to which it truncates it.
const (
	packetClaim   = iota + 1 // an ARP request from the address
	packetReply              // an ARP reply from it, or a neighbor advertisement for it
	packetRequest            // a probe for it from a host that can serve

	packetLookup = 24 // any other request for it; long enough to include the sender's address
)

// packetField is a condition on a packet: size bytes at the offset have the value.
type packetField struct {
	offset, size int
	value        uint32
}

func addressFields(offset int, a netip.Addr) (fields []packetField) {
	for word := range slices.Chunk(a.AsSlice(), 4) {
		fields, offset = append(fields, packetField{offset, 4, binary.BigEndian.Uint32(word)}), offset+4
	}
	return fields
}

// acceptAs returns BPF instructions that accept a packet with all the fields, and otherwise go on.
func acceptAs(class uint32, fields []packetField, more ...packetField) (filter []bpf.Instruction) {
	fields = slices.Concat(fields, more)
	for i, f := range fields {
		filter = append(filter, bpf.LoadAbsolute{Off: uint32(f.offset), Size: f.size},
			bpf.JumpIf{Val: f.value, SkipFalse: uint8(2*(len(fields)-i) - 1)})
	}
	return append(filter, bpf.RetConstant{Val: class})
}

// Offsets in an ARP packet.
const (
	arpOperation      = 6
	arpSender         = 14
	arpTargetHardware = 18
	arpTarget         = 24
)

// Offsets in an IPv6 header.
const (
	ipv6PayloadLength = 4
	ipv6NextHeader    = 6
	ipv6Source        = 8
)

// addressFilter returns the protocol and the filter for the on-link packets that concern a.
func addressFilter(a netip.Addr) (protocol int, filter []bpf.Instruction) {
	if a.Is4() {
		return unix.ETH_P_ARP, slices.Concat(
			acceptAs(packetReply, addressFields(arpSender, a), packetField{arpOperation, 2, arpReply}),
			acceptAs(packetClaim, addressFields(arpSender, a)),
			acceptAs(packetRequest, addressFields(arpTarget, a),
				packetField{arpSender, 4, 0}, packetField{arpTargetHardware, 4, 0}))
	}
	probe := append(addressFields(ipv6Source, netip.IPv6Unspecified()), packetField{ipv6PayloadLength, 2, 24})
	return unix.ETH_P_IPV6, slices.Concat(
		acceptAs(packetReply, neighborMessage(ipv6.ICMPTypeNeighborAdvertisement, a)),
		acceptAs(packetRequest, neighborMessage(ipv6.ICMPTypeNeighborSolicitation, a), probe...))
}

// neighborMessage returns the fields of a neighbor discovery message about a.
func neighborMessage(kind ipv6.ICMPType, a netip.Addr) []packetField {
	return append([]packetField{
		{ipv6NextHeader, 2, unix.IPPROTO_ICMPV6<<8 | 255}, // and the hop limit
		{ipv6.HeaderLen, 1, uint32(kind)},
	}, addressFields(ipv6.HeaderLen+8, a)...)
}

// poll records the packets from other hosts that have arrived. It reads the socket directly, so
// that a busy host misses no queued reply.
func (n *neighborConn) poll() {
	raw, err := n.conn.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) {
			var head [packetLookup]byte
			for i := 0; i < 1000 && err == nil; i++ {
				var class int
				var from unix.Sockaddr
				class, from, err = unix.Recvfrom(int(fd), head[:], unix.MSG_DONTWAIT)
				switch l, ok := from.(*unix.SockaddrLinklayer); {
				case !ok || bytes.Equal(l.Addr[:macSize], n.ifi.HardwareAddr):
				case class == packetRequest:
					n.requested = true
				case class == packetLookup:
					n.recordClient(&head)
				default:
					n.claimedBy = net.HardwareAddr(l.Addr[:macSize]).String()
					if class == packetReply {
						n.repliedBy = n.claimedBy
					}
				}
			}
		})
	}
	n.broken = n.broken || (err != nil && !errors.Is(err, unix.EAGAIN))
}

// isBoundTo reports whether the socket still works and is bound to ifi.
func (n *neighborConn) isBoundTo(ifi *net.Interface) bool {
	return !n.broken && n.ifi.Index == ifi.Index && bytes.Equal(n.ifi.HardwareAddr, ifi.HardwareAddr)
}

func (n *neighborConn) close() { _ = n.conn.Close() }

// probe asks who has the address. It sends no source address, so no neighbor cache changes.
//
// A host that cannot serve uses a variant that the kernel replies to just the same, but that makes
// no holder yield: a broadcast target hardware address, or a nonce option (RFC 7527).
func (n *neighborConn) probe(canServe bool) error {
	if n.broken {
		return fmt.Errorf("%s was down, so replies to an address probe would be missed", n.ifi.Name)
	}
	targetHardware, option := make([]byte, macSize), []byte(nil)
	if !canServe {
		const nonce = 14
		targetHardware, option = broadcastMAC, append([]byte{nonce, 1}, n.ifi.HardwareAddr...)
	}
	if n.addr.Is4() {
		return n.sendARP(arpRequest, netip.IPv4Unspecified(), targetHardware)
	}
	return n.sendSolicitation(netip.IPv6Unspecified(), option)
}

// solicit sends an ordinary request for the address, as the kernel would.
func (n *neighborConn) solicit(from netip.Addr) error {
	if n.addr.Is4() {
		return n.sendARP(arpRequest, from, make([]byte, macSize))
	}
	const sourceHardware = 1
	return n.sendSolicitation(from, append([]byte{sourceHardware, 1}, n.ifi.HardwareAddr...))
}

func (n *neighborConn) sendSolicitation(from netip.Addr, option []byte) error {
	a := n.addr.As16()
	body := slices.Concat(make([]byte, 4), a[:], option)
	return n.sendICMP(ipv6.ICMPTypeNeighborSolicitation, from, solicitedNodeGroup(n.addr), body)
}

// solicitedNodeGroup returns the multicast group to which lookups of an IPv6 address are sent.
func solicitedNodeGroup(addr netip.Addr) netip.Addr {
	a := addr.As16()
	return netip.AddrFrom16([16]byte{0xff, 2, 11: 1, 0xff, a[13], a[14], a[15]})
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
	return n.send(broadcastMAC, header, n.ifi.HardwareAddr, sender.AsSlice(), targetHardware, n.addr.AsSlice())
}

func (n *neighborConn) sendICMP(kind ipv6.ICMPType, from, group netip.Addr, body []byte) error {
	return n.sendICMPTo(append([]byte{0x33, 0x33}, group.AsSlice()[12:]...), kind, from, group, body)
}

func (n *neighborConn) sendICMPTo(mac net.HardwareAddr, kind ipv6.ICMPType, from, to netip.Addr, body []byte) error {
	message, err := (&icmp.Message{Type: kind, Body: &icmp.RawBody{Data: body}}).Marshal(icmp.IPv6PseudoHeader(from.AsSlice(), to.AsSlice()))
	if err != nil {
		return err
	}
	header := []byte{6 << 4, 0, 0, 0, 0, byte(len(message)), unix.IPPROTO_ICMPV6, 255}
	return n.send(mac, header, from.AsSlice(), to.AsSlice(), message)
}

func (n *neighborConn) send(to net.HardwareAddr, parts ...[]byte) error {
	_ = n.conn.SetWriteDeadline(time.Now().Add(time.Second))
	_, err := n.conn.WriteTo(slices.Concat(parts...), &packet.Addr{HardwareAddr: to})
	return err
}
