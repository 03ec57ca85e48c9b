package pool

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/proxy/internal/socket"
)

// ErrHostGone ends a connection whose other end does not answer any more: not the server, but its system.
var ErrHostGone = errors.New("the host is unreachable: it has acknowledged no data or probes for 3 s")

// A host that is gone (no power, no network) says nothing. TCP goes on sending for a quarter of an hour. TCP_USER_TIMEOUT
// would end that sooner, but it also ends connections to servers that are busy and read nothing for a while: once their window
// is closed, data wait, though the host answers each probe. What tells them apart is whether something that was sent is
// unanswered. That is looked for once a second, on connections on which somebody has waited for long; on those where nothing
// is under way, the kernel's own probes do it (keepAlive).
const (
	hostCheckInterval        = time.Second
	maxUnackedChecks         = 3  // after the first that finds something unanswered
	maxUnackedChecksSentOnce = 10 // the same while that was sent only once: it may just be lost, and at a closed window the next comes late
)

// deadHostDetector looks after connections to other hosts, until they are closed.
type deadHostDetector struct {
	mu           sync.Mutex
	conns        map[*net.TCPConn]*watchedConn
	timer        *time.Timer // nil until there is one
	timerRunning bool        // it runs
}

// watchedConn is what was seen of one connection.
type watchedConn struct {
	raw           syscall.RawConn
	hostDead      *atomic.Bool // told before it is closed; may be nil
	checkedAt     time.Time
	unackedChecks int // looks in a row since something is unanswered
}

// tcpInfo is what TCP knows of a connection at a moment.
type tcpInfo struct {
	hasUnackedData bool          // data were sent that are not acknowledged
	unackedProbes  int           // of a closed window, that are not answered
	sinceLastSend  time.Duration // since data were sent, or sent again
	sinceLastAck   time.Duration // since the other end has acknowledged anything, a probe included
}

// awaitingAck reports whether something was sent to which no answer came. A window that closes under data has them sent again
// and again, less and less often, and each time acknowledged without being taken: so what counts is which came last.
func (p tcpInfo) awaitingAck() bool {
	return p.unackedProbes > 0 || p.hasUnackedData && p.sinceLastSend < p.sinceLastAck
}

// watch looks after a connection from now on, if it is one to another host. It may be called again.
func (h *deadHostDetector) watch(nc net.Conn, hostDead *atomic.Bool) {
	c := socket.TCPBelow(nc)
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

// checkConns closes connections to hosts that are gone, and forgets those that are closed.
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

// checkDead reports whether the other end is gone.
func (l *watchedConn) checkDead(now time.Time, p tcpInfo) bool {
	acked := p.sinceLastAck < now.Sub(l.checkedAt) // since the last look
	l.checkedAt = now
	switch {
	case !p.awaitingAck():
		l.unackedChecks = 0
		return false
	case acked:
		l.unackedChecks = 0 // what is unanswered was sent since then
	}
	l.unackedChecks++
	repeated := p.unackedProbes > 1 || p.hasUnackedData && p.sinceLastSend < time.Duration(l.unackedChecks-1)*hostCheckInterval
	return l.unackedChecks > maxUnackedChecks && repeated || l.unackedChecks > maxUnackedChecksSentOnce
}

// LookOut has the host at the other end looked after, since somebody waits for it.
func (c *Conn) LookOut() {
	if c.h2cStream == nil { // else it is looked after anyway
		c.pool.set.deadHosts.watch(c.Conn(), &c.hostDead)
	}
}

// WaitedFor is told when the member does not take at once what is written to it.
func (c *Conn) WaitedFor(waiting bool) {
	if waiting {
		c.LookOut()
	}
}

// Cause returns why reading or writing has failed: ErrHostGone, if that is it, or err.
func (c *Conn) Cause(err error) error {
	switch {
	case err == nil, err == socket.ErrNotQuiet: // it was lost while it was idle: the host may be back, and nothing was sent
		return err
	case c.hostDead.Load(), c.h2cStream != nil && c.h2cStream.HostGone(), errors.Is(err, syscall.ETIMEDOUT), errors.Is(err, syscall.EHOSTUNREACH):
		return ErrHostGone
	}
	return err
}
