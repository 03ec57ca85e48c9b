package pool

import (
	"crypto/tls"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"backhand/proxy/internal/codec/socket"
)

// Conn is a connection to a member. The caller must return it to its pool or close it.
type Conn struct {
	pool            *Pool
	h2cStream       Stream // non-nil if this is an HTTP/2 stream, not a connection
	uses            int    // number of earlier requests on the connection
	idleSince       time.Time
	sentProxyHeader bool         // it started with a PROXY header, so it serves only one client
	Pin             *Pin         // non-nil if authentication has pinned it to a client
	QuickProofs     bool         // the agent at its other end has signed with version 2
	serverName      string       // see ConnRequest.ServerName
	resolved        ResolvedAddr // set if the member has a host name; zero for a stream
	arrival         *arrival     // nil if the server's workers are not watched
	server          *server      // arrival.server, or nil
	lastRequest     bool         // the server was asked to close it
	closed          bool         // written under pool.mu
	socket.Stream
	tlsConfig *tls.Config // the Options.TLS with which it was dialed
	localAddr netip.Addr
	hostDead  atomic.Bool // set by deadHostDetector
	hold      hold        // guarded by pool.mu
	queued    *queueEntry // of its request, if that had to wait
}

func newConn(p *Pool, s *Settings, nc net.Conn, w *ConnRequest) *Conn {
	c := &Conn{pool: p, sentProxyHeader: w.ProxyHeader != nil, serverName: w.ServerName, tlsConfig: s.options.TLS, localAddr: s.localAddr}
	c.Init(nc)
	c.WriteObserver = c
	c.MinReadBuffer = socket.DefaultBufferSize
	if c.RoundTripDetectsStale() { // only then does the connection wait without a buffer
		c.MinReadBuffer = 16 << 10 // most pages take one read
	}
	return c
}

// Release returns the connection to the pool after a complete request and response.
func (c *Conn) Release(now time.Time) {
	c.uses++
	c.pool.putBack(c, now)
}

// ReleaseUnused returns a connection on which nothing was sent to the pool.
func (c *Conn) ReleaseUnused(now time.Time) {
	if c.h2cStream != nil {
		c.Drop()
	} else {
		c.pool.putBack(c, now)
	}
}

// Drop closes the connection and frees its pool slot. It is idempotent and may run during a write.
func (c *Conn) Drop() {
	wasOpen := c.closeKeepingSlot()
	if wasOpen {
		c.pool.releaseSlots(1)
	}
}

// closeKeepingSlot closes the connection but not its pool slot, and reports whether it was open.
func (c *Conn) closeKeepingSlot() bool {
	c.pool.mu.Lock()
	open := !c.closed
	c.closed = true
	c.pool.endHold(c)
	c.pool.mu.Unlock()
	if open {
		_ = c.Conn().Close() // there is nothing left to send
		c.arrival.markClosed(false)
	}
	return open
}

// probeReadTimeout is how long ClosedByPeer reads from a connection that is not a socket.
const probeReadTimeout = 50 * time.Microsecond

// ClosedByPeer reports whether an idle connection is unusable because the member closed it or sent
// unsolicited data. On a socket it takes one system call and consumes no data.
func (c *Conn) ClosedByPeer() bool {
	if c.Buffered() || c.h2cStream != nil {
		return c.h2cStream == nil
	}
	switch c.Peek() {
	case socket.PeekEmpty:
		return false
	case socket.PeekData:
		// With TLS, data before the first response may be session tickets.
		return c.TCP() != nil || c.uses > 0 || (c.tlsConfig != nil && c.tlsConfig.SessionTicketsDisabled)
	case socket.PeekClosed:
		return true
	}
	defer c.ForgetDeadline()
	if err := c.Conn().SetReadDeadline(time.Now().Add(probeReadTimeout)); err != nil {
		return true
	}
	var b [1]byte
	n, err := c.Conn().Read(b[:])
	if t, ok := err.(net.Error); n > 0 || (err != nil && !(ok && t.Timeout())) {
		return true
	}
	return c.Conn().SetReadDeadline(time.Time{}) != nil
}

// WasIdle reports whether the connection was reused or idle, so the member may have closed it.
func (c *Conn) WasIdle() bool { return c.uses > 0 || !c.idleSince.IsZero() }

// DecideLastRequest reports whether the next request must be the connection's last, because
// keep-alive is off. The caller should then ask the server to close the connection, so that this
// host does not run out of ports in TIME_WAIT. Connection-based authentication needs keep-alive.
func (c *Conn) DecideLastRequest(now time.Time) bool {
	c.lastRequest = c.Pin == nil && c.h2cStream == nil &&
		(c.pool.settings.Load().IdleTimeout < 0 || (c.server != nil && !c.server.allowsKeepAlive(now)))
	return c.lastRequest
}

// Reusable reports whether the connection can be reused, even if only by one client.
func (c *Conn) Reusable() bool {
	if c.lastRequest {
		return false
	}
	if c.Pin != nil {
		return c.Pin.Challenged
	}
	return !c.sentProxyHeader
}
