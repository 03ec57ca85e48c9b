package memberlist

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	hashicorp "github.com/hashicorp/memberlist"
	"golang.org/x/sys/unix"
)

// receiveBufferSize is the requested size of a UDP socket's buffer: about 8,000 beats.
const receiveBufferSize = 4 << 20

// openSockets opens memberlist's TCP and UDP sockets on one port and the beat socket on another.
// Sockets that Config.Before has at the same address are shared with it until it is closed.
func (t *Transport) openSockets() error {
	var shared Transport // holds the sockets to share
	if b := t.cfg.Before; b != nil && b.cfg.Bind == t.cfg.Bind {
		shared.tcpListener, shared.packetConn = b.tcpListener, b.packetConn
	}
	if b := t.cfg.Before; b != nil && b.beatListenAddr() == t.beatListenAddr() {
		shared.beatConn = b.beatConn
	}
	addr := t.cfg.Bind
	var err error
	t.tcpListener, err = listenTCP(addr, shared.tcpListener)
	if err != nil {
		return fmt.Errorf("memberlist: listen on TCP %v: %w", addr, err)
	}
	t.packetConn, err = listenUDP(addr, shared.packetConn)
	if err != nil {
		t.closeSockets()
		return fmt.Errorf("memberlist: listen on UDP %v: %w", addr, err)
	}
	addr = t.beatListenAddr()
	t.beatConn, err = listenUDP(addr, shared.beatConn)
	if err != nil {
		t.closeSockets()
		return fmt.Errorf("memberlist: listen for beats on %v: %w", addr, err)
	}
	return nil
}

func (t *Transport) beatListenAddr() netip.AddrPort {
	return netip.AddrPortFrom(t.cfg.Bind.Addr(), t.cfg.BeatPort)
}

func (t *Transport) closeSockets() {
	_ = t.tcpListener.Close() // closing these sockets loses no data
	if t.packetConn != nil {
		_ = t.packetConn.Close()
	}
	if t.beatConn != nil {
		_ = t.beatConn.Close()
	}
}

func listenTCP(addr netip.AddrPort, share *net.TCPListener) (*net.TCPListener, error) {
	if share != nil {
		f, err := share.File()
		if err != nil {
			return nil, err
		}
		defer f.Close()
		ln, err := net.FileListener(f)
		if err != nil {
			return nil, err
		}
		return ln.(*net.TCPListener), nil
	}
	ln, err := (&net.ListenConfig{}).Listen(context.Background(), networkName("tcp", addr), addr.String())
	if err != nil {
		return nil, err
	}
	return ln.(*net.TCPListener), nil
}

// listenUDP opens or shares a UDP socket, requesting a buffer for a large cluster's bursts. If the
// kernel grants less, a busy host merely drops more datagrams.
func listenUDP(addr netip.AddrPort, share *net.UDPConn) (*net.UDPConn, error) {
	if share != nil {
		f, err := share.File()
		if err != nil {
			return nil, err
		}
		defer f.Close()
		c, err := net.FilePacketConn(f)
		if err != nil {
			return nil, err
		}
		return c.(*net.UDPConn), nil
	}
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			if unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, receiveBufferSize) != nil {
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, receiveBufferSize)
			}
		})
	}}
	c, err := lc.ListenPacket(context.Background(), networkName("udp", addr), addr.String())
	if err != nil {
		return nil, err
	}
	return c.(*net.UDPConn), nil
}

// networkName returns a network for which 0.0.0.0 is IPv4 only and [::] is dual-stack.
func networkName(protocol string, addr netip.AddrPort) string {
	if addr.Addr().Is4() {
		return protocol + "4"
	}
	return protocol
}

const socketRetryDelay = 100 * time.Millisecond

// readPackets passes datagrams to the library until the socket is closed.
func (t *Transport) readPackets() {
	buf := make([]byte, maxPacketBytes+1)
	for {
		n, from, err := t.packetConn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			t.throttledLog.warn("cannot receive memberlist datagrams; retrying", "err", err)
			t.waitBeforeRetry()
			continue
		}
		t.handlePacket(buf[:n], netip.AddrPortFrom(from.Addr().Unmap(), from.Port()))
	}
}

func (t *Transport) handlePacket(b []byte, from netip.AddrPort) {
	if !t.acceptsAddr(from.Addr()) {
		return // not logged, so that a flood from outside stays cheap
	}
	if err := t.currentFilter().checkPacket(b); err != nil {
		t.throttledLog.warn("dropped datagrams on the memberlist port", "from", from, "err", err)
		return
	}
	t.instance.Load().transport.deliverPacket(&hashicorp.Packet{
		Buf: append([]byte(nil), b...), From: net.UDPAddrFromAddrPort(from), Timestamp: time.Now(),
	})
}

// acceptStreams passes connections to the library until the listener is closed.
func (t *Transport) acceptStreams() {
	for {
		c, err := t.tcpListener.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			t.throttledLog.warn("cannot accept memberlist connections; retrying", "err", err)
			t.waitBeforeRetry()
			continue
		}
		t.handleStream(c)
	}
}

func (t *Transport) handleStream(c *net.TCPConn) {
	from := c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	if !t.acceptsAddr(from) {
		_ = c.Close()
		return
	}
	release := t.connLimiter.acquire(from)
	if release == nil {
		_ = c.Close()
		t.throttledLog.warn("too many concurrent memberlist connections; closing new ones", "from", from,
			"limit", maxInboundConnsPerAddr, "limit_of_all", maxInboundConns)
		return
	}
	t.instance.Load().transport.deliverStream(&trackedConn{
		Conn: c, filter: t.currentFilter(), expectLabel: true, releaseSlot: release,
	})
}

// waitBeforeRetry waits for socketRetryDelay or until the transport is closed.
func (t *Transport) waitBeforeRetry() {
	timer := time.NewTimer(socketRetryDelay)
	defer timer.Stop()
	select {
	case <-t.ctx.Done():
	case <-timer.C:
	}
}
