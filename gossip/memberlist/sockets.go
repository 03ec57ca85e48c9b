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

// receiveBufferSize is how many bytes the kernel is asked to keep while we are busy: of beats some 8,000.
const receiveBufferSize = 4 << 20

// openSockets opens the three sockets: memberlist has datagrams and connections on one port, beats come on another. Those that the
// transport before has at the same address are shared with it until it is closed.
func (t *Transport) openSockets() error {
	var shared Transport // whose sockets are those to share
	if b := t.cfg.Before; b != nil && b.cfg.Bind == t.cfg.Bind {
		shared.tcpListener, shared.packetConn = b.tcpListener, b.packetConn
	}
	if b := t.cfg.Before; b != nil && b.beatListenAddr() == t.beatListenAddr() {
		shared.beatConn = b.beatConn
	}
	addr := t.cfg.Bind
	var err error
	if t.tcpListener, err = listenTCP(addr, shared.tcpListener); err != nil {
		return fmt.Errorf("memberlist: listen on TCP %v: %w", addr, err)
	}
	if t.packetConn, err = listenUDP(addr, shared.packetConn); err != nil {
		t.closeSockets()
		return fmt.Errorf("memberlist: listen on UDP %v: %w", addr, err)
	}
	addr = t.beatListenAddr()
	if t.beatConn, err = listenUDP(addr, shared.beatConn); err != nil {
		t.closeSockets()
		return fmt.Errorf("memberlist: listen for beats on %v: %w", addr, err)
	}
	return nil
}

// beatListenAddr is where beats come in.
func (t *Transport) beatListenAddr() netip.AddrPort {
	return netip.AddrPortFrom(t.cfg.Bind.Addr(), t.cfg.BeatPort)
}

func (t *Transport) closeSockets() {
	_ = t.tcpListener.Close() // nothing gets lost by it, here and below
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

// listenUDP asks for a buffer that holds a burst from a large cluster. The system may grant less of it: then more gets lost
// on a busy host, and nothing else.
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

// networkName makes 0.0.0.0 mean IPv4 alone; [::] is both.
func networkName(protocol string, addr netip.AddrPort) string {
	if addr.Addr().Is4() {
		return protocol + "4"
	}
	return protocol
}

// socketRetryDelay is how long we wait after an error of a socket.
const socketRetryDelay = 100 * time.Millisecond

// readPackets hands the library its datagrams until the socket is closed.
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
		return // a flood from outside must cost nothing
	}
	if err := t.currentFilter().checkPacket(b); err != nil {
		t.throttledLog.warn("dropped datagrams on the memberlist port", "from", from, "err", err)
		return
	}
	t.instance.Load().transport.deliverPacket(&hashicorp.Packet{
		Buf: append([]byte(nil), b...), From: net.UDPAddrFromAddrPort(from), Timestamp: time.Now(),
	})
}

// acceptStreams hands the library its connections until the socket is closed.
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
		filteredConn: filteredConn{Conn: c, filter: t.currentFilter(), expectLabel: true}, releaseSlot: release,
	})
}

// waitBeforeRetry waits a moment, or until the transport is closed.
func (t *Transport) waitBeforeRetry() {
	timer := time.NewTimer(socketRetryDelay)
	defer timer.Stop()
	select {
	case <-t.ctx.Done():
	case <-timer.C:
	}
}
