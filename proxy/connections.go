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

	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/codec/stream"
	"backhand/proxy/internal/upstream/pool"
)

// trackedConn is a client connection from accept until it is no longer served. Except for the
// atomic fields and the socket, it belongs to the goroutine that serves it.
type trackedConn struct {
	state        atomic.Int32 // stateBusy, stateIdle or stateInterrupted
	upgraded     atomic.Bool  // a tunnel; Shutdown does not wait for it
	servingLocal atomic.Bool  // a local handler has its last request; likewise
	vacating     atomic.Bool  // its address is about to move; see Server.Vacate
	engine       atomic.Value // a streamEngine; empty for HTTP/1

	http1       h1Conn // embedded for cache locality
	info        connInfo
	pinnedConns atomic.Pointer[pool.PinnedConns] // see ntlm.go; usually nil

	http3  *h3Conn        // replaces nc and socket for HTTP/3; otherwise nil
	nc     net.Conn       // carries HTTP: the socket, or TLS over it
	socket net.Conn       // as accepted
	client netip.AddrPort // the peer, or from the PROXY header; 0.0.0.0 for a Unix socket
	local  netip.AddrPort // the address that the client dialed, or from the PROXY header

	handoff     protocolConn // to be served by a new goroutine; may be nil
	countedAddr netip.Addr   // key in connSet.perAddr; owned by connSet
}

// close closes the connection at once.
func (t *trackedConn) close() {
	if t.http3 != nil {
		_ = t.http3.engine.Close()
	} else {
		_ = t.socket.Close()
	}
}

// localAddr returns the server's address for local handlers, which expect that of a stream socket.
func (t *trackedConn) localAddr() net.Addr {
	if t.http3 != nil {
		return net.TCPAddrFromAddrPort(t.local)
	}
	return t.nc.LocalAddr()
}

// streamEngine runs the streams of an HTTP/2 or HTTP/3 connection.
type streamEngine interface {
	GoAway()
	OnlyLongLivedStreams() bool
}

// goAway sends GOAWAY on a multiplexed connection. HTTP/1 says so in its next response.
func (t *trackedConn) goAway() {
	if c, ok := t.engine.Load().(streamEngine); ok {
		c.GoAway()
	}
}

// Values of trackedConn.state.
const (
	stateBusy        = iota
	stateIdle        // waiting for the first byte of a request
	stateInterrupted // idle, and closeIfIdle is interrupting the read
)

// closeIfIdle interrupts an idle HTTP/1 connection, and sends GOAWAY on any other.
func (t *trackedConn) closeIfIdle() {
	if t.state.CompareAndSwap(stateIdle, stateInterrupted) {
		_ = t.socket.SetReadDeadline(socket.LongAgo)
		t.state.Store(stateIdle)
	}
	t.goAway()
}

// markBusy marks the start of a request. After it returns, closeIfIdle leaves the socket alone.
func (t *trackedConn) markBusy() {
	for !t.state.CompareAndSwap(stateIdle, stateBusy) {
		runtime.Gosched() // the interruption is brief
	}
}

// isLongLived reports whether Shutdown need not wait for the connection.
func (t *trackedConn) isLongLived() bool {
	c, ok := t.engine.Load().(streamEngine)
	return t.upgraded.Load() || t.servingLocal.Load() || (ok && c.OnlyLongLivedStreams())
}

// connSet holds the open connections of a server.
type connSet struct {
	mu      sync.Mutex
	all     map[*trackedConn]struct{}
	perAddr map[netip.Addr]int
	closed  bool // no more are accepted

	refusedConns, refusedPerAddr uint64

	wakeShutdown chan struct{} // capacity 1; signals that a connection ended or became long-lived
}

// add registers a connection. It returns false if the set is closed or full.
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

// addForAddr counts a connection against its client's address. It returns false at the limit.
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

// exceededLimit counts a refusal if there is no place for another connection from an address, and
// returns the setting that is responsible. Otherwise it returns "".
func (cs *connSet) exceededLimit(a netip.Addr, limit, perAddr int) (setting string) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	switch {
	case limit > 0 && len(cs.all) >= limit:
		cs.refusedConns++
		return "listen.connections"
	case perAddr > 0 && cs.perAddr[a] >= perAddr:
		cs.refusedPerAddr++
		return "listen.connections_per_address"
	}
	return ""
}

func (cs *connSet) isClosed() bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.closed
}

// remove unregisters a connection that is no longer served.
func (cs *connSet) remove(t *trackedConn) {
	if ts := t.pinnedConns.Load(); ts != nil {
		ts.CloseAll()
	}
	cs.mu.Lock()
	delete(cs.all, t)
	if a := t.countedAddr; a.IsValid() {
		cs.perAddr[a]--
		if cs.perAddr[a] == 0 {
			delete(cs.perAddr, a)
		}
	}
	cs.mu.Unlock()
	cs.notifyShutdown()
}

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

// sample returns up to limit arbitrary connections.
func (cs *connSet) sample(limit int) (out []*trackedConn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for t := range cs.all {
		out = append(out, t)
		if len(out) == limit {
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

// stopAdding closes the set and returns its connections.
func (cs *connSet) stopAdding() []*trackedConn {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.closed = true
	return cs.listLocked()
}

// blocksShutdown reports whether Shutdown must wait for any connection.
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
	st.Open = len(cs.all)
	st.RefusedConns = cs.refusedConns
	st.RefusedPerAddr = cs.refusedPerAddr
}

// All listeners of a handler share one connection limit, so that clients cannot use up the file
// descriptors and memory needed to serve them. At the limit, new clients wait in the kernel's
// queue, responses close their connections, and idle connections are evicted.
const (
	evictInterval    = 100 * time.Millisecond // while a listener waits for a slot
	maxEvictBatch    = 1024                   // connections per listener and sweep
	evictIdleTimeout = time.Second
	evictNewTimeout  = 3 * time.Second // before the first request, which a client would not retry
	slotWaitTimeout  = 5 * time.Second // then clients are rejected until a connection ends
	reservedFiles    = 128             // for a burst of new requests
)

// Room is the resource limit for all client connections together.
type Room struct {
	Files int // the file descriptor limit of the process; 0: none
	Conns int // connections that fit in memory; 0: no limit

	StreamMemory int64 // bytes for all HTTP/2 and HTTP/3 streams; 0: no limit
	// Memory is the memory limit of the process in bytes. Compression, rate limits and route.ForwardAuth
	// each get a fixed share of it. 0: 1 GiB.
	Memory int64
}

// Most returns the connection limit with the given number of requests in flight. A sixteenth of the
// descriptors is reserved for splicing, and some for the agent. Each connection needs one more for
// its member, but idle ones do not if enough remain for a burst.
func (r Room) Most(requests int) int {
	limit := cmp.Or(r.Conns, math.MaxInt32)
	if r.Files > 0 {
		files := r.Files - r.Files/16 - 32
		limit = min(limit, max(files/2, files-requests-reservedFiles, 8))
	}
	return limit
}

// connLimiter enforces a Room. The zero value has no limit.
type connLimiter struct {
	limits     atomic.Pointer[Room]
	open       atomic.Int64
	waiting    atomic.Int32 // listeners
	stuck      atomic.Bool  // slotWaitTimeout passed, and no connection has ended since
	totalWaits atomic.Int64
	servers    sync.Map // the set of accepting *Server
	streams    stream.Budget

	mu        sync.Mutex
	freed     chan struct{} // closed when a connection ends; nil without waiters
	lastSweep time.Time
}

// SetRoom sets the limits that all servers share. By default there are none.
func (h *Proxy) SetRoom(r Room) {
	h.connLimiter.limits.Store(&r)
	h.connLimiter.streams.SetLimit(r.StreamMemory)
	h.memory.SetTotal(r.Memory)
}

// DelayedStreams returns how many streams ever had to wait for Room.StreamMemory.
func (h *Proxy) DelayedStreams() int64 { return h.connLimiter.streams.Delayed() }

// Crowd returns the open connections of all servers, and how many ever had to wait for a slot.
func (h *Proxy) Crowd() (open int, waited int64) {
	return int(h.connLimiter.open.Load()), h.connLimiter.totalWaits.Load()
}

// tryAcquire takes a slot if one is free. The last eighth is reserved for other agents, or two full
// agents that forward to each other would deadlock.
func (r *connLimiter) tryAcquire(s *Server, t *trackedConn) bool {
	open, size := int(r.open.Add(1)), r.limits.Load()
	if size == nil {
		return true
	}
	if limit := size.Most(s.h.InFlight()); open <= limit-limit/8 || (open <= limit && s.mayBeAgent(t)) {
		return true
	}
	r.open.Add(-1)
	return false
}

// hasRoom reports whether n more clients would get a slot without waiting.
func (r *connLimiter) hasRoom(s *Server, n int) bool {
	size := r.limits.Load()
	if size == nil {
		return true
	}
	if limit := size.Most(s.h.InFlight()); int(r.open.Load())+n <= limit-limit/8 {
		return true
	}
	r.totalWaits.Add(1)
	return false
}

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

// isFull reports whether connections are waiting for a slot or being rejected.
func (r *connLimiter) isFull() bool { return r.waiting.Load() > 0 || r.stuck.Load() }

// acquire waits for a slot. It returns false if no connection ends within slotWaitTimeout.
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
			r.open.Add(1) // the listener's last connection may exceed the limit
			return true
		}
	}
}

// evictIdle prompts some idle connections to close, and returns the channel for a freed slot.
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

// canSplice reports whether every request in flight could have the two descriptors of a pipe.
func (h *Proxy) canSplice() bool {
	size := h.connLimiter.limits.Load()
	return size == nil || size.Files == 0 || h.InFlight() <= size.Files/32
}

// mayBeAgent reports whether the connection comes from an address in Config.Accept.
func (s *Server) mayBeAgent(t *trackedConn) bool {
	return s.h.cfg.Accept != nil && s.h.cfg.Accept(t.client.Addr())
}

// shouldEvict reports whether an idle connection should close, to free its slot or its address.
func (c *h1Conn) shouldEvict(idle time.Duration) bool {
	return (c.s.h.connLimiter.isFull() || c.tracked.vacating.Load()) && idle >= evictIdleTimeout &&
		(!c.isFirstRequest || idle >= evictNewTimeout) && c.Peek() != socket.PeekData
}
