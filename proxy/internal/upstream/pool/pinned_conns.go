package pool

import (
	"container/list"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Owner identifies one of the clients that may share a client connection through a proxy.
type Owner struct {
	Client        netip.Addr
	ForwardedHash uint64 // hash of the client identity reported by proxies in front
	Farm          string // the farm to which the client authenticated
}

// Pin is the state of a connection that is pinned to a client, as NTLM authentication requires.
type Pin struct {
	Owner
	Member       string        // the member's key; "" for the local origin of a non-member node
	Challenged   bool          // the server has sent a challenge
	AuthStarted  bool          // the client has started to authenticate
	MidHandshake bool          // mid-handshake: the client's next message must use this connection
	idleElem     *list.Element // in Pool.idlePinned, guarded by Pool.mu; nil if not idle
}

// MaxPinnedConns limits pins per client connection. A direct client needs one per farm.
const MaxPinnedConns = 64

// PinnedConns holds the member connections that are pinned to one client connection.
type PinnedConns struct {
	mu      sync.Mutex
	conns   []*Conn       // least recently used first; some may be closed
	changed chan struct{} // closed when a connection becomes idle or is lost; nil without waiters
}

// hasDuplicate reports whether m's owner has another pinned connection in the pool. Concurrent
// HTTP/2 requests may each get a challenge, but later ones must use the one that authenticates.
func (ts *PinnedConns) hasDuplicate(m *Conn) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return slices.ContainsFunc(ts.conns, func(c *Conn) bool { return c != m && c.pool == m.pool && c.Pin.Owner == m.Pin.Owner })
}

// Put stores a pinned connection for its owner, after a complete request and response.
func (ts *PinnedConns) Put(m *Conn, now time.Time) {
	if !m.Pin.AuthStarted && ts.hasDuplicate(m) {
		m.Drop()
		return
	}
	m.uses++
	m.pool.putPinned(m, now)
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.conns = append(slices.DeleteFunc(ts.conns, func(c *Conn) bool { return c == m }), m)
	if len(ts.conns) > MaxPinnedConns {
		first := ts.conns[0]
		ts.conns = slices.Delete(ts.conns, 0, 1)
		if ok, _ := first.pool.takePinned(first); ok {
			first.Drop()
		}
	}
	ts.wakeWaiters()
}

// NotifyClosed notifies waiters that a pinned connection was closed.
func (ts *PinnedConns) NotifyClosed() {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.wakeWaiters()
}

// wakeWaiters makes waiting requests try again. ts.mu must be held.
func (ts *PinnedConns) wakeWaiters() {
	if ts.changed != nil {
		close(ts.changed)
		ts.changed = nil
	}
}

// CloseAll closes all pinned connections. Call it when the client disconnects.
func (ts *PinnedConns) CloseAll() {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, c := range ts.conns {
		c.pool.takePinned(c)
		c.Drop()
	}
	ts.conns = nil
}

// Member returns the key of the member to which the owner is pinned, or "".
func (ts *PinnedConns) Member(o Owner) string {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, c := range slices.Backward(ts.conns) {
		if c.Pin.Owner == o {
			return c.Pin.Member
		}
	}
	return ""
}

// Take returns the owner's most recently used pinned connection in p, or nil. If another HTTP/2
// request of the client is using it, Take returns a channel that is closed when to try again.
func (ts *PinnedConns) Take(p *Pool, o Owner, name string) (m *Conn, busy <-chan struct{}) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	used := false
	for i, c := range slices.Backward(ts.conns) {
		if c.pool != p || c.Pin.Owner != o || c.serverName != name {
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

// Wait is like Take, but waits up to the pool's queue timeout while the connections are busy.
func (ts *PinnedConns) Wait(ctx context.Context, p *Pool, o Owner, name string) *Conn {
	t := time.NewTimer(p.settings.Load().QueueTimeout)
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

// Pinned connections count toward the pool's limit. Idle ones are evicted, oldest first, in favor
// of requests that would have to wait; their clients then authenticate again. One in mid-handshake
// gets a grace period, or no client could authenticate to a busy member.

// canReusePinned reports whether a pinned connection is still compatible with the settings.
func (s *Settings) canReusePinned(c *Conn) bool {
	return c.sentProxyHeader == (s.options.ProxyProtocol != 0) && c.tlsConfig == s.options.TLS && c.localAddr == s.localAddr
}

// putPinned makes a pinned connection idle, or closes it if the pool cannot keep it.
func (p *Pool) putPinned(c *Conn, now time.Time) {
	p.mu.Lock()
	p.endHold(c)
	s := p.settings.Load()
	if p.removed || p.numConns > s.maxConns || !s.canReusePinned(c) || (p.waiters.Len() > 0 && !c.Pin.MidHandshake) {
		p.mu.Unlock()
		c.Drop()
		return
	}
	c.idleSince, c.Pin.idleElem = now, p.idlePinned.PushBack(c)
	if p.waiters.Len() > 0 {
		p.schedulePinnedEviction(s)
	}
	p.mu.Unlock()
}

// takePinned claims an idle pinned connection. On failure, closed tells closed from busy.
func (p *Pool) takePinned(c *Conn) (ok, closed bool) {
	p.mu.Lock()
	if c.closed || c.Pin.idleElem == nil {
		defer p.mu.Unlock()
		return false, c.closed
	}
	p.idlePinned.Remove(c.Pin.idleElem)
	c.Pin.idleElem = nil
	ok = p.settings.Load().canReusePinned(c)
	p.mu.Unlock()
	if !ok {
		c.Drop()
	}
	return ok, !ok
}

// evictPinned removes the oldest evictable pinned connection, if any. p.mu must be held.
func (p *Pool) evictPinned(now time.Time) *Conn {
	s := p.settings.Load()
	for e := p.idlePinned.Front(); e != nil; e = e.Next() {
		if c := e.Value.(*Conn); !c.Pin.MidHandshake || now.Sub(c.idleSince) >= s.QueueTimeout/2 {
			p.idlePinned.Remove(e)
			c.Pin.idleElem = nil
			return c
		}
	}
	return nil
}

// schedulePinnedEviction retries eviction after the handshake grace period. p.mu must be held.
func (p *Pool) schedulePinnedEviction(s *Settings) {
	time.AfterFunc(s.QueueTimeout/2, func() {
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

// closeIdlePinned closes all idle pinned connections, or only the incompatible and surplus ones.
func (p *Pool) closeIdlePinned(all bool) {
	var out []*Conn
	p.mu.Lock()
	s := p.settings.Load()
	for e := p.idlePinned.Front(); e != nil; {
		c, next := e.Value.(*Conn), e.Next()
		if all || p.numConns-len(out) > s.maxConns || !s.canReusePinned(c) {
			p.idlePinned.Remove(e)
			c.Pin.idleElem = nil
			out = append(out, c)
		}
		e = next
	}
	p.mu.Unlock()
	p.closeConns(out)
}
