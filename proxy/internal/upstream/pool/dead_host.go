package pool

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/proxy/internal/codec/socket"
)

// ErrHostGone means that the peer's host, not just its server process, has stopped responding.
var ErrHostGone = errors.New("the host is unreachable: it has acknowledged no data or probes for 3 s")

// A host without power or network sends nothing, and TCP retransmits for 15 minutes.
// TCP_USER_TIMEOUT would give up sooner, but it also kills connections to busy servers that stop
// reading, although they acknowledge every zero-window probe. The difference is whether something
// that was sent remains unacknowledged. That is checked every second on connections that have been
// waited on for long. Idle connections rely on TCP keep-alive (see tcpKeepAlive).
const (
	hostCheckInterval = time.Second
	maxUnackedChecks  = 3 // checks after the first that finds unacknowledged data
	// The limit if nothing was retransmitted yet: the packet may simply be lost, and the next
	// zero-window probe can be far off.
	maxUnackedChecksSentOnce = 10
)

// deadHostDetector monitors connections to remote hosts until they are closed.
type deadHostDetector struct {
	mu           sync.Mutex
	conns        map[*net.TCPConn]*watchedConn
	timer        *time.Timer // created on first use
	timerRunning bool
}

type watchedConn struct {
	raw           syscall.RawConn
	hostDead      *atomic.Bool // set before the connection is closed; may be nil
	checkedAt     time.Time
	unackedChecks int // consecutive checks that found something unacknowledged
}

// tcpInfo is a snapshot of a connection's TCP_INFO.
type tcpInfo struct {
	hasUnackedData bool
	unackedProbes  int           // zero-window probes
	sinceLastSend  time.Duration // includes retransmissions
	sinceLastAck   time.Duration // includes acknowledgments of probes
}

// awaitingAck reports whether the last data or probe is unacknowledged. Data sent into a window
// that closes is retransmitted with backoff, and acknowledged each time without being accepted, so
// what matters is whether the last event was a send or an ACK.
func (p tcpInfo) awaitingAck() bool {
	return p.unackedProbes > 0 || (p.hasUnackedData && p.sinceLastSend < p.sinceLastAck)
}

// watch starts monitoring a connection if its peer is a remote host. It may be called repeatedly.
func (h *deadHostDetector) watch(nc net.Conn, hostDead *atomic.Bool) {
	c := socket.UnwrapTCP(nc)
	if c == nil || !hasTCPInfo {
		return
	}
	if to, ok := c.RemoteAddr().(*net.TCPAddr); !ok || to.IP.IsLoopback() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.conns[c]; l != nil {
		l.hostDead = hostDead
		return
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	if h.conns == nil {
		h.conns = map[*net.TCPConn]*watchedConn{}
	}
	h.conns[c] = &watchedConn{raw: raw, hostDead: hostDead}
	switch {
	case h.timerRunning:
	case h.timer == nil:
		h.timer = time.AfterFunc(hostCheckInterval, h.checkConns)
	default:
		h.timer.Reset(hostCheckInterval)
	}
	h.timerRunning = true
}

// checkConns closes connections to dead hosts and stops monitoring closed connections.
func (h *deadHostDetector) checkConns() {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	for c, l := range h.conns {
		p, open := readTCPInfo(l.raw)
		if open && !l.checkDead(now, p) {
			continue
		}
		delete(h.conns, c)
		if open {
			if l.hostDead != nil {
				l.hostDead.Store(true)
			}
			_ = c.Close()
		}
	}
	h.timerRunning = len(h.conns) > 0
	if h.timerRunning {
		h.timer.Reset(hostCheckInterval)
	}
}

// checkDead records a sample and reports whether the peer's host is dead.
func (l *watchedConn) checkDead(now time.Time, p tcpInfo) bool {
	acked := p.sinceLastAck < now.Sub(l.checkedAt) // an ACK arrived since the last check
	l.checkedAt = now
	switch {
	case !p.awaitingAck():
		l.unackedChecks = 0
		return false
	case acked:
		l.unackedChecks = 0 // the unacknowledged data is newer than that ACK
	}
	l.unackedChecks++
	repeated := p.unackedProbes > 1 || (p.hasUnackedData && p.sinceLastSend < time.Duration(l.unackedChecks-1)*hostCheckInterval)
	return (l.unackedChecks > maxUnackedChecks && repeated) || l.unackedChecks > maxUnackedChecksSentOnce
}

// WatchHost starts dead host detection for the connection. Call it before a long wait.
func (c *Conn) WatchHost() {
	if c.h2cStream == nil { // a stream's connection is always monitored
		c.pool.set.deadHosts.watch(c.Conn(), &c.hostDead)
	}
}

// SetWriteBlocked starts dead host detection when a write to the member blocks.
func (c *Conn) SetWriteBlocked(waiting bool) {
	if waiting {
		c.WatchHost()
	}
}

// Cause returns ErrHostGone if a read or write failed because the host is dead, and otherwise err.
func (c *Conn) Cause(err error) error {
	switch {
	// If the connection was lost while idle, nothing was sent and the host may be back.
	case err == nil, err == socket.ErrStaleConn:
		return err
	case c.hostDead.Load(), c.h2cStream != nil && c.h2cStream.HostGone(), errors.Is(err, syscall.ETIMEDOUT), errors.Is(err, syscall.EHOSTUNREACH):
		return ErrHostGone
	}
	return err
}
