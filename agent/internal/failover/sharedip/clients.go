package sharedip

import (
	"net/netip"
	"slices"

	"golang.org/x/net/bpf"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// A standby that has never held an address may have no neighbors, and so no witness to show that it
// is connected while the holder is not. It therefore notes the hosts that look up the address.

const maxClientWitnesses = 2

// sharedAddressFilter is like addressFilter, but also passes other hosts' lookups of a.
func sharedAddressFilter(a netip.Addr) (protocol int, filter []bpf.Instruction) {
	lookup := neighborMessage(ipv6.ICMPTypeNeighborSolicitation, a)
	if a.Is4() {
		lookup = append(addressFields(arpTarget, a), packetField{arpOperation, 2, arpRequest})
	}
	protocol, filter = addressFilter(a)
	return protocol, append(filter, acceptAs(packetLookup, lookup)...)
}

// acceptLookups makes the interface deliver lookups of an IPv6 address that this host does not
// hold, until the socket is closed. After an error, the other witnesses remain.
func (n *neighborConn) acceptLookups() {
	raw, err := n.conn.SyscallConn()
	if err != nil || n.addr.Is4() {
		return
	}
	g := solicitedNodeGroup(n.addr).As16()
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptPacketMreq(int(fd), unix.SOL_PACKET, unix.PACKET_ADD_MEMBERSHIP, &unix.PacketMreq{
			Ifindex: int32(n.ifi.Index), Type: unix.PACKET_MR_MULTICAST,
			Alen: macSize, Address: [8]byte{0x33, 0x33, g[12], g[13], g[14], g[15]},
		})
	})
}

// recordClient stores the sender of a lookup.
func (n *neighborConn) recordClient(head *[packetLookup]byte) {
	a := netip.AddrFrom16([16]byte(head[ipv6Source:]))
	if n.addr.Is4() {
		a = netip.AddrFrom4([4]byte(head[arpSender:]))
	}
	if !a.IsUnspecified() && !slices.Contains(n.clients, a) {
		n.clients = append(n.clients[max(0, len(n.clients)+1-maxClientWitnesses):], a)
	}
}

// clientsOn returns the hosts on a link that last looked up one of the addresses.
func (h *Host) clientsOn(link string, addresses []netip.Addr) (clients []netip.Addr) {
	for _, a := range addresses {
		if n := h.conns[a]; n != nil && n.ifi.Name == link {
			clients = append(clients, n.clients...)
		}
	}
	return clients
}
