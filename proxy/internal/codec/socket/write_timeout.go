package socket

import (
	"net"
	"sync"
	"syscall"
	"time"
)

// WriteTimeout is a write timeout that is extended for as long as the peer makes progress.
//
// A plain deadline would also cut off slow readers: a full send buffer becomes writable only when a
// third of it is free, which can exceed a megabyte. So the acknowledged byte count is polled
// instead. The deadline must be extended before it expires, because afterwards it is unknown how
// much TLS or splice has written.
type WriteTimeout struct {
	nc  net.Conn
	raw syscall.RawConn // the underlying TCP socket; nil if there is none

	mu           sync.Mutex
	active       bool
	timeout      time.Duration
	hardDeadline time.Time // never extend past this; zero means no limit
	deadline     time.Time // the current write deadline
	ackedValid   bool      // bytesAcked was sampled since the last Renew
	bytesAcked   uint64
	timer        *time.Timer
}

// NewWriteTimeout returns an inactive write timeout for nc.
func NewWriteTimeout(nc net.Conn) *WriteTimeout { return &WriteTimeout{nc: nc, raw: rawTCPConn(nc)} }

// UnwrapTCP returns the TCP connection under TLS and other wrappers with a NetConn method, or nil.
func UnwrapTCP(nc net.Conn) *net.TCPConn {
	for {
		switch c := nc.(type) {
		case *net.TCPConn:
			return c
		case interface{ NetConn() net.Conn }:
			nc = c.NetConn()
		default:
			return nil
		}
	}
}

func rawTCPConn(nc net.Conn) syscall.RawConn {
	if c := UnwrapTCP(nc); c != nil {
		if raw, err := c.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}

const checksPerTimeout = 4

// Start activates the timeout. The peer gets idle from each call of Renew, and again whenever it
// has acknowledged minProgressBytes, but never past endBy.
func (p *WriteTimeout) Start(idle time.Duration, endBy time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active = true
	p.timeout = idle
	p.hardDeadline = endBy
	switch every := idle / checksPerTimeout; {
	case p.raw == nil:
	case p.timer == nil:
		p.timer = time.AfterFunc(every, p.checkProgress)
	default:
		p.timer.Reset(every)
	}
}

// Renew restarts the timeout. Call it before each write.
func (p *WriteTimeout) Renew(now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ackedValid = false
	return p.extendDeadline(now)
}

func (p *WriteTimeout) extendDeadline(now time.Time) error {
	p.deadline = now.Add(p.timeout)
	if !p.hardDeadline.IsZero() && p.hardDeadline.Before(p.deadline) {
		p.deadline = p.hardDeadline
	}
	return p.nc.SetWriteDeadline(p.deadline)
}

func (p *WriteTimeout) checkProgress() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.active {
		return
	}
	n := tcpBytesAcked(p.raw)
	switch {
	case !p.ackedValid:
		p.ackedValid, p.bytesAcked = true, n
	case n-p.bytesAcked >= minProgressBytes:
		p.bytesAcked = n
		_ = p.extendDeadline(time.Now())
	}
	p.timer.Reset(p.timeout / checksPerTimeout)
}

// Deadline returns the current write deadline.
func (p *WriteTimeout) Deadline() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.deadline
}

// Stop deactivates the timeout and clears the write deadline.
func (p *WriteTimeout) Stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active = false
	if p.timer != nil {
		p.timer.Stop()
	}
	_ = p.nc.SetWriteDeadline(time.Time{}) // the connection may be closed by now
}

// minProgressBytes is how much a slow reader must accept per timeout period.
const minProgressBytes = 64 << 10
