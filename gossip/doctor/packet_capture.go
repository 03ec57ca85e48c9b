package doctor

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// packetSniffer is a sniffer that uses AF_PACKET (see packet(7)). It sees incoming packets before
// the firewall and rp_filter do. It does not see outgoing packets.
type packetSniffer struct {
	file *os.File
	dst  netip.AddrPort
	buf  [128]byte // fits the IP header, including IPv4 options, and the UDP header
}

// openSniffer captures UDP datagrams sent to the given address. It requires CAP_NET_RAW.
func openSniffer(ifi string, to netip.AddrPort) (sniffer, error) {
	h, err := net.InterfaceByName(ifi)
	if err != nil {
		return nil, err
	}
	protocol, filter := uint16(unix.ETH_P_IPV6), udpFilterIPv6(to.Port())
	if to.Addr().Is4() {
		protocol, filter = unix.ETH_P_IP, udpFilterIPv4(to.Port())
	}
	// With protocol 0 the socket receives nothing until bound, so the filter is attached in time.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("capture packets on %s: %w", ifi, err)
	}
	if err := errors.Join(attachBPFFilter(fd, filter), unix.Bind(fd, &unix.SockaddrLinklayer{
		Protocol: binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, protocol)), Ifindex: h.Index,
	})); err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("capture packets on %s: %w", ifi, err)
	}
	return &packetSniffer{file: os.NewFile(uintptr(fd), "packets of "+ifi), dst: to}, nil
}

// attachBPFFilter makes the kernel drop all packets on fd that filter does not match.
func attachBPFFilter(fd int, filter []bpf.Instruction) error {
	raw, err := bpf.Assemble(filter)
	if err != nil {
		return err
	}
	program := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		program[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER,
		&unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
}

// udpFilterIPv4 matches IPv4 UDP datagrams to port. Only the first fragment of each matches.
func udpFilterIPv4(port uint16) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: 9, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_UDP, SkipTrue: 6},
		bpf.LoadAbsolute{Off: 6, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 0x1fff, SkipTrue: 4},
		bpf.LoadMemShift{Off: 0},
		bpf.LoadIndirect{Off: 2, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(port), SkipTrue: 1},
		bpf.RetConstant{Val: 128},
		bpf.RetConstant{Val: 0},
	}
}

// udpFilterIPv6 matches IPv6 UDP datagrams to port that have no extension headers.
func udpFilterIPv6(port uint16) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: 6, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_UDP, SkipTrue: 3},
		bpf.LoadAbsolute{Off: 42, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(port), SkipTrue: 1},
		bpf.RetConstant{Val: 128},
		bpf.RetConstant{Val: 0},
	}
}

// nextSender implements sniffer.
func (p *packetSniffer) nextSender() (netip.Addr, error) {
	for {
		n, err := p.file.Read(p.buf[:])
		if err != nil {
			return netip.Addr{}, err
		}
		if from, to := parseIPAddrs(p.buf[:n]); from.IsValid() && to == p.dst.Addr() {
			return from, nil
		}
	}
}

// parseIPAddrs returns the source and destination addresses of an IP packet.
func parseIPAddrs(b []byte) (from, to netip.Addr) {
	switch {
	case len(b) >= 20 && b[0]>>4 == 4:
		return netip.AddrFrom4([4]byte(b[12:16])), netip.AddrFrom4([4]byte(b[16:20]))
	case len(b) >= 40 && b[0]>>4 == 6:
		return netip.AddrFrom16([16]byte(b[8:24])), netip.AddrFrom16([16]byte(b[24:40]))
	}
	return netip.Addr{}, netip.Addr{}
}

// Close implements sniffer.
func (p *packetSniffer) Close() error { return p.file.Close() }
