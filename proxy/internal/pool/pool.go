package pool

import (
	"container/list"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// ErrQueueFull says that no connection to the member became free in time.
var ErrQueueFull = errors.New("all connections to the member are in use, and none became free in time")

// Pool holds the connections to one destination.
//
// While somebody waits, no connection is idle that anybody might use, and none more may be made: what becomes free goes to who
// waits longest.
type Pool struct {
	Destination
	set             *Set
	settings        atomic.Pointer[Settings]
	recentlyUsed    atomic.Bool  // asked for since empty pools were last looked for
	lastDialSuccess atomic.Int64 // when a connection was made, see node.Nanos
	dialTimeouts    atomic.Int32 // dials in a row since then to which no answer came in time
	lastHandshake   atomic.Int64 // when a handshake of TLS went well
	history         keepAliveHistory
	streams         Streams // nil: the member speaks HTTP/1

	mu         sync.Mutex // held for a few instructions only; connections are closed without it
	numConns   int        // idle ones included, and those that are being made
	idle       []*Conn    // all may be used by the settings of now; who has been idle longest is the first
	idlePinned list.List  // of *Conn: idle, too, but each belongs to a client (tied.go). In the same order
	waiters    list.List  // of *waiter; who waits longest is the first
	removed    bool       // nobody sweeps it any more
}

// Want says what a request needs of a connection.
type Want struct {
	Header []byte // the PROXY header that it begins with; not nil: it is made anew
	Name   string // that the handshake of TLS asks for, since the client does; "": the same for all clients
	// Patience is how long a busy member has until it answers; 0: others can be asked, and are, if it takes longer than
	// Settings.Connect.
	Patience time.Duration

	Upload bool // the request may have more of a body than is kept, and could not be sent again

	// NoRetry says that the request fails if the member closes a reused connection under it.
	NoRetry bool
	// Taken is a connection from Take that is not SafeWithoutRetry. Open verifies or replaces it.
	Taken *Conn
}

// canReuse reports whether a connection that was used before does.
func (w *Want) canReuse(c *Conn) bool { return w.Header == nil && w.Name == c.serverName }

// waiter is a request that waits for a connection.
type waiter struct {
	Want
	ready  chan *Conn // gets a connection, or nil: make one
	served bool       // ready got it
}

// Take returns an idle connection that was made for that name, the one that was used last, or nil. It does not wait.
func (p *Pool) Take(now time.Time, name string) *Conn {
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
		old := slices.Clone(p.idle[:n+1]) // those before it even more so
		p.idle = slices.Delete(p.idle, 0, n+1)
		p.mu.Unlock()
		p.closeConns(old)
		return nil
	}
	p.idle = slices.Delete(p.idle, n, n+1)
	p.mu.Unlock()
	return c
}

// Open makes a connection, or waits for one that comes back, if there are Reach.Conns already: for Reach.Queue at most,
// first come, first served. told is
// called with the result of the dial, if there was one: nil or the error. It is not if that says nothing of the member (see
// blames), or ctx ended.
//
// Errors are ctx's own, ErrQueueFull, or a *DialError.
func (p *Pool) Open(ctx context.Context, w Want, report func(error)) (c *Conn, err error) {
	if c = w.Taken; c == nil {
		if c, err = p.acquireSlot(ctx, w); err != nil {
			return nil, err
		}
	}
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

// openConn makes a connection, or what takes its place: a stream of HTTP/2. made says that there was a dial.
func (p *Pool) openConn(ctx context.Context, s *Settings, w *Want) (c *Conn, dialed bool, err error) {
	if p.H2C {
		st, dialed, err := p.streams.Open(ctx, s, w)
		if err != nil {
			return nil, dialed, err
		}
		c = newConn(p, s, st, w)
		c.h2cStream, c.uses = st, st.Earlier()
		return c, dialed, nil
	}
	nc, err := p.Dial(ctx, s, w)
	freed := p.set.FreeFiles(err)
	if freed {
		nc, err = p.Dial(ctx, s, w)
	}
	if err != nil {
		return nil, true, err
	}
	c = newConn(p, s, nc, w)
	c.resolved = p.LeadOf(nc, p.set.Config.Now())
	return c, true, nil
}

// acquireSlot returns a connection, or nil if one may be made, which is counted already.
func (p *Pool) acquireSlot(ctx context.Context, w Want) (*Conn, error) {
	now := p.set.Config.Now()
	p.mu.Lock()
	s := p.settings.Load()
	n := len(p.idle) - 1
	for n >= 0 && !w.canReuse(p.idle[n]) {
		n--
	}
	switch {
	case p.numConns < s.maxConns: // so nobody waits
		p.numConns++
		p.mu.Unlock()
		return nil, nil
	case n >= 0 && now.Sub(p.idle[n].idleSince) <= p.idleTimeout():
		c := p.idle[n]
		p.idle = slices.Delete(p.idle, n, n+1)
		p.mu.Unlock()
		return c, nil
	case len(p.idle) > 0: // the new one takes its place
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
	queued := &waiter{Want: w, ready: make(chan *Conn, 1)}
	elem := p.waiters.PushBack(queued)
	p.mu.Unlock()
	return p.waitForSlot(ctx, queued, elem, s.Queue)
}

// waitForSlot returns what is given to a waiter.
func (p *Pool) waitForSlot(ctx context.Context, w *waiter, elem *list.Element, limit time.Duration) (*Conn, error) {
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
	if !served {
		p.waiters.Remove(elem)
	}
	p.mu.Unlock()
	if !served {
		return nil, err
	}
	c := <-w.ready // it came at the last moment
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

// serveWaiter gives who waits longest a connection, or the right to make one. There is somebody, and p.mu is held.
func (p *Pool) serveWaiter(c *Conn) {
	w := p.waiters.Remove(p.waiters.Front()).(*waiter)
	w.served = true
	w.ready <- c
}

// grantFreeSlots lets those who wait make connections, as far as there may be more. p.mu is held.
func (p *Pool) grantFreeSlots() {
	for maxConns := p.settings.Load().maxConns; p.numConns < maxConns && p.waiters.Len() > 0; {
		p.numConns++
		p.serveWaiter(nil)
	}
}

// releaseSlots says that there are n connections less.
func (p *Pool) releaseSlots(n int) {
	p.mu.Lock()
	p.numConns -= n
	p.grantFreeSlots()
	p.mu.Unlock()
}

// putBack lets who waits longest have the connection; if nobody waits, it is idle.
func (p *Pool) putBack(c *Conn, now time.Time) {
	if p.Astray(&c.resolved, now) {
		c.Drop()
		return
	}
	p.mu.Lock()
	s := p.settings.Load()
	first := p.waiters.Front()
	c.idleSince = now
	switch {
	case p.removed, p.numConns > s.maxConns, !s.canReuse(c), first != nil && !first.Value.(*waiter).canReuse(c):
		p.mu.Unlock()
		c.Drop()
	case first != nil:
		p.serveWaiter(c)
		p.mu.Unlock()
	default:
		p.idle = append(p.idle, c)
		p.mu.Unlock()
		p.set.scheduleSweep(now.Add(p.idleTimeout()))
	}
}

// closeConns closes connections that were idle.
func (p *Pool) closeConns(list []*Conn) {
	for _, c := range list {
		c.Drop()
	}
}

// updateSettings replaces the settings, and closes idle connections that do not agree with them, or are too many.
func (p *Pool) updateSettings(r *Reach, connect time.Duration, from netip.Addr) {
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

// closeExpired closes what was idle for too long, and returns when the next connection will have been.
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

// CloseIdle closes the connections that nobody uses now.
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

// retireIfUnused reports whether the pool may be forgotten: it is empty, and was not asked for since the last time.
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
