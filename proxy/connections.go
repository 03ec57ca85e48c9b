package proxy

import (
	"cmp"
	"math"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"backhand/proxy/internal/h2"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/socket"
)

// trackedConn is a connection of a server, from when it is accepted until nobody serves it any more. But for the atomic
// fields and the socket it belongs to the goroutine that serves it.
type trackedConn struct {
	state        atomic.Int32            // isBusy, or whether Shutdown may interrupt its reading
	upgraded     atomic.Bool             // it is a tunnel: Shutdown does not wait for it
	servingLocal atomic.Bool             // a page of ours answers its last request: nor for that
	http2        atomic.Pointer[h2.Conn] // nil: it speaks HTTP/1

	http1       h1Conn                    // that serves it in HTTP/1, and is touched as often
	info        connInfo                  // of its requests
	pinnedConns atomic.Pointer[pool.Ties] // connections to members that belong to its clients; nil: there never were any

	nc     net.Conn       // on which HTTP is spoken: the socket itself, or TLS on it
	socket net.Conn       // as it was accepted
	client netip.AddrPort // who is at the other end, or who the PROXY header says that is; 0.0.0.0 of a Unix socket
	local  netip.AddrPort // to which the client connected, by the PROXY header where there is one

	handoff     protocolConn // that another goroutine is to serve on; nil: none
	countedAddr netip.Addr   // for which it is counted; belongs to connSet
}

// goAway tells the client to make no further use of the connection. In HTTP/1 that is said with a response.
func (t *trackedConn) goAway() {
	if c := t.http2.Load(); c != nil {
		c.GoAway()
	}
}

// The values of tracked.idle.
const (
	stateBusy        = iota
	stateIdle        // it waits for a request of which nothing has come
	stateInterrupted // the same, and its reading is being interrupted right now
)

// closeIfIdle ends the connection if nobody asks for anything on it, and tells the client otherwise.
func (t *trackedConn) closeIfIdle() {
	if t.state.CompareAndSwap(stateIdle, stateInterrupted) {
		_ = t.socket.SetReadDeadline(socket.LongAgo)
		t.state.Store(stateIdle)
	}
	t.goAway()
}

// markBusy says that a request has begun: from when it returns on, endIdle does not touch the socket.
func (t *trackedConn) markBusy() {
	for !t.state.CompareAndSwap(stateIdle, stateBusy) {
		runtime.Gosched() // it is interrupted; that takes an instant
	}
}

// isLongLived reports whether Shutdown need not wait for it.
func (t *trackedConn) isLongLived() bool {
	c := t.http2.Load()
	return t.upgraded.Load() || t.servingLocal.Load() || c != nil && c.Stays()
}

// connSet is the open connections of a server. It is locked when one comes or goes.
type connSet struct {
	mu      sync.Mutex
	all     map[*trackedConn]struct{}
	perAddr map[netip.Addr]int
	closed  bool // no more are let in

	refusedConns, refusedPerAddr uint64

	wakeShutdown chan struct{} // gets a token when Shutdown may have one less to wait for; capacity 1
}

// add lets a connection in, or returns false.
func (cs *connSet) add(t *trackedConn, limit int) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.closed {
		return false
	}
	if limit > 0 && len(cs.all) >= limit {
		cs.refusedConns++
		return false
	}
	cs.all[t] = struct{}{}
	return true
}

// addForAddr counts a connection that is in for its client, or returns false.
func (cs *connSet) addForAddr(t *trackedConn, limit int) bool {
	a := t.client.Addr()
	if limit <= 0 || a.IsUnspecified() {
		return true
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.perAddr[a] >= limit {
		cs.refusedPerAddr++
		return false
	}
	cs.perAddr[a]++
	t.countedAddr = a
	return true
}

// remove says that nobody serves the connection any more.
func (cs *connSet) remove(t *trackedConn) {
	if ts := t.pinnedConns.Load(); ts != nil {
		ts.End()
	}
	cs.mu.Lock()
	delete(cs.all, t)
	if a := t.countedAddr; a.IsValid() {
		if cs.perAddr[a]--; cs.perAddr[a] == 0 {
			delete(cs.perAddr, a)
		}
	}
	cs.mu.Unlock()
	cs.notifyShutdown()
}

// notifyShutdown has Shutdown look again for whom it waits.
func (cs *connSet) notifyShutdown() {
	select {
	case cs.wakeShutdown <- struct{}{}:
	default:
	}
}

func (cs *connSet) list() []*trackedConn {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.listLocked()
}

// sample returns at most so many, by chance.
func (cs *connSet) sample(limit int) (out []*trackedConn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for t := range cs.all {
		if out = append(out, t); len(out) == limit {
			break
		}
	}
	return out
}

func (cs *connSet) listLocked() []*trackedConn {
	out := make([]*trackedConn, 0, len(cs.all))
	for t := range cs.all {
		out = append(out, t)
	}
	return out
}

// stopAdding lets nobody in any more, and returns who is.
func (cs *connSet) stopAdding() []*trackedConn {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.closed = true
	return cs.listLocked()
}

// blocksShutdown reports whether there is a connection that Shutdown waits for.
func (cs *connSet) blocksShutdown() bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for t := range cs.all {
		if !t.isLongLived() {
			return true
		}
	}
	return false
}

func (cs *connSet) stats(st *Stats) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	st.Open, st.RefusedConns, st.RefusedPerAddr = len(cs.all), cs.refusedConns, cs.refusedPerAddr
}

// A process has only so many files and so much memory. If clients had all of them, nothing would be left to serve any with. So
// all listeners of a handler share a room. When it is full, new clients wait in the kernel's queue, and those inside take turns:
// responses close their connections, and idle ones are closed.
const (
	evictInterval    = 100 * time.Millisecond // between two looks for idle connections, while somebody waits
	maxEvictBatch    = 1024                   // connections of a listener at one look
	evictIdleTimeout = time.Second            // from then on a connection is in the way
	evictNewTimeout  = 3 * time.Second        // the same before its first request, which its client would not send again
	slotWaitTimeout  = 5 * time.Second        // if no connection ends for so long, clients are refused until one does
	reservedFiles    = 128                    // files, for requests that are about to begin
)

// Room is what all connections of clients together may use.
type Room struct {
	Files int // that the process may have open; 0: any number
	Conns int // for which there is memory; 0: any number
}

// Most returns for how many connections there is room while so many requests are under way. A sixteenth of the files is for splicing,
// and some are the agent's own. Of the rest each connection has one, and one more to a member; but where there are enough for a
// sudden crowd, too, idle connections do without the second.
func (r Room) Most(requests int) int {
	limit := cmp.Or(r.Conns, math.MaxInt32)
	if r.Files > 0 {
		files := r.Files - r.Files/16 - 32
		limit = min(limit, max(files/2, files-requests-reservedFiles, 8))
	}
	return limit
}

// connLimiter counts the connections. The zero value has no limit.
type connLimiter struct {
	limits     atomic.Pointer[Room]
	open       atomic.Int64
	waiting    atomic.Int32 // listeners
	stuck      atomic.Bool  // patience has run out, and no connection has ended since
	totalWaits atomic.Int64 // how often there was none
	servers    sync.Map     // *Server, that accept

	mu        sync.Mutex
	freed     chan struct{} // closed when a connection has ended; nil: nobody waits
	lastSweep time.Time
}

// SetRoom limits the connections of all servers together, from now on. Without it only each server's own limits hold.
func (h *Handler) SetRoom(r Room) { h.connLimiter.limits.Store(&r) }

// Crowd returns how many connections all servers have, and how many found no room at once since the start.
func (h *Handler) Crowd() (open int, waited int64) {
	return int(h.connLimiter.open.Load()), h.connLimiter.totalWaits.Load()
}

// tryAcquire takes a place, if there is one. The last eighth is for other agents: two that are full of clients who wait for each
// other would never go on.
func (r *connLimiter) tryAcquire(s *Server, t *trackedConn) bool {
	open, size := int(r.open.Add(1)), r.limits.Load()
	if size == nil {
		return true
	}
	if limit := size.Most(s.h.InFlight()); open <= limit-limit/8 || open <= limit && s.mayBeAgent(t) {
		return true
	}
	r.open.Add(-1)
	return false
}

// release gives a place back.
func (r *connLimiter) release() {
	r.open.Add(-1)
	r.stuck.Store(false)
	if !r.isFull() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.freed != nil {
		close(r.freed)
		r.freed = nil
	}
}

// isFull reports whether somebody waits for a place.
func (r *connLimiter) isFull() bool { return r.waiting.Load() > 0 || r.stuck.Load() }

// acquire takes a place as soon as there is one. It returns false if there is no hope.
func (r *connLimiter) acquire(s *Server, t *trackedConn) bool {
	if r.tryAcquire(s, t) {
		return true
	}
	r.totalWaits.Add(1)
	r.waiting.Add(1)
	defer r.waiting.Add(-1)
	for since := time.Now(); ; {
		freed := r.evictIdle()
		if r.tryAcquire(s, t) {
			return true
		}
		if r.stuck.Load() || time.Since(since) >= slotWaitTimeout {
			r.stuck.Store(true)
			return false
		}
		select {
		case <-freed:
			since = time.Now()
		case <-time.After(evictInterval):
		case <-s.stop:
			r.open.Add(1) // it is the last one
			return true
		}
	}
}

// evictIdle has some connections look whether they are in the way, and returns what is closed when one has ended.
func (r *connLimiter) evictIdle() <-chan struct{} {
	r.mu.Lock()
	if r.freed == nil {
		r.freed = make(chan struct{})
	}
	freed, due := r.freed, time.Since(r.lastSweep) >= evictInterval
	if due {
		r.lastSweep = time.Now()
	}
	r.mu.Unlock()
	if due {
		for s := range r.servers.Range {
			for _, t := range s.(*Server).conns.sample(maxEvictBatch) {
				t.closeIfIdle()
			}
		}
	}
	return freed
}

// canSplice reports whether there are two files for a pipe, if every request under way wanted one.
func (h *Handler) canSplice() bool {
	size := h.connLimiter.limits.Load()
	return size == nil || size.Files == 0 || h.InFlight() <= size.Files/32
}

// mayBeAgent reports whether the connection may be another agent's.
func (s *Server) mayBeAgent(t *trackedConn) bool {
	return s.h.cfg.Accept != nil && s.h.cfg.Accept(t.client.Addr())
}

// shouldEvict reports whether a connection that waits for a request for so long is to make room.
func (c *h1Conn) shouldEvict(idle time.Duration) bool {
	return c.s.h.connLimiter.isFull() && idle >= evictIdleTimeout && (!c.isFirstRequest || idle >= evictNewTimeout) && c.Look() != socket.SeenData
}
