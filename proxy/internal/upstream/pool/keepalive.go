package pool

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A member may close an idle connection at any time, and a request that crosses the close is lost.
// Idempotent requests are retried. Other requests reuse a connection only if the member's past
// behaviour shows that it is not about to close it.

const (
	// settleTime is how long a connection must have stayed open before a request that cannot be
	// retried is the first to reuse one. Servers without keep-alive close sooner.
	settleTime         = 150 * time.Millisecond
	settlePollInterval = 5 * time.Millisecond

	// An unexpected close is remembered for minDistrust, and four times as long on each repeat.
	minDistrust = time.Second
	maxDistrust = time.Hour
)

// keepAliveHistory is what a pool has learned about when its member closes connections.
type keepAliveHistory struct {
	// provenIdle is the longest time for which a connection stayed open while idle. It is 0 until
	// the member has answered on a reused connection.
	provenIdle atomic.Int64
	// announcedIdle is the member's Keep-Alive timeout less a margin, or 0.
	announcedIdle atomic.Int64
	// closesAfter is the number of requests after which the member last closed a connection
	// unexpectedly, or 0. It is 1 for a server without keep-alive.
	closesAfter atomic.Int64

	mu             sync.Mutex
	closedAt       time.Time     // time of that close
	distrustPeriod time.Duration // how long closesAfter applies
}

// idleTimeout returns how long the pool keeps an idle connection.
func (p *Pool) idleTimeout() time.Duration {
	idle := p.settings.Load().IdleTimeout
	if announced := time.Duration(p.history.announcedIdle.Load()); announced > 0 {
		return min(idle, announced)
	}
	return idle
}

// provenIdle returns how long the member is known to keep idle connections open, or 0.
func (p *Pool) provenIdle() time.Duration {
	proven := time.Duration(p.history.provenIdle.Load())
	if p.Kind == ToAgent {
		return max(proven, time.Second) // the minimum of proxy.idle
	}
	return proven
}

func (h *keepAliveHistory) recordProvenIdle(idle time.Duration) {
	if int64(idle) > h.provenIdle.Load() {
		h.provenIdle.Store(int64(idle))
	}
}

// RecordResponse records that the member answered a request that was sent at the given time.
// timeout is the idle timeout that the response announces, or 0.
func (c *Conn) RecordResponse(sent time.Time, timeout time.Duration) {
	if c.server != nil {
		c.server.recordResponse(sent)
		if c.uses == 0 {
			c.arrival.markAccepted()
		}
	}
	h := &c.pool.history
	if idle := int64(timeout - min(timeout/2, time.Second)); idle != h.announcedIdle.Load() {
		h.announcedIdle.Store(idle)
	}
	if c.uses == 0 || c.h2cStream != nil {
		return
	}
	h.recordProvenIdle(max(sent.Sub(c.idleSince), settleTime/2))
	if h.closesAfter.Load() == int64(c.uses) {
		h.closesAfter.Store(0)
	}
}

// RecordClose records that the member closed the connection instead of answering a request.
func (c *Conn) RecordClose(now time.Time) {
	h, idle := &c.pool.history, now.Sub(c.idleSince)
	proven := time.Duration(h.provenIdle.Load())
	if c.uses == 0 || c.h2cStream != nil || idle > max(proven, 2*settleTime) {
		return // an ordinary idle timeout, which provenIdle stays below
	}
	h.provenIdle.Store(int64(min(proven, settleTime/2)))
	if c.pool.Kind == ToAgent {
		return
	}
	if c.uses == 1 {
		h.provenIdle.Store(0)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.closesAfter.Swap(int64(c.uses)) != int64(c.uses):
		h.closedAt, h.distrustPeriod = now, minDistrust
	case now.Sub(h.closedAt) >= h.distrustPeriod:
		h.closedAt, h.distrustPeriod = now, min(4*h.distrustPeriod, maxDistrust)
	}
}

// isDistrusted reports whether the member recently closed a connection after as many requests.
func (c *Conn) isDistrusted(now time.Time) bool {
	h := &c.pool.history
	if c.uses == 0 || h.closesAfter.Load() != int64(c.uses) {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return now.Sub(h.closedAt) < h.distrustPeriod
}

// SafeWithoutRetry reports whether a request that cannot be retried may use the idle connection.
func (c *Conn) SafeWithoutRetry(now time.Time) bool {
	return now.Sub(c.idleSince) < c.pool.provenIdle()/2 && !c.isDistrusted(now)
}

// verifyReusable is like SafeWithoutRetry, but also learns from the connection's state. If nothing
// is known about the member, it waits up to settleTime to see whether the connection stays open.
func (c *Conn) verifyReusable(ctx context.Context) bool {
	p := c.pool
	for ctx.Err() == nil {
		now := p.set.Config.Now()
		switch idle := now.Sub(c.idleSince); {
		case c.SafeWithoutRetry(now):
			return true
		case c.isDistrusted(now):
			return false
		case c.ClosedByPeer():
			c.RecordClose(now)
			return false
		case p.provenIdle() > 0:
			if c.uses > 0 { // servers wait longer for the first request
				p.history.recordProvenIdle(idle)
			}
			return false
		case idle >= settleTime || c.uses == 0:
			return idle < settleTime*5/4
		}
		time.Sleep(settlePollInterval)
	}
	return false
}
