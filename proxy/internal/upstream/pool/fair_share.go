package pool

import (
	"cmp"
	"slices"
	"time"
)

// A client may use all connections of a pool while no other client wants one. When requests wait, a
// client that holds more than its share goes last, and loses connections on which it has stalled. A
// connection on which the client keeps up is never taken away.

const (
	// stallTimeout is how long a client must have stalled to lose a connection.
	stallTimeout = 5 * time.Second
	// repeatStallTimeout applies once it has lost one. Otherwise its next requests could occupy
	// every freed connection for stallTimeout again.
	repeatStallTimeout = 500 * time.Millisecond
	repeatPeriod       = 30 * time.Second

	reclaimInterval = 100 * time.Millisecond
)

// Holder is the request that uses a connection. Its methods are called with the pool locked, from
// any goroutine, until the connection is released or dropped.
type Holder interface {
	// StalledFor returns for how long the request has waited for its client without progress.
	StalledFor(now time.Time) time.Duration
	// Evict aborts the request, which then drops its connection. It must not block.
	Evict()
}

// hold says which request uses a connection.
type hold struct {
	holder  Holder // nil if the connection is not in shareState.held
	client  uint64
	farm    string
	index   int // in shareState.held
	evicted bool
}

// shareState tracks the connections for which Hold was called. Pool.mu guards it.
type shareState struct {
	held       []*Conn
	clients    map[uint64]clientShare // those that hold a connection
	evicting   int                    // connections that are evicted but not yet dropped
	reclaiming bool                   // a call of reclaimStalled is scheduled
}

type clientShare struct {
	conns     int
	evictedAt time.Time // when it last lost a connection
}

// Hold records that a client's request for a farm uses the connection, until it is released or
// dropped.
func (c *Conn) Hold(client uint64, farm string, h Holder) {
	p, s := c.pool, &c.pool.shares
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.hold.holder != nil {
		p.endHold(c)
	}
	if c.closed {
		return
	}
	if s.clients == nil {
		s.clients = map[uint64]clientShare{}
	}
	c.hold, s.held = hold{holder: h, client: client, farm: farm, index: len(s.held)}, append(s.held, c)
	share := s.clients[client]
	share.conns++
	s.clients[client] = share
}

// endHold charges a request that has waited for its time, and undoes Hold. p.mu must be held.
func (p *Pool) endHold(c *Conn) {
	if e := c.queued; e != nil {
		c.queued = nil
		p.waiters.Finish(e, p.set.Config.Now().Sub(e.Value.servedAt))
	}
	if c.hold.holder == nil {
		return
	}
	s, last := &p.shares, len(p.shares.held)-1
	s.held[last].hold.index = c.hold.index
	s.held[c.hold.index] = s.held[last]
	s.held[last], s.held = nil, s.held[:last]
	if share := s.clients[c.hold.client]; share.conns > 1 {
		share.conns--
		s.clients[c.hold.client] = share
	} else {
		delete(s.clients, c.hold.client)
	}
	if c.hold.evicted {
		s.evicting--
	}
	c.hold = hold{}
}

// fairShareOf returns how many connections a client may hold without disadvantage.
func fairShareOf(limit int) int { return max(limit/4, 1) }

func (p *Pool) fairShare() int { return fairShareOf(p.settings.Load().maxConns) }

// excess returns how many connections the client holds beyond its share. It is negative for a
// client below its share. p.mu must be held.
func (p *Pool) excess(client uint64) int { return p.shares.clients[client].conns - p.fairShare() }

// nextWaiter returns the next waiter whose client is below its share, or else the next of the
// clients that hold the fewest connections. It returns nil without waiters. p.mu must be held.
func (p *Pool) nextWaiter() *queueEntry {
	if p.waiters.Len() == 0 {
		return nil
	}
	return p.waiters.Next(p.set.Config.Now(), func(w *waiter) int { return max(p.excess(w.Client), -1) })
}

// reclaimStalled arranges for evictStalled to run regularly while requests wait. The delay lets
// connections come free by themselves first. p.mu must be held.
func (p *Pool) reclaimStalled() {
	if p.shares.reclaiming || p.waiters.Len() == 0 {
		return
	}
	p.shares.reclaiming = true
	time.AfterFunc(min(reclaimInterval, max(p.settings.Load().QueueTimeout/4, time.Millisecond)), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.evictStalled(p.set.Config.Now())
		p.shares.reclaiming = false
		p.reclaimStalled()
	})
}

// evictStalled frees a connection for each waiter whose client is below its share, if clients have
// stalled on more than their share. The longest stalls go first. p.mu must be held.
func (p *Pool) evictStalled(now time.Time) {
	s := &p.shares
	wanted, granted := -s.evicting, map[uint64]int{}
	for w := range p.waiters.All {
		if client := w.Client; p.excess(client)+granted[client] < 0 {
			granted[client]++
			wanted++
		}
	}
	if wanted > 0 {
		victims := p.findVictims(now, p.fairShare(), "")
		p.evict(victims[:min(wanted, len(victims))], now)
	}
}

// ReclaimRemote is for a pool of connections to another agent, which has refused a request of the
// client because its own pool of limit connections was full. That agent cannot tell stalled clients
// from slow ones, so this one does. Only requests for the same farm use that pool.
//
// ReclaimRemote reports whether it will free a connection. It does so after a short delay, so that
// the caller can send the request again and be waiting for it.
func (p *Pool) ReclaimRemote(client uint64, farm string, limit int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	share := fairShareOf(limit)
	if p.shares.clients[client].conns >= share || len(p.findVictims(p.set.Config.Now(), share, farm)) == 0 {
		return false
	}
	time.AfterFunc(reclaimInterval, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		now := p.set.Config.Now()
		victims := p.findVictims(now, share, farm)
		p.evict(victims[:min(1, len(victims))], now)
	})
	return true
}

type stall struct {
	conn     *Conn
	duration time.Duration
}

// findVictims returns the connections on which clients have stalled beyond their share, longest
// stall first. The farm "" selects all. p.mu must be held.
func (p *Pool) findVictims(now time.Time, share int, farm string) (stalls []stall) {
	perClient := map[uint64]int{}
	for _, c := range p.shares.held {
		client := p.shares.clients[c.hold.client]
		if c.hold.evicted || client.conns <= share || (farm != "" && c.hold.farm != farm) {
			continue
		}
		timeout := stallTimeout
		if now.Sub(client.evictedAt) < repeatPeriod {
			timeout = repeatStallTimeout
		}
		if d := c.hold.holder.StalledFor(now); d >= timeout {
			stalls = append(stalls, stall{c, d})
			perClient[c.hold.client]++
		}
	}
	slices.SortFunc(stalls, func(a, b stall) int { return cmp.Compare(b.duration, a.duration) })
	return slices.DeleteFunc(stalls, func(st stall) bool {
		perClient[st.conn.hold.client]--
		return perClient[st.conn.hold.client] < share
	})
}

// evict aborts the requests that hold the connections. p.mu must be held.
func (p *Pool) evict(victims []stall, now time.Time) {
	s := &p.shares
	for _, v := range victims {
		h := &v.conn.hold
		s.clients[h.client] = clientShare{s.clients[h.client].conns, now}
		s.evicting++
		h.evicted = true
		h.holder.Evict()
	}
}
