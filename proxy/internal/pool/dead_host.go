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
	lookForHosts = time.Second
	looksInVain  = 3  // after the first that finds something unanswered
	looksForOne  = 10 // the same while that was sent only once: it may just be lost, and at a closed window the next comes late
)

// hostWatch looks after connections to other hosts, until they are closed.
type hostWatch struct {
	mu    sync.Mutex
	conns map[*net.TCPConn]*hostLook
	timer *time.Timer // nil until there is one
	on    bool        // it runs
}

// hostLook is what was seen of one connection.
type hostLook struct {
	raw    syscall.RawConn
	gone   *atomic.Bool // told before it is closed; may be nil
	looked time.Time
	vain   int // looks in a row since something is unanswered
}

// pulse is what TCP knows of a connection at a moment.
type pulse struct {
	underWay bool          // data were sent that are not acknowledged
	probes   int           // of a closed window, that are not answered
	sent     time.Duration // since data were sent, or sent again
	heard    time.Duration // since the other end has acknowledged anything, a probe included
}

// unanswered reports whether something was sent to which no answer came. A window that closes under data has them sent again
// and again, less and less often, and each time acknowledged without being taken: so what counts is which came last.
func (p pulse) unanswered() bool { return p.probes > 0 || p.underWay && p.sent < p.heard }

// watch looks after a connection from now on, if it is one to another host. It may be called again.
func (h *hostWatch) watch(nc net.Conn, gone *atomic.Bool) {
	c := socket.TCPBelow(nc)
	if c == nil || !canFeelPulse {
		return
	}
	if to, ok := c.RemoteAddr().(*net.TCPAddr); !ok || to.IP.IsLoopback() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.conns[c]; l != nil {
		l.gone = gone
		return
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	if h.conns == nil {
		h.conns = map[*net.TCPConn]*hostLook{}
	}
	h.conns[c] = &hostLook{raw: raw, gone: gone}
	switch {
	case h.on:
	case h.timer == nil:
		h.timer = time.AfterFunc(lookForHosts, h.look)
	default:
		h.timer.Reset(lookForHosts)
	}
	h.on = true
}

// look closes connections to hosts that are gone, and forgets those that are closed.
func (h *hostWatch) look() {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	for c, l := range h.conns {
		p, open := feelPulse(l.raw)
		if open && !l.note(now, p) {
			continue
		}
		delete(h.conns, c)
		if open {
			if l.gone != nil {
				l.gone.Store(true)
			}
			_ = c.Close()
		}
	}
	h.on = len(h.conns) > 0
	if h.on {
		h.timer.Reset(lookForHosts)
	}
}

// note reports whether the other end is gone.
func (l *hostLook) note(now time.Time, p pulse) bool {
	heard := p.heard < now.Sub(l.looked) // since the last look
	l.looked = now
	switch {
	case !p.unanswered():
		l.vain = 0
		return false
	case heard:
		l.vain = 0 // what is unanswered was sent since then
	}
	l.vain++
	repeated := p.probes > 1 || p.underWay && p.sent < time.Duration(l.vain-1)*lookForHosts
	return l.vain > looksInVain && repeated || l.vain > looksForOne
}

// LookOut has the host at the other end looked after, since somebody waits for it.
func (c *Conn) LookOut() {
	if c.h2c == nil { // else it is looked after anyway
		c.pool.all.hosts.watch(c.Conn(), &c.gone)
	}
}

// WaitedFor is told when the member does not take at once what is written to it.
func (c *Conn) WaitedFor(yes bool) {
	if yes {
		c.LookOut()
	}
}

// Cause returns why reading or writing has failed: ErrHostGone, if that is it, or err.
func (c *Conn) Cause(err error) error {
	switch {
	case err == nil, err == socket.ErrNotQuiet: // it was lost while it was idle: the host may be back, and nothing was sent
		return err
	case c.gone.Load(), c.h2c != nil && c.h2c.HostGone(), errors.Is(err, syscall.ETIMEDOUT), errors.Is(err, syscall.EHOSTUNREACH):
		return ErrHostGone
	}
	return err
}
