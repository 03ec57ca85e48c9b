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
	all        *Set
	settings   atomic.Pointer[Settings]
	wanted     atomic.Bool  // asked for since empty pools were last looked for
	reached    atomic.Int64 // when a connection was made, see node.Nanos
	unanswered atomic.Int32 // dials in a row since then to which no answer came in time
	secured    atomic.Int64 // when a handshake of TLS went well
	history    keepAliveHistory
	streams    Streams // nil: the member speaks HTTP/1

	mu        sync.Mutex // held for a few instructions only; connections are closed without it
	conns     int        // idle ones included, and those that are being made
	idle      []*Conn    // all may be used by the settings of now; who has been idle longest is the first
	tied      list.List  // of *Conn: idle, too, but each belongs to a client (tied.go). In the same order
	queue     list.List  // of *waiter; who waits longest is the first
	forgotten bool       // nobody sweeps it any more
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

// fits reports whether a connection that was used before does.
func (w *Want) fits(c *Conn) bool { return w.Header == nil && w.Name == c.name }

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
	for n >= 0 && p.idle[n].name != name {
		n--
	}
	if n < 0 {
		p.mu.Unlock()
		return nil
	}
	c := p.idle[n]
	if now.Sub(c.since) > p.idleTimeout() {
		old := slices.Clone(p.idle[:n+1]) // those before it even more so
		p.idle = slices.Delete(p.idle, 0, n+1)
		p.mu.Unlock()
		p.discard(old)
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
func (p *Pool) Open(ctx context.Context, w Want, told func(error)) (c *Conn, err error) {
	if c = w.Taken; c == nil {
		if c, err = p.slot(ctx, w); err != nil {
			return nil, err
		}
	}
	if c != nil {
		if !w.NoRetry || c.verify(ctx) {
			return c, nil
		}
		c.end() // the new connection takes its slot
	}
	s, begun := p.settings.Load(), p.all.Config.Now()
	c, made, err := p.make(ctx, s, &w)
	if err == nil {
		if made {
			p.reachedAt(p.all.Config.Now())
			told(nil)
		}
		return c, nil
	}
	defer p.freed(1)
	if end := ended(ctx); end != nil {
		return nil, end
	}
	if err == ErrQueueFull {
		return nil, err
	}
	if p.blames(err, &w, begun) {
		told(err)
	}
	return nil, &DialError{err}
}

// make makes a connection, or what takes its place: a stream of HTTP/2. made says that there was a dial.
func (p *Pool) make(ctx context.Context, s *Settings, w *Want) (c *Conn, made bool, err error) {
	if p.H2C {
		st, made, err := p.streams.Open(ctx, s, w)
		if err != nil {
			return nil, made, err
		}
		c = newConn(p, s, st, w)
		c.h2c, c.uses = st, st.Earlier()
		return c, made, nil
	}
	nc, err := p.Dial(ctx, s, w)
	freed := p.all.FreeFiles(err)
	if freed {
		nc, err = p.Dial(ctx, s, w)
	}
	if err != nil {
		return nil, true, err
	}
	c = newConn(p, s, nc, w)
	c.lead = p.LeadOf(nc, p.all.Config.Now())
	return c, true, nil
}

// slot returns a connection, or nil if one may be made, which is counted already.
func (p *Pool) slot(ctx context.Context, w Want) (*Conn, error) {
	now := p.all.Config.Now()
	p.mu.Lock()
	s := p.settings.Load()
	n := len(p.idle) - 1
	for n >= 0 && !w.fits(p.idle[n]) {
		n--
	}
	switch {
	case p.conns < s.conns: // so nobody waits
		p.conns++
		p.mu.Unlock()
		return nil, nil
	case n >= 0 && now.Sub(p.idle[n].since) <= p.idleTimeout():
		c := p.idle[n]
		p.idle = slices.Delete(p.idle, n, n+1)
		p.mu.Unlock()
		return c, nil
	case len(p.idle) > 0: // the new one takes its place
		c := p.idle[0]
		p.idle = slices.Delete(p.idle, 0, 1)
		p.mu.Unlock()
		c.end()
		return nil, nil
	}
	if c := p.yields(now); c != nil {
		p.mu.Unlock()
		c.end()
		return nil, nil
	}
	if p.tied.Len() > 0 {
		p.yieldLater(s)
	}
	waits := &waiter{Want: w, ready: make(chan *Conn, 1)}
	place := p.queue.PushBack(waits)
	p.mu.Unlock()
	return p.wait(ctx, waits, place, s.Queue)
}

// wait returns what is given to a waiter.
func (p *Pool) wait(ctx context.Context, w *waiter, place *list.Element, limit time.Duration) (*Conn, error) {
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
		p.queue.Remove(place)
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
		p.putBack(c, p.all.Config.Now())
	default:
		p.freed(1)
	}
	return nil, err
}

// serve gives who waits longest a connection, or the right to make one. There is somebody, and p.mu is held.
func (p *Pool) serve(c *Conn) {
	w := p.queue.Remove(p.queue.Front()).(*waiter)
	w.served = true
	w.ready <- c
}

// grant lets those who wait make connections, as far as there may be more. p.mu is held.
func (p *Pool) grant() {
	for most := p.settings.Load().conns; p.conns < most && p.queue.Len() > 0; {
		p.conns++
		p.serve(nil)
	}
}

// freed says that there are n connections less.
func (p *Pool) freed(n int) {
	p.mu.Lock()
	p.conns -= n
	p.grant()
	p.mu.Unlock()
}

// putBack lets who waits longest have the connection; if nobody waits, it is idle.
func (p *Pool) putBack(c *Conn, now time.Time) {
	if p.Astray(&c.lead, now) {
		c.Drop()
		return
	}
	p.mu.Lock()
	s := p.settings.Load()
	first := p.queue.Front()
	c.since = now
	switch {
	case p.forgotten, p.conns > s.conns, !s.allow(c), first != nil && !first.Value.(*waiter).fits(c):
		p.mu.Unlock()
		c.Drop()
	case first != nil:
		p.serve(c)
		p.mu.Unlock()
	default:
		p.idle = append(p.idle, c)
		p.mu.Unlock()
		p.all.sweepBy(now.Add(p.idleTimeout()))
	}
}

// discard closes connections that were idle.
func (p *Pool) discard(list []*Conn) {
	for _, c := range list {
		c.Drop()
	}
}

// change replaces the settings, and closes idle connections that do not agree with them, or are too many.
func (p *Pool) change(r *Reach, connect time.Duration, from netip.Addr) {
	p.mu.Lock()
	old := p.settings.Load()
	s := p.newSettings(r, connect, from, old)
	p.settings.Store(s)
	var out []*Conn
	p.idle = slices.DeleteFunc(p.idle, func(c *Conn) bool {
		unwanted := p.conns-len(out) > s.conns || !s.allow(c)
		if unwanted {
			out = append(out, c)
		}
		return unwanted
	})
	p.grant()
	p.mu.Unlock()
	p.discard(out)
	p.closeTied(false)
}

// expire closes what was idle for too long, and returns when the next connection will have been.
func (p *Pool) expire(now time.Time) (next time.Time) {
	p.mu.Lock()
	limit, n := p.idleTimeout(), 0
	for n < len(p.idle) && now.Sub(p.idle[n].since) >= limit {
		n++
	}
	old := slices.Clone(p.idle[:n])
	p.idle = slices.Delete(p.idle, 0, n)
	if len(p.idle) > 0 {
		next = p.idle[0].since.Add(limit)
	}
	p.mu.Unlock()
	p.discard(old)
	return next
}

// CloseIdle closes the connections that nobody uses now.
func (p *Pool) CloseIdle() {
	p.mu.Lock()
	all := p.idle
	p.idle = nil
	p.mu.Unlock()
	p.discard(all)
	p.closeTied(true)
	if p.H2C {
		p.streams.CloseIdle()
	}
}

// retire reports whether the pool may be forgotten: it is empty, and was not asked for since the last time.
func (p *Pool) retire() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forgotten = !p.wanted.Swap(false) && p.conns == 0 && p.queue.Len() == 0 && (!p.H2C || p.streams.Empty())
	return p.forgotten
}

func (p *Pool) stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Stats{Destination: p.Destination, Open: p.conns, Idle: len(p.idle) + p.tied.Len(), Waiting: p.queue.Len()}
}
