package pool

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/admit"
)

// ErrQueueFull means that no connection to the member became free within the queue timeout.
var ErrQueueFull = errors.New("all connections to the member are in use, and none became free in time")

// Pool holds the connections to one destination.
//
// While there are waiters, no shared connection is idle and the pool is at its limit. A freed
// connection or slot goes to the waiter that nextWaiter chooses.
type Pool struct {
	Destination
	set             *Set
	settings        atomic.Pointer[Settings]
	recentlyUsed    atomic.Bool  // requested since unused pools were last pruned
	lastDialSuccess atomic.Int64 // see node.Nanos
	dialTimeouts    atomic.Int32 // consecutive timeouts since lastDialSuccess
	lastHandshake   atomic.Int64 // time of the last successful TLS handshake
	history         keepAliveHistory
	streams         StreamTransport // nil if the member uses HTTP/1

	mu         sync.Mutex // held only briefly, and never while closing a connection
	numConns   int        // includes idle connections and dials in progress
	idle       []*Conn    // oldest first; all match the current settings
	idlePinned list.List  // idle *Conns that are pinned to a client, oldest first
	waiters    admit.FairQueue[*waiter]
	removed    bool // no longer in the Set, and so no longer swept
	shares     shareState
}

// ConnRequest describes the connection that a request needs.
type ConnRequest struct {
	ProxyHeader []byte // PROXY header to send first; non-nil forces a new connection
	ServerName  string // TLS server name (SNI) from the client; "" for the member's default
	// LastResortTimeout is the response timeout if there is no other member to try. If it is 0, the
	// request moves to another member after Settings.ConnectTimeout.
	LastResortTimeout time.Duration

	MayExceedReplay bool   // the body may exceed the replay buffer, which prevents a retry
	PeerIsAgent     bool   // the member is an agent, which has no workers to run out of
	SaveMemory      bool   // an HTTP/2 stream should get a small flow control window
	Client          uint64 // identifies the client, as for Conn.Hold

	// NoRetry means that the request fails if the member closes a reused connection under it.
	NoRetry bool
	// Candidate is an idle connection that is not SafeWithoutRetry. Open verifies or replaces it.
	Candidate *Conn

	// QueueTime, if not nil, is increased by the wait for a free connection.
	QueueTime *time.Duration
	// QueueTimeout, if not 0, replaces Settings.QueueTimeout.
	QueueTimeout time.Duration
	// OnQueue, if not nil, is called if the request has to wait, with the pool locked.
	OnQueue func() admit.QueueGroups

	queued *queueEntry // set by acquireSlot
}

// canReuse reports whether an existing connection satisfies w.
func (w *ConnRequest) canReuse(c *Conn) bool {
	return w.ProxyHeader == nil && w.ServerName == c.serverName
}

type queueEntry = admit.QueueEntry[*waiter]

type waiter struct {
	ConnRequest
	ready    chan *Conn // receives a connection, or nil as permission to dial
	served   bool       // a value was sent on ready
	servedAt time.Time
}

// TakeIdle returns the most recently used idle connection for a TLS server name, or nil if none.
func (p *Pool) TakeIdle(now time.Time, name string) *Conn {
	p.mu.Lock()
	n := len(p.idle) - 1
	for n >= 0 && p.idle[n].serverName != name {
		n--
	}
	if n < 0 {
		p.mu.Unlock()
		return nil
	}
	c := p.idle[n]
	if now.Sub(c.idleSince) > p.idleTimeout() {
		old := slices.Clone(p.idle[:n+1]) // the connections before it are even older
		p.idle = slices.Delete(p.idle, 0, n+1)
		p.mu.Unlock()
		p.closeConns(old)
		return nil
	}
	p.idle = slices.Delete(p.idle, n, n+1)
	p.mu.Unlock()
	return c
}

// Open dials a connection. If the pool is at its limit, it waits for its turn, up to the queue
// timeout, for a connection or a free slot. If it dials, it calls report with the result, unless
// ctx has ended or the error is not the member's fault (see isMemberFailure).
//
// The error is ctx's error, ErrQueueFull or a *DialError.
func (p *Pool) Open(ctx context.Context, w ConnRequest, report func(error)) (c *Conn, err error) {
	c = w.Candidate
	if c == nil {
		c, err = p.acquireSlot(ctx, &w)
		if err != nil {
			return nil, err
		}
	}
	defer func() {
		if c != nil {
			c.queued = w.queued
		}
	}()
	if c != nil {
		if !w.NoRetry || c.verifyReusable(ctx) {
			return c, nil
		}
		c.closeKeepingSlot() // the new connection takes its slot
	}
	s, start := p.settings.Load(), p.set.Config.Now()
	c, dialed, err := p.openConn(ctx, s, &w)
	if err == nil {
		if dialed {
			p.recordDialSuccess(p.set.Config.Now())
			report(nil)
		}
		return c, nil
	}
	defer p.releaseSlots(1)
	if end := contextErr(ctx); end != nil {
		return nil, end
	}
	if err == ErrQueueFull {
		return nil, err
	}
	if p.isMemberFailure(err, &w, start) {
		report(err)
	}
	return nil, &DialError{err}
}

// openConn dials a connection or opens an HTTP/2 stream. dialed reports whether it had to dial.
func (p *Pool) openConn(ctx context.Context, s *Settings, w *ConnRequest) (c *Conn, dialed bool, err error) {
	if p.H2C {
		st, dialed, err := p.streams.Open(ctx, s, w)
		if err != nil {
			return nil, dialed, err
		}
		c = newConn(p, s, st, w)
		c.h2cStream, c.uses = st, st.PriorStreams()
		return c, dialed, nil
	}
	nc, a, err := p.dial(ctx, s, w)
	freed := p.set.CloseIdleOnEMFILE(err)
	if freed {
		nc, a, err = p.dial(ctx, s, w)
	}
	if err != nil {
		return nil, true, err
	}
	c = newConn(p, s, nc, w)
	if a != nil {
		c.arrival, c.server = a, a.server
	}
	c.resolved = p.ResolvedAddrOf(nc, p.set.Config.Now())
	return c, true, nil
}

// acquireSlot returns an existing connection, or nil after reserving a slot for a new one.
func (p *Pool) acquireSlot(ctx context.Context, w *ConnRequest) (*Conn, error) {
	now := p.set.Config.Now()
	if total := w.QueueTime; total != nil {
		defer func() { *total += p.set.Config.Now().Sub(now) }()
	}
	p.mu.Lock()
	s := p.settings.Load()
	n := len(p.idle) - 1
	for n >= 0 && !w.canReuse(p.idle[n]) {
		n--
	}
	switch {
	case p.numConns < s.maxConns: // implies that there are no waiters
		p.numConns++
		p.mu.Unlock()
		return nil, nil
	case n >= 0 && now.Sub(p.idle[n].idleSince) <= p.idleTimeout():
		c := p.idle[n]
		p.idle = slices.Delete(p.idle, n, n+1)
		p.mu.Unlock()
		return c, nil
	case len(p.idle) > 0: // replace the oldest idle connection
		c := p.idle[0]
		p.idle = slices.Delete(p.idle, 0, 1)
		p.mu.Unlock()
		c.closeKeepingSlot()
		return nil, nil
	}
	if c := p.evictPinned(now); c != nil {
		p.mu.Unlock()
		c.closeKeepingSlot()
		return nil, nil
	}
	if p.idlePinned.Len() > 0 {
		p.schedulePinnedEviction(s)
	}
	queued := &waiter{ConnRequest: *w, ready: make(chan *Conn, 1)}
	var groups admit.QueueGroups
	if w.OnQueue != nil {
		groups = w.OnQueue()
	}
	w.queued = p.waiters.Add(now, queued, groups)
	p.reclaimStalled()
	p.mu.Unlock()
	return p.waitForSlot(ctx, queued, w.queued, cmp.Or(w.QueueTimeout, s.QueueTimeout))
}

// waitForSlot blocks until w is served, and returns its connection, or nil if it may dial.
func (p *Pool) waitForSlot(ctx context.Context, w *waiter, elem *queueEntry, limit time.Duration) (*Conn, error) {
	t := time.NewTimer(limit)
	defer t.Stop()
	var err error
	select {
	case c := <-w.ready:
		return c, nil
	case <-t.C:
		err = ErrQueueFull
	case <-ctx.Done():
		err = ctx.Err()
	}
	p.mu.Lock()
	served := w.served
	if err == ErrQueueFull {
		p.waiters.Remove(elem)
	} else if !served {
		p.waiters.Abandon(p.set.Config.Now(), elem)
	}
	p.mu.Unlock()
	if !served {
		return nil, err
	}
	c := <-w.ready // served just as the wait ended
	switch {
	case err == ErrQueueFull:
		return c, nil
	case c != nil:
		p.putBack(c, p.set.Config.Now())
	default:
		p.releaseSlots(1)
	}
	return nil, err
}

// serveWaiter hands c to the waiter in elem; nil lets it dial. p.mu must be held.
func (p *Pool) serveWaiter(elem *queueEntry, c *Conn) {
	p.waiters.Admit(elem)
	w := elem.Value
	w.served, w.servedAt = true, p.set.Config.Now()
	w.ready <- c
}

// grantFreeSlots lets waiters dial while the pool is below its limit. p.mu must be held.
func (p *Pool) grantFreeSlots() {
	for maxConns := p.settings.Load().maxConns; p.numConns < maxConns && p.waiters.Len() > 0; {
		p.numConns++
		p.serveWaiter(p.nextWaiter(), nil)
	}
}

// releaseSlots frees the slots of n closed connections or failed dials.
func (p *Pool) releaseSlots(n int) {
	p.mu.Lock()
	p.numConns -= n
	p.grantFreeSlots()
	p.mu.Unlock()
}

// putBack hands c to the next waiter or makes it idle. It closes c if it cannot be reused.
func (p *Pool) putBack(c *Conn, now time.Time) {
	if p.IsStaleAddr(&c.resolved, now) {
		c.Drop()
		return
	}
	if c.server != nil && c.server.watching.Load() {
		p.mu.Lock()
		p.endHold(c) // its request is over, even if a probe takes it
		p.mu.Unlock()
		if c.server.recordKeepAlive(c, now) {
			return
		}
	}
	p.mu.Lock()
	s := p.settings.Load()
	p.endHold(c)
	first := p.nextWaiter()
	c.idleSince = now
	switch {
	case p.removed, p.numConns > s.maxConns, !s.canReuse(c), c.server != nil && !c.server.allowsKeepAlive(now),
		first != nil && !first.Value.canReuse(c):
		p.mu.Unlock()
		c.Drop()
	case first != nil:
		p.serveWaiter(first, c)
		p.mu.Unlock()
	default:
		p.idle = append(p.idle, c)
		p.mu.Unlock()
		p.set.scheduleSweep(now.Add(p.idleTimeout()))
	}
}

func (p *Pool) closeConns(list []*Conn) {
	for _, c := range list {
		c.Drop()
	}
}

// updateSettings applies new settings and closes idle connections that are incompatible or surplus.
func (p *Pool) updateSettings(r *Options, connect time.Duration, from netip.Addr) {
	p.mu.Lock()
	old := p.settings.Load()
	s := p.newSettings(r, connect, from, old)
	p.settings.Store(s)
	var out []*Conn
	p.idle = slices.DeleteFunc(p.idle, func(c *Conn) bool {
		unwanted := p.numConns-len(out) > s.maxConns || !s.canReuse(c)
		if unwanted {
			out = append(out, c)
		}
		return unwanted
	})
	p.grantFreeSlots()
	p.mu.Unlock()
	p.closeConns(out)
	p.closeIdlePinned(false)
}

// closeExpired closes connections past their idle timeout and returns when the next one expires.
func (p *Pool) closeExpired(now time.Time) (next time.Time) {
	p.mu.Lock()
	limit, n := p.idleTimeout(), 0
	for n < len(p.idle) && now.Sub(p.idle[n].idleSince) >= limit {
		n++
	}
	old := slices.Clone(p.idle[:n])
	p.idle = slices.Delete(p.idle, 0, n)
	if len(p.idle) > 0 {
		next = p.idle[0].idleSince.Add(limit)
	}
	p.mu.Unlock()
	p.closeConns(old)
	return next
}

// CloseIdle closes the pool's idle connections.
func (p *Pool) CloseIdle() {
	p.mu.Lock()
	all := p.idle
	p.idle = nil
	p.mu.Unlock()
	p.closeConns(all)
	p.closeIdlePinned(true)
	if p.H2C {
		p.streams.CloseIdle()
	}
}

// retireIfUnused reports whether it retired the pool for being empty and unused since last called.
func (p *Pool) retireIfUnused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removed = !p.recentlyUsed.Swap(false) && p.numConns == 0 && p.waiters.Len() == 0 && (!p.H2C || p.streams.Empty())
	return p.removed
}

func (p *Pool) stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Stats{Destination: p.Destination, Open: p.numConns, Idle: len(p.idle) + p.idlePinned.Len(), Waiting: p.waiters.Len()}
}
