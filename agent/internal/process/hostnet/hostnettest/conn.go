package hostnettest

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

type listener struct {
	host    *Host
	addr    string
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for !l.closed && len(l.backlog) == 0 {
		l.changed.Wait()
	}
	if l.closed {
		return nil, net.ErrClosed
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	if !l.closed {
		delete(l.host.listeners, l.addr)
	}
	for _, c := range l.backlog {
		c.closeLocked()
	}
	l.closed = true
	l.changed.Broadcast()
	return nil
}

func (l *listener) Addr() net.Addr {
	addr, _ := netip.ParseAddrPort(l.addr) // zero for a Unix socket
	return net.TCPAddrFromAddrPort(addr)
}

// conn is one end of a connection. Its buffer has no limit, so writes never block.
type conn struct {
	host     *Host
	addr     netip.AddrPort
	peer     *conn
	accepted bool // it is the server's end

	changed       *sync.Cond
	received      bytes.Buffer
	readDeadline  time.Time
	closed, reset bool
}

// newConn returns a connection without a peer. The network's lock must be held.
func (h *Host) newConn(addr netip.AddrPort) *conn {
	c := &conn{host: h, addr: addr, changed: sync.NewCond(&h.network.mu)}
	h.network.conns[c] = true
	return c
}

func (c *conn) Read(b []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case c.reset:
			return 0, &net.OpError{Op: "read", Err: syscall.ECONNRESET}
		case !c.readDeadline.IsZero() && !time.Now().Before(c.readDeadline):
			return 0, os.ErrDeadlineExceeded
		case c.host.network.isCut(c.host, c.peer.host):
		case c.received.Len() > 0:
			return c.received.Read(b)
		case c.peer.closed:
			return 0, io.EOF
		}
		c.waitForChange()
	}
}

func (c *conn) waitForChange() {
	if !c.readDeadline.IsZero() { // the clock cannot advance before Wait has blocked
		defer time.AfterFunc(time.Until(c.readDeadline), c.changed.Broadcast).Stop()
	}
	c.changed.Wait()
}

func (c *conn) Write(b []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	switch {
	case c.closed:
		return 0, net.ErrClosed
	case c.reset, c.peer.closed && !c.host.network.isCut(c.host, c.peer.host):
		return 0, &net.OpError{Op: "write", Err: syscall.EPIPE}
	}
	if capture := c.host.network.capture; capture != nil && c.host != c.peer.host {
		capture(c.addr.Addr(), c.peer.addr.Addr(), b)
	}
	c.peer.changed.Broadcast()
	return c.peer.received.Write(b)
}

func (c *conn) Close() error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	c.closed = true
	delete(c.host.network.conns, c)
	c.changed.Broadcast()
	c.peer.changed.Broadcast()
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	c.readDeadline = t
	c.changed.Broadcast()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr             { return net.TCPAddrFromAddrPort(c.peer.addr) }
