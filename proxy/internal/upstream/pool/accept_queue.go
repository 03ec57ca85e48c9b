package pool

import (
	"container/list"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// Servers such as Apache prefork and puma bind a worker to each connection. When the pools' open
// connections hold all workers, a newer connection waits in the server's accept queue. TCP does not
// show that: the connection looks the same as one with a slow request. So this file finds
// connections that may be waiting, and worker_probe.go tests whether they are.

const (
	// A connection must be unanswered for minProbeDelay, while another is kept alive, to cause a
	// probe. Each probe that finds no worker limit multiplies that delay, up to maxProbeDelay, and
	// the time until the next probe, up to maxProbeInterval.
	minProbeDelay    = 50 * time.Millisecond
	maxProbeDelay    = 500 * time.Millisecond
	maxProbeInterval = 15 * time.Second
	probeBackoff     = 4
	// probeMemory is how long the result of a probe counts.
	probeMemory = time.Minute
)

// server is the state of one listening address, shared by all pools that connect to it.
type server struct {
	set           *Set
	network, addr string

	// These are read for each request.
	watching     atomic.Bool  // there are unanswered connections, or a probe is running
	keepAliveOff atomic.Int64 // until when connections are not reused; see node.Nanos

	mu         sync.Mutex    // never held together with a Pool.mu
	pools      []*Pool       // the pools that have connected
	conns      int           // open connections
	dialTime   time.Duration // of the fastest dial; approximates the round-trip time
	answerTime time.Duration // shortest time from a dial to the first data
	unanswered list.List     // of *arrival, oldest first
	virtual    int           // how many of those are virtual
	timer      *time.Timer   // runs checkUnanswered; nil if that is not scheduled
	probe      *workerProbe  // nil if none is running

	backoff     time.Duration // time between probes
	backoffAt   time.Time     // when backoff last grew
	evidence    int           // for a worker limit; see workerProbe.evidence
	evidenceAt  time.Time
	testedConns int           // accepted connections when CheckSpareWorker last asked for a probe
	offPeriod   time.Duration // for how long keep-alive was last turned off
}

// arrival is a connection's place in its server's accept queue. Methods do nothing on nil.
type arrival struct {
	server *server
	// Values of Set.dialClock before and after the dial. Concurrent dials arrive in unknown order.
	dialStart, dialEnd uint64
	connectedAt        time.Time
	virtual            bool // it stands for another client's connection; see CheckSpareWorker

	// These are guarded by server.mu.
	elem      *list.Element // in server.unanswered; nil once the connection is accepted or closed
	blockedAt time.Time     // since when another connection has been kept alive; zero if none has
}

// halfCloser is a connection of a kind that can carry a probe.
type halfCloser interface{ CloseWrite() error }

// dialTracked calls dial and records the connection as unanswered. p is nil for a connection that
// belongs to no pool. file is the path of a Unix socket, or "" for TCP; a peer in a container
// reports a different path. The caller must call the arrival's markClosed method once.
func (ps *Set) dialTracked(p *Pool, file string, dial func() (net.Conn, error)) (net.Conn, *arrival, error) {
	began, dialStart := ps.Config.Now(), ps.dialClock.Add(1)
	nc, err := dial()
	if _, ok := nc.(halfCloser); err != nil || !ok || nc.RemoteAddr() == nil {
		return nc, nil, err
	}
	network, addr := "unix", file
	if file == "" {
		network, addr = "tcp", nc.RemoteAddr().String()
	}
	now := ps.Config.Now()
	s := ps.lockServer(network, addr)
	defer s.mu.Unlock()
	s.conns++
	s.dialTime = min(s.dialTime, now.Sub(began))
	if p != nil && !slices.Contains(s.pools, p) {
		s.pools = append(s.pools, p)
	}
	a := &arrival{server: s, dialStart: dialStart, dialEnd: ps.dialClock.Add(1), connectedAt: now}
	if s.allowsKeepAlive(now) {
		s.addUnanswered(a)
	}
	return nc, a, nil
}

// lockServer returns the server at addr with its mutex held, creating it if needed.
func (ps *Set) lockServer(network, addr string) *server {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	s := ps.servers[addr]
	if s == nil {
		s = &server{set: ps, network: network, addr: addr, dialTime: time.Second, answerTime: maxProbeGrace}
		ps.servers[addr] = s
	}
	s.mu.Lock()
	return s
}

// forgetRemovedPools drops the pools that are not in all, and reports whether s is now obsolete.
func (s *server) forgetRemovedPools(all map[Destination]*Pool, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pools = slices.DeleteFunc(s.pools, func(p *Pool) bool { return all[p.Destination] != p })
	return s.conns == 0 && s.probe == nil && s.allowsKeepAlive(now) &&
		(len(s.pools) == 0 || (s.offPeriod == 0 && now.Sub(s.backoffAt) > probeMemory))
}

func (s *server) allowsKeepAlive(now time.Time) bool {
	until := s.keepAliveOff.Load()
	return until == 0 || node.Nanos(now) >= until
}

// markAccepted records that the server has sent data on the connection. Servers accept connections
// in order, so it has also accepted all earlier ones.
func (a *arrival) markAccepted() {
	if a == nil {
		return
	}
	s := a.server
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.set.Config.Now()
	s.answerTime = min(s.answerTime, now.Sub(a.connectedAt))
	s.removeUnanswered(a)
	s.markAcceptedBefore(a.dialStart)
	if p := s.probe; p != nil {
		p.lastResponse = now
		p.skipped = p.skipped || (p.dialEnd != 0 && p.dialEnd < a.dialStart)
	}
}

// CheckSpareWorker is called after the first response on a connection. The pools cannot see other
// clients wait, such as another agent. So if the server is Apache or has shown signs of a
// worker limit, a probe takes their place whenever the connections have grown by a quarter.
func (c *Conn) CheckSpareWorker(isApache bool) {
	s := c.server
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now, accepted := s.set.Config.Now(), s.conns-s.unanswered.Len()+s.virtual
	if (!isApache && s.evidenceAt.IsZero()) || !s.allowsKeepAlive(now) {
		return
	}
	if accepted < max(2, s.testedConns+1, s.testedConns*5/4) {
		return
	}
	s.testedConns = accepted
	s.virtual++
	s.addUnanswered(&arrival{server: s, dialEnd: s.set.dialClock.Add(1), connectedAt: now, virtual: true})
}

// addUnanswered appends a to s.unanswered. s.mu must be held.
func (s *server) addUnanswered(a *arrival) {
	a.elem = s.unanswered.PushBack(a)
	s.watching.Store(true)
	s.scheduleCheck(minProbeDelay)
}

// markAcceptedBefore removes the connections that arrived before a value of Set.dialClock from the
// unanswered ones. s.mu must be held.
func (s *server) markAcceptedBefore(clock uint64) {
	for a := s.oldestUnanswered(); a != nil && a.dialEnd < clock; a = s.oldestUnanswered() {
		s.removeUnanswered(a)
	}
}

// markClosed records that the connection was closed. timedOut means that a TLS handshake or health
// check has failed for lack of an answer, which justifies an early probe for the next connection.
func (a *arrival) markClosed(timedOut bool) {
	if a == nil {
		return
	}
	s := a.server
	s.mu.Lock()
	defer s.mu.Unlock()
	if timedOut && a.elem != nil {
		s.backoff = 0
	}
	s.conns--
	s.removeUnanswered(a)
}

// removeUnanswered removes a from s.unanswered, if it is there. s.mu must be held.
func (s *server) removeUnanswered(a *arrival) {
	if a.elem != nil {
		s.unanswered.Remove(a.elem)
		a.elem = nil
		if a.virtual {
			s.virtual--
		}
		s.updateWatching()
		if s.unanswered.Len() == 0 && s.timer != nil && s.timer.Stop() {
			s.timer = nil // the check would only wake an idle agent
		}
	}
}

func (s *server) updateWatching() { s.watching.Store(s.unanswered.Len() > 0 || s.probe != nil) }

func (s *server) oldestUnanswered() *arrival {
	if e := s.unanswered.Front(); e != nil {
		return e.Value.(*arrival)
	}
	return nil
}

// recordKeepAlive records that c has finished a request and stays open. It reports whether a probe
// has taken c, which the caller must then leave alone.
func (s *server) recordKeepAlive(c *Conn, now time.Time) (taken bool) {
	mustClose := false
	s.mu.Lock()
	s.markBlocked(now)
	if s.probe != nil {
		taken, mustClose = s.probe.recordKeepAlive(c, now)
	}
	s.scheduleCheck(minProbeDelay)
	s.mu.Unlock()
	if mustClose {
		c.Drop()
	}
	return taken
}

// markBlocked records that a connection has been kept alive since t. s.mu must be held.
func (s *server) markBlocked(t time.Time) {
	for e := s.unanswered.Back(); e != nil; e = e.Prev() {
		a := e.Value.(*arrival)
		if !a.blockedAt.IsZero() {
			return // and so are all older ones
		}
		a.blockedAt = latest(t, a.connectedAt)
	}
}

// scheduleCheck arranges for checkUnanswered to run, unless it already will. s.mu must be held.
func (s *server) scheduleCheck(wait time.Duration) {
	if s.timer == nil && s.probe == nil && s.unanswered.Len() > 0 {
		s.timer = time.AfterFunc(wait, s.checkUnanswered)
	}
}

// checkUnanswered runs a probe if the oldest unanswered connection has been blocked long enough.
func (s *server) checkUnanswered() {
	idleSince := s.oldestIdle()
	s.mu.Lock()
	now := s.set.Config.Now()
	s.timer = nil
	if !idleSince.IsZero() {
		s.markBlocked(idleSince)
	}
	a := s.oldestUnanswered()
	if a == nil || a.blockedAt.IsZero() || s.probe != nil || !s.allowsKeepAlive(now) {
		s.mu.Unlock()
		return
	}
	if now.Sub(s.backoffAt) > probeMemory {
		s.backoff = 0
	}
	delay := min(max(s.backoff, minProbeDelay), maxProbeDelay)
	if due := latest(a.blockedAt.Add(delay), s.backoffAt.Add(s.backoff)); now.Before(due) {
		s.scheduleCheck(min(due.Sub(now), maxProbeDelay)) // markClosed may end the backoff
		s.mu.Unlock()
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	probe := s.startProbe(now, cancel)
	probe.routine = a.virtual
	s.mu.Unlock()
	s.finishProbe(probe, probe.run(ctx))
}

func (s *server) copyPools() []*Pool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.pools)
}

// oldestIdle returns since when a connection to the server has been idle, or zero if none is.
func (s *server) oldestIdle() (since time.Time) {
	for _, p := range s.copyPools() {
		p.mu.Lock()
		i := slices.IndexFunc(p.idle, s.owns)
		if i >= 0 && (since.IsZero() || p.idle[i].idleSince.Before(since)) {
			since = p.idle[i].idleSince
		}
		p.mu.Unlock()
	}
	return since
}

// takeIdle removes the idle connections to the server from their pools.
func (s *server) takeIdle() (conns []*Conn) {
	for _, p := range s.copyPools() {
		p.mu.Lock()
		p.idle = slices.DeleteFunc(p.idle, func(c *Conn) bool {
			if s.owns(c) {
				conns = append(conns, c)
			}
			return s.owns(c)
		})
		p.mu.Unlock()
	}
	return conns
}

func (s *server) owns(c *Conn) bool { return c.server == s }

// stopProbing cancels the scheduled check and the running probe.
func (s *server) stopProbing() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
	if s.probe != nil {
		s.probe.aborted = true
		s.probe.cancel()
	}
	s.markAcceptedBefore(s.set.dialClock.Add(1))
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
