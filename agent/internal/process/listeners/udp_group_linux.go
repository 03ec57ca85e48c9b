package listeners

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"syscall"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"backhand/agent/internal/process/upgrade"
)

// groupSize is the number of processes that can serve HTTP/3 on one address at the same time.
const groupSize = 16

// udpGroup is a fixed group of UDP sockets on one address (SO_REUSEPORT), of which each process
// reads one. QUIC connections live in a process, so after an upgrade the old and the new one cannot
// share a socket as they do for TCP.
//
// A connection ID starts with the index of its socket, and a filter in the kernel steers packets by
// it. Every process keeps all sockets open, because closing one would renumber the others. A new
// process inherits them, so it needs no privilege.
type udpGroup struct {
	sockets []*net.UDPConn
	readers []int // by socket, the ID of another process that reads it, or 0
	own     int   // the socket of this process; -1: none
}

// openUDPGroup binds a new group.
func openUDPGroup(address string) (*udpGroup, error) {
	// Without this check, the sockets would join any group of the same user.
	probe, err := net.ListenPacket("udp", address)
	if err != nil {
		return nil, err
	}
	_ = probe.Close()
	g := &udpGroup{readers: make([]int, groupSize), own: -1}
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return control(c, func(fd int) error {
			// Replies need the address to which a packet was sent. quic-go also asks for it, but
			// packets may arrive earlier. One of these fails on an IPv4 socket.
			_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_PKTINFO, 1)
			_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO, 1)
			return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
		})
	}}
	for range groupSize {
		conn, err := lc.ListenPacket(context.Background(), "udp", address)
		if err != nil {
			g.close()
			return nil, err
		}
		g.sockets = append(g.sockets, conn.(*net.UDPConn))
	}
	return g, nil
}

func control(c syscall.RawConn, f func(fd int) error) (err error) {
	ctlErr := c.Control(func(fd uintptr) { err = f(int(fd)) })
	return errors.Join(ctlErr, err)
}

// controlOwn calls f with the descriptor of this process's socket.
func (g *udpGroup) controlOwn(f func(fd int) error) error {
	raw, err := g.sockets[g.own].SyscallConn()
	if err != nil {
		return err
	}
	return control(raw, f)
}

func (g *udpGroup) close() {
	for _, s := range g.sockets {
		_ = s.Close()
	}
}

// forgetExited frees the sockets of processes that have exited, and reports whether there were any.
func (g *udpGroup) forgetExited() (freed bool) {
	for i, pid := range g.readers {
		if pid != 0 && upgrade.HasExited(pid) {
			g.readers[i], freed = 0, true
		}
	}
	return freed
}

// isShared reports whether another process reads one of the sockets.
func (g *udpGroup) isShared() bool { return slices.Max(g.readers) > 0 }

var errNoFreeSocket = errors.New("all sockets belong to old processes that still have requests")

// claim chooses a socket for this process, unless it has one, and steers new connections to it.
func (g *udpGroup) claim() error {
	if g.own < 0 {
		g.own = slices.Index(g.readers, 0)
		if g.own < 0 {
			return errNoFreeSocket
		}
	}
	return g.steer()
}

// steer replaces the group's filter.
func (g *udpGroup) steer() error {
	raw, err := bpf.Assemble(steeringProgram(g.own, g.readers))
	if err != nil {
		return err
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, in := range raw {
		filter[i] = unix.SockFilter{Code: in.Op, Jt: in.Jt, Jf: in.Jf, K: in.K}
	}
	return g.controlOwn(func(fd int) error {
		program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		return os.NewSyscallError("attaching the packet filter",
			unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_CBPF, program))
	})
}

// connectionIDLength is that of [proxy.Server.ServeHTTP3]. A client's own choice is always longer.
const connectionIDLength = 7

// steeringProgram returns the filter that picks a socket for a QUIC packet (RFC 8999, section 5).
// Packets for the connections of other running processes go to their sockets. All others go to own,
// which accepts them or sends a stateless reset.
func steeringProgram(own int, readers []int) []bpf.Instruction {
	toOwn := bpf.RetConstant{Val: uint32(own)}
	program := []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtLen}, // a load beyond the end would choose socket 0
		bpf.JumpIf{Cond: bpf.JumpGreaterThan, Val: connectionIDLength, SkipTrue: 1},
		toOwn,
		bpf.LoadAbsolute{Off: 0, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 0x80, SkipTrue: 2},
		bpf.LoadAbsolute{Off: 1, Size: 1}, // a short header
		bpf.Jump{Skip: 4},
		bpf.LoadAbsolute{Off: 5, Size: 1}, // a long header
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: connectionIDLength, SkipTrue: 1},
		toOwn,
		bpf.LoadAbsolute{Off: 6, Size: 1},
	}
	for i, pid := range readers {
		if pid != 0 {
			program = append(program,
				bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(i), SkipFalse: 1}, bpf.RetConstant{Val: uint32(i)})
		}
	}
	return append(program, toOwn)
}

// Sizes of the socket buffers in bytes: what quic-go asks for, and below what bursts lose packets.
const (
	wantedUDPBuffer = 7 << 20
	minUDPBuffer    = 2 << 20
)

// growBuffers enlarges the buffers of this process's socket, and returns the smaller size.
func (g *udpGroup) growBuffers() (size int) {
	size = wantedUDPBuffer
	_ = g.controlOwn(func(fd int) error {
		for option, force := range map[int]int{unix.SO_RCVBUF: unix.SO_RCVBUFFORCE, unix.SO_SNDBUF: unix.SO_SNDBUFFORCE} {
			if unix.SetsockoptInt(fd, unix.SOL_SOCKET, force, wantedUDPBuffer) != nil { // needs CAP_NET_ADMIN
				_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, wantedUDPBuffer)
			}
			if n, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, option); err == nil {
				size = min(size, n/2) // the kernel doubles it
			}
		}
		return nil
	})
	return size
}

func udpSocketName(key string, i int) string { return fmt.Sprint("http3 ", key, " ", i) }

// handOver adds the sockets to e, and returns who reads them.
func (g *udpGroup) handOver(e *upgrade.Handover, key string) (readers []int) {
	for i, s := range g.sockets {
		e.PutFile(udpSocketName(key, i), s)
	}
	readers = slices.Clone(g.readers)
	if g.own >= 0 {
		readers[g.own] = os.Getpid()
	}
	return readers
}

// takeOverUDPGroup returns the group that handOver added to e, or nil if it is incomplete.
func takeOverUDPGroup(e *upgrade.Handover, key string, readers []int) *udpGroup {
	g := &udpGroup{readers: readers, own: -1}
	for i := range readers {
		if conn := e.TakeUDPConn(udpSocketName(key, i)); conn != nil {
			g.sockets = append(g.sockets, conn)
		}
	}
	if len(readers) == 0 || len(g.sockets) < len(readers) {
		g.close()
		return nil
	}
	return g
}
