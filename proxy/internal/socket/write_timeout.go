package socket

import (
	"net"
	"sync"
	"syscall"
	"time"
)

// Patience gives the other end of a connection time for what is written to it, and cuts off who takes too little.
//
// A deadline alone would cut off the slow, too: once the kernel's buffer is full, it says that there is room only when a
// third of it is free, and that may be more than a megabyte. So it is looked for what the other end has acknowledged. A
// deadline cannot be moved when it has passed: of TLS, and of what is spliced, nobody knows then what was written.
type Patience struct {
	nc  net.Conn
	raw syscall.RawConn // of the socket below; nil: it is none of TCP

	mu           sync.Mutex
	active       bool
	timeout      time.Duration
	hardDeadline time.Time // when the time ends in any case; zero: never
	deadline     time.Time // the deadline as it is set
	ackedValid   bool      // acked was looked for since the deadline was set
	bytesAcked   uint64
	timer        *time.Timer
}

// NewPatience returns one that does not count yet.
func NewPatience(nc net.Conn) *Patience { return &Patience{nc: nc, raw: rawTCPConn(nc)} }

// TCPBelow returns the TCP connection below TLS, and below whatever else has the method NetConn; nil if there is none.
func TCPBelow(nc net.Conn) *net.TCPConn {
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

// rawTCPConn returns the TCP socket of a connection, or nil.
func rawTCPConn(nc net.Conn) syscall.RawConn {
	if c := TCPBelow(nc); c != nil {
		if raw, err := c.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}

// checksPerTimeout is how often is looked while the other end has time.
const checksPerTimeout = 4

// Begin starts to count: from each call of Renew, the other end has that time for what is written, and again whenever it
// has taken slowPart.
func (p *Patience) Begin(idle time.Duration, endBy time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active, p.timeout, p.hardDeadline = true, idle, endBy
	switch every := idle / checksPerTimeout; {
	case p.raw == nil:
	case p.timer == nil:
		p.timer = time.AfterFunc(every, p.checkProgress)
	default:
		p.timer.Reset(every)
	}
}

// Renew says that something else is about to be written.
func (p *Patience) Renew(now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ackedValid = false
	return p.extendDeadline(now)
}

func (p *Patience) extendDeadline(now time.Time) error {
	p.deadline = now.Add(p.timeout)
	if !p.hardDeadline.IsZero() && p.hardDeadline.Before(p.deadline) {
		p.deadline = p.hardDeadline
	}
	return p.nc.SetWriteDeadline(p.deadline)
}

func (p *Patience) checkProgress() {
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

// Deadline returns when the other end's time ends.
func (p *Patience) Deadline() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.deadline
}

// End stops counting.
func (p *Patience) End() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active = false
	if p.timer != nil {
		p.timer.Stop()
	}
	_ = p.nc.SetWriteDeadline(time.Time{}) // it may be closed by now
}

// minProgressBytes is how much one who reads slowly must take within the time that he has, in bytes.
const minProgressBytes = 64 << 10
