package sharedip

import (
	"encoding/binary"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// witnessIdleTimeout is when the sockets for a neighbor that is no longer asked are closed.
const witnessIdleTimeout = 2 * time.Second

type witnessKey struct {
	link string
	addr netip.Addr
}

// witnessConn asks one neighbor for signs of life. It uses packet sockets for pings too, so that
// neither routes nor this host's firewall affect the result.
type witnessConn struct {
	neighbor *neighborConn
	pings    *neighborConn    // nil until the first ping
	mac      net.HardwareAddr // from the last reply
	lastUsed time.Time
}

func (w *witnessConn) close() {
	w.neighbor.close()
	if w.pings != nil {
		w.pings.close()
	}
}

func (h *Host) closeIdleWitnesses() {
	maps.DeleteFunc(h.witnesses, func(_ witnessKey, w *witnessConn) bool {
		unusable := w.neighbor.broken || time.Since(w.lastUsed) > witnessIdleTimeout
		if unusable {
			w.close()
		}
		return unusable
	})
}

// Solicit implements [Network].
func (h *Host) Solicit(link string, from, to netip.Addr, ping bool) error {
	w := h.witnesses[witnessKey{link, to}]
	if w == nil {
		ifi, err := net.InterfaceByName(link)
		if err != nil {
			return err
		}
		n, err := openNeighborConn(ifi, to, addressFilter)
		if err != nil {
			return err
		}
		w = &witnessConn{neighbor: n}
		h.witnesses[witnessKey{link, to}] = w
	}
	w.lastUsed = time.Now()
	err := w.neighbor.solicit(from)
	if ping && w.mac != nil {
		err = errors.Join(err, w.ping(from))
	}
	return err
}

// Replied implements [Network].
func (h *Host) Replied(link string, a netip.Addr) (reply Reply) {
	w := h.witnesses[witnessKey{link, a}]
	if w == nil {
		return NoReply
	}
	if mac, err := net.ParseMAC(w.neighbor.takeReply()); err == nil {
		w.mac, reply = mac, NeighborReply
	}
	if w.pings != nil && w.pings.takeReply() != "" {
		return PingReply
	}
	return reply
}

// takeReply returns the MAC address that has replied since the last call, or "".
func (n *neighborConn) takeReply() (mac string) {
	n.poll()
	mac, n.repliedBy = n.repliedBy, ""
	return mac
}

// ping sends an ICMP echo request.
func (w *witnessConn) ping(from netip.Addr) (err error) {
	to := w.neighbor.addr
	if w.pings == nil {
		w.pings, err = openNeighborConn(w.neighbor.ifi, to, pingReplyFilter)
		if err != nil {
			return err
		}
	}
	if to.Is6() {
		return w.pings.sendICMPTo(w.mac, ipv6.ICMPTypeEchoRequest, from, to, make([]byte, 4))
	}
	const echo, ttl, checksumOffset = byte(ipv4.ICMPTypeEcho), 64, 10
	message := []byte{echo, 0, ^echo, 0xff, 0, 0, 0, 0} // with its checksum
	header := slices.Concat(
		[]byte{0x45, 0, 0, byte(ipv4.HeaderLen + len(message)), 0, 0, 0, 0, ttl, unix.IPPROTO_ICMP, 0, 0},
		from.AsSlice(), to.AsSlice())
	var sum uint32
	for word := range slices.Chunk(header, 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
		sum = sum&0xffff + sum>>16
	}
	binary.BigEndian.PutUint16(header[checksumOffset:], ^uint16(sum))
	return w.pings.send(w.mac, header, message)
}

// pingReplyFilter returns the protocol and the filter for ICMP echo replies from a.
func pingReplyFilter(a netip.Addr) (protocol int, filter []bpf.Instruction) {
	if a.Is6() {
		return unix.ETH_P_IPV6, acceptAs(packetReply, addressFields(ipv6Source, a),
			packetField{ipv6NextHeader, 1, unix.IPPROTO_ICMPV6},
			packetField{ipv6.HeaderLen, 1, uint32(ipv6.ICMPTypeEchoReply)})
	}
	const ipProtocol, source = 9, 12
	return unix.ETH_P_IP, acceptAs(packetReply, addressFields(source, a),
		packetField{ipProtocol, 1, unix.IPPROTO_ICMP},
		packetField{ipv4.HeaderLen, 1, uint32(ipv4.ICMPTypeEchoReply)})
}
