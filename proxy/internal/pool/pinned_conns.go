package pool

import (
	"container/list"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Owner is to whom a connection to a member belongs, of those on one connection of a client's.
type Owner struct {
	Client netip.Addr
	Past   uint64 // a hash of what proxies in front say of who asks
	Farm   string // for which the client has logged in
}

// Tie is what is known of a connection that belongs to a client.
type Tie struct {
	Owner
	Member   string        // its key; "": our own origin, while we are no member
	Asked    bool          // by the server: there may be a login
	Tried    bool          // the client has begun one
	Amid     bool          // the client has yet to answer, on this connection
	idleElem *list.Element // in pool.tied, by pool.mu; nil: it is not idle
}

// MostTies is how many connections are kept for one of a client's. A client by itself has one for each farm.
const MostTies = 64

// Ties are the connections to members that belong to clients on one connection.
type Ties struct {
	mu      sync.Mutex
	conns   []*Conn       // who was used last is the last; some may be closed
	changed chan struct{} // closed when one is idle, or gone; nil: nobody waits for that
}

// hasDuplicate reports whether the client has another connection for the same. Of many requests at once, which there are in HTTP/2, each
// may have been asked for a login: it will be made on one connection, and what follows must go over that.
func (ts *Ties) hasDuplicate(m *Conn) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return slices.ContainsFunc(ts.conns, func(c *Conn) bool { return c != m && c.pool == m.pool && c.Tie.Owner == m.Tie.Owner })
}

// Keep keeps a connection for the client to whom it belongs, as the one that was used last. What was sent and received over it is
// complete.
func (ts *Ties) Keep(m *Conn, now time.Time) {
	if !m.Tie.Tried && ts.hasDuplicate(m) {
		m.Drop()
		return
	}
	m.uses++
	m.pool.putPinned(m, now)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.conns = append(slices.DeleteFunc(ts.conns, func(c *Conn) bool { return c == m }), m)
	if len(ts.conns) > MostTies {
		first := ts.conns[0]
		ts.conns = slices.Delete(ts.conns, 0, 1)
		if ok, _ := first.pool.takePinned(first); ok {
			first.Drop()
		}
	}
	ts.wakeWaiters()
}

// Lost tells those who wait for a connection that one was dropped.
func (ts *Ties) Lost() {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.wakeWaiters()
}

// wakeWaiters lets those look again who wait for a connection. ts.mu is held.
func (ts *Ties) wakeWaiters() {
	if ts.changed != nil {
		close(ts.changed)
		ts.changed = nil
	}
}

// End closes all, since the client is gone.
func (ts *Ties) End() {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, c := range ts.conns {
		c.pool.takePinned(c)
		c.Drop()
	}
	ts.conns = nil
}

// Member returns the key of the member with which the client has logged in for the farm; "": there is none.
func (ts *Ties) Member(o Owner) string {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, c := range slices.Backward(ts.conns) {
		if c.Tie.Owner == o {
			return c.Tie.Member
		}
	}
	return ""
}

// Take returns the client's connection in the pool, the one that was used last, or nil. If it is used by another request of the
// client's, which there are in HTTP/2 only, busy is closed when to look again.
func (ts *Ties) Take(p *Pool, o Owner, name string) (m *Conn, busy <-chan struct{}) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	used := false
	for i, c := range slices.Backward(ts.conns) {
		if c.pool != p || c.Tie.Owner != o || c.serverName != name {
			continue
		}
		ok, closed := p.takePinned(c)
		if ok {
			return c, nil
		}
		if closed {
			ts.conns = slices.Delete(ts.conns, i, i+1)
		}
		used = used || !closed
	}
	if !used {
		return nil, nil
	}
	if ts.changed == nil {
		ts.changed = make(chan struct{})
	}
	return nil, ts.changed
}

// Wait is Take, but waits while all are used: as long as for any connection to the member.
func (ts *Ties) Wait(ctx context.Context, p *Pool, o Owner, name string) *Conn {
	t := time.NewTimer(p.settings.Load().Queue)
	defer t.Stop()
	for {
		m, busy := ts.Take(p, o, name)
		if busy == nil {
			return m
		}
		select {
		case <-busy:
		case <-t.C:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// Connections that belong to a client (ties.go) take a place in their pool, so that they are bounded as all are. While they are idle
// they yield it to whoever would have to wait: who was idle longest goes first, and its client logs in again. Only who is in the
// midst of a login has a moment to answer, else nobody could log in at a busy member.

// canReusePinned reports whether a connection that belongs to a client may be used again.
func (s *Settings) canReusePinned(c *Conn) bool {
	return c.sentProxyHeader == (s.options.ProxyProtocol != 0) && c.tlsConfig == s.options.TLS && c.localAddr == s.localAddr
}

// putPinned lets a connection wait for its client.
func (p *Pool) putPinned(c *Conn, now time.Time) {
	p.mu.Lock()
	s := p.settings.Load()
	if p.removed || p.numConns > s.maxConns || !s.canReusePinned(c) || p.waiters.Len() > 0 && !c.Tie.Amid {
		p.mu.Unlock()
		c.Drop()
		return
	}
	c.idleSince, c.Tie.idleElem = now, p.idlePinned.PushBack(c)
	if p.waiters.Len() > 0 {
		p.schedulePinnedEviction(s)
	}
	p.mu.Unlock()
}

// takePinned takes such a connection for its client. If it cannot, ended says that the connection is gone, and not just used.
func (p *Pool) takePinned(c *Conn) (ok, closed bool) {
	p.mu.Lock()
	if c.closed || c.Tie.idleElem == nil {
		defer p.mu.Unlock()
		return false, c.closed
	}
	p.idlePinned.Remove(c.Tie.idleElem)
	c.Tie.idleElem = nil
	ok = p.settings.Load().canReusePinned(c)
	p.mu.Unlock()
	if !ok {
		c.Drop()
	}
	return ok, !ok
}

// evictPinned returns the connection of a client that has been idle longest, and may be closed for somebody else, or nil. p.mu is held.
func (p *Pool) evictPinned(now time.Time) *Conn {
	s := p.settings.Load()
	for e := p.idlePinned.Front(); e != nil; e = e.Next() {
		if c := e.Value.(*Conn); !c.Tie.Amid || now.Sub(c.idleSince) >= s.Queue/2 {
			p.idlePinned.Remove(e)
			c.Tie.idleElem = nil
			return c
		}
	}
	return nil
}

// schedulePinnedEviction looks again when those have had their moment who are in the midst of a login. p.mu is held.
func (p *Pool) schedulePinnedEviction(s *Settings) {
	time.AfterFunc(s.Queue/2, func() {
		for {
			p.mu.Lock()
			var c *Conn
			if p.waiters.Len() > 0 {
				c = p.evictPinned(p.set.Config.Now())
			}
			p.mu.Unlock()
			if c == nil {
				return
			}
			c.Drop()
		}
	})
}

// closeIdlePinned closes idle connections of clients: all, or those that do not agree with the settings, or are too many.
func (p *Pool) closeIdlePinned(all bool) {
	var out []*Conn
	p.mu.Lock()
	s := p.settings.Load()
	for e := p.idlePinned.Front(); e != nil; {
		c, next := e.Value.(*Conn), e.Next()
		if all || p.numConns-len(out) > s.maxConns || !s.canReusePinned(c) {
			p.idlePinned.Remove(e)
			c.Tie.idleElem = nil
			out = append(out, c)
		}
		e = next
	}
	p.mu.Unlock()
	p.closeConns(out)
}
