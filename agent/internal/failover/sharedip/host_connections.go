package sharedip

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// unfinishedStates are the TCP states in which a client may still expect data.
var unfinishedStates = []uint8{
	netlink.TCP_SYN_RECV, netlink.TCP_ESTABLISHED, netlink.TCP_FIN_WAIT1, netlink.TCP_CLOSE_WAIT, netlink.TCP_LAST_ACK,
}

// connectionsAt returns the unfinished TCP connections that have the local address a.
func connectionsAt(a netip.Addr) (found []*netlink.Socket) {
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} { // an IPv6 socket can accept IPv4 clients
		all, _ := netlink.SocketDiagTCP(family) // IPv6 may be disabled, and a part of the list still helps
		for _, s := range all {
			if toAddr(s.ID.Source) == a && slices.Contains(unfinishedStates, s.State) {
				found = append(found, s)
			}
		}
	}
	return found
}

// Clients implements [Network].
func (h *Host) Clients(a netip.Addr) map[netip.AddrPort]bool {
	clients := map[netip.AddrPort]bool{}
	for _, s := range connectionsAt(a) {
		clients[netip.AddrPortFrom(toAddr(s.ID.Destination), s.ID.DestinationPort)] = true
	}
	return clients
}

// ResetClients implements [Network].
func (h *Host) ResetClients(a netip.Addr) error {
	for _, s := range connectionsAt(a) {
		if err := destroySocket(s); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ESTALE) {
			return err
		}
	}
	return nil
}

// destroySocket makes the kernel reset a connection. netlink.SocketDestroy supports only IPv4.
func destroySocket(s *netlink.Socket) error {
	var local, remote [16]byte
	if s.Family == unix.AF_INET {
		copy(local[:], s.ID.Source.To4())
		copy(remote[:], s.ID.Destination.To4())
	} else {
		local, remote = [16]byte(s.ID.Source), [16]byte(s.ID.Destination)
	}
	// struct inet_diag_req_v2; see sock_diag(7).
	b := []byte{s.Family, unix.IPPROTO_TCP, 0, 0, 0, 0, 0, 0}
	b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(b, s.ID.SourcePort), s.ID.DestinationPort)
	b = append(append(b, local[:]...), remote[:]...)
	for _, word := range []uint32{s.ID.Interface, s.ID.Cookie[0], s.ID.Cookie[1]} {
		b = binary.NativeEndian.AppendUint32(b, word)
	}
	req := nl.NewNetlinkRequest(nl.SOCK_DESTROY, unix.NLM_F_ACK)
	req.AddRawData(b)
	_, err := req.Execute(unix.NETLINK_INET_DIAG, 0)
	return err
}
