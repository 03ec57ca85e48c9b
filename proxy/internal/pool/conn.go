package pool

import (
	"crypto/tls"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"backhand/proxy/internal/socket"
)

// Conn is a connection to a member. Who got it from a pool gives it back or drops it.
type Conn struct {
	pool            *Pool
	h2cStream       Stream    // that this is; nil: it is a connection
	uses            int       // requests that went over it before
	idleSince       time.Time // when it became idle
	sentProxyHeader bool      // it began with a PROXY header, and is for one client only
	Tie             *Tie      // to whom it belongs, since somebody has logged in over it; nil: to nobody
	serverName      string    // see Want
	resolved        Lead      // of a connection to a name, not of a stream
	closed          bool      // written under pool.mu
	socket.Stream
	tlsConfig *tls.Config // by which it was made, as Reach has it
	localAddr netip.Addr
	hostDead  atomic.Bool // see hostWatch
}

func newConn(p *Pool, s *Settings, nc net.Conn, w *Want) *Conn {
	c := &Conn{pool: p, sentProxyHeader: w.Header != nil, serverName: w.Name, tlsConfig: s.options.TLS, localAddr: s.localAddr}
	c.Begin(nc)
	c.Reader = c
	c.Least = socket.Ordinary
	return c
}

// Give puts the connection back for the next request. What was sent and received over it is complete.
func (c *Conn) Give(now time.Time) {
	c.uses++
	c.pool.putBack(c, now)
}

// GiveUnused puts a connection back over which nothing went.
func (c *Conn) GiveUnused(now time.Time) {
	if c.h2cStream != nil {
		c.Drop()
	} else {
		c.pool.putBack(c, now)
	}
}

// Drop closes the connection, and lets another be made in its place. It may be called again, and while it is written to.
func (c *Conn) Drop() {
	wasOpen := c.closeKeepingSlot()
	if wasOpen {
		c.pool.releaseSlots(1)
	}
}

// closeKeepingSlot closes the connection, and reports whether it was open.
func (c *Conn) closeKeepingSlot() bool {
	c.pool.mu.Lock()
	open := !c.closed
	c.closed = true
	c.pool.mu.Unlock()
	if open {
		_ = c.Conn().Close() // nothing is to be sent any more
	}
	return open
}

// probeReadTimeout is how long ClosedByPeer looks at a connection that is no socket.
const probeReadTimeout = 50 * time.Microsecond

// ClosedByPeer reports whether the member has closed an idle connection, or sent what nobody asked for, so that it is
// not to be used. On a socket, that costs one system call, and nothing is read.
func (c *Conn) ClosedByPeer() bool {
	if c.Buffered() || c.h2cStream != nil {
		return c.h2cStream == nil
	}
	switch c.Look() {
	case socket.SeenNothing:
		return false
	case socket.SeenData:
		// Below TLS that may be tickets for other sessions, until the first response was read.
		return c.TCP() != nil || c.uses > 0
	case socket.SeenEnd:
		return true
	}
	defer c.ForgetDeadline()
	if err := c.Conn().SetReadDeadline(time.Now().Add(probeReadTimeout)); err != nil {
		return true
	}
	var b [1]byte
	n, err := c.Conn().Read(b[:])
	if t, ok := err.(net.Error); n > 0 || err != nil && !(ok && t.Timeout()) {
		return true
	}
	return c.Conn().SetReadDeadline(time.Time{}) != nil
}

// WasIdle reports whether the member may have closed the connection before it was used, as it may at any time while nothing is
// under way.
func (c *Conn) WasIdle() bool { return c.uses > 0 || !c.idleSince.IsZero() }

// Lasts reports whether the connection may be used once more, be it by one client only.
func (c *Conn) Lasts() bool {
	if c.Tie != nil {
		return c.Tie.Asked
	}
	return !c.sentProxyHeader
}
