package pool

import (
	"context"
	"io"
	"net"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// A probe is a connection that sends nothing but its end. A server closes it as soon as a worker is
// free to read it, however long requests take. If that happens promptly, nothing else is done.
// Otherwise, whenever the server falls silent, the probe closes the connections that are kept
// alive, until the server gets to it. If closing them is what helped, keep-alive is turned off for
// a while. That also leaves the workers to the server's other clients, such as other agents.

const (
	// A server without a worker limit may take a little longer to accept a probe than it has ever
	// needed to answer a new connection, within these bounds. Behind a tunnel, that can be long.
	minProbeGrace = 80 * time.Millisecond
	maxProbeGrace = time.Second
	// minProbeSilence, plus four round trips, is how long a server must have sent no response before
	// connections to it are closed. A server that is merely overloaded keeps responding.
	minProbeSilence = 20 * time.Millisecond
	// responseLag is how much later than a probe's end a simultaneous response may be noticed.
	responseLag  = 5 * time.Millisecond
	probeTimeout = 30 * time.Second
	// maxParked limits the file descriptors that a probe withholds. Further connections are closed.
	maxParked = 8

	// requiredEvidence is the sum of workerProbe.evidence that turns keep-alive off.
	requiredEvidence = 3
	// Keep-alive stays off for minOffPeriod, and four times as long on each prompt repeat.
	minOffPeriod = time.Minute
	maxOffPeriod = time.Hour
)

// workerProbe tests whether connections that are kept alive hold all workers of a server.
type workerProbe struct {
	server    *server
	cancel    context.CancelFunc
	started   time.Time
	dialStart uint64        // see arrival
	grace     time.Duration // see minProbeGrace
	silence   time.Duration // see minProbeSilence
	routine   bool          // no real connection is known to wait
	closedAt  time.Time     // when it last closed connections; zero if it has closed none

	// These are guarded by server.mu.
	dialEnd      uint64
	lastResponse time.Time
	aborted      bool    // the Set is closing its connections
	skipped      bool    // the server has answered a later connection
	overtaken    bool    // the server has answered a later request on an earlier connection
	parked       []*Conn // withheld from reuse since then, because they might never become idle
	overflowed   bool    // it has closed connections beyond maxParked, which is no evidence
}

// startProbe registers a probe, which the caller must run and finish. s.mu must be held.
func (s *server) startProbe(now time.Time, cancel context.CancelFunc) *workerProbe {
	s.probe = &workerProbe{
		server: s, cancel: cancel, started: now, dialStart: s.set.dialClock.Add(1),
		grace:   min(max(s.answerTime*5/4, minProbeGrace), maxProbeGrace),
		silence: minProbeSilence + 4*s.dialTime,
	}
	return s.probe
}

// recordResponse records that the server has answered a request that was sent at the given time.
func (s *server) recordResponse(sent time.Time) {
	if !s.watching.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.probe; p != nil {
		p.lastResponse = s.set.Config.Now()
		p.overtaken = p.overtaken || sent.Sub(p.started) > p.grace+p.silence
	}
}

// recordKeepAlive is server.recordKeepAlive during a probe. server.mu must be held.
func (p *workerProbe) recordKeepAlive(c *Conn, now time.Time) (taken, mustClose bool) {
	p.lastResponse = latest(p.lastResponse, now)
	switch {
	case !p.overtaken || p.skipped:
		return false, false
	case len(p.parked) == maxParked:
		p.overflowed = true
		return true, true
	}
	p.parked = append(p.parked, c)
	return true, false
}

// run frees workers until the server accepts the probe, and returns the evidence for a limit.
func (p *workerProbe) run(ctx context.Context) (evidence int) {
	s := p.server
	accepted := make(chan bool, 1)
	go func() { accepted <- p.send(ctx) }()
	for wait := p.grace + p.silence; ; {
		due := s.set.Config.Now().Add(wait)
		select {
		case ok := <-accepted:
			if !ok {
				return 0
			}
			return p.evidence(s.set.Config.Now())
		case <-time.After(wait):
		}
		s.mu.Lock()
		now := s.set.Config.Now()
		lastResponse := p.lastResponse
		skipped := p.skipped
		s.mu.Unlock()
		wait = p.silence
		switch {
		case skipped: // the server, or something in between, ignores probes
			p.cancel()
		case now.Sub(lastResponse) < p.silence:
			wait -= now.Sub(lastResponse)
		case now.Sub(due) < p.silence: // otherwise this host has stalled, and data may be unread
			p.closeKeptAlive()
		}
	}
}

// send opens the probe's connection, and reports whether the server closed it before ctx ended.
func (p *workerProbe) send(ctx context.Context) bool {
	s := p.server
	nc, err := s.dial(ctx)
	if err != nil {
		return false
	}
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { _ = nc.Close() })()
	s.mu.Lock()
	p.dialEnd = s.set.dialClock.Add(1)
	s.mu.Unlock()
	if hc, ok := nc.(halfCloser); !ok || hc.CloseWrite() != nil {
		return false
	}
	_, err = nc.Read(make([]byte, 1024)) // some servers send an error response first
	return err == nil || err == io.EOF
}

func (s *server) dial(ctx context.Context) (net.Conn, error) {
	if s.network == "unix" {
		return dialUnix(ctx, s.addr)
	}
	return s.set.Config.Dial(ctx, netip.Addr{}, s.addr)
}

// closeKeptAlive closes the server's idle and parked connections.
func (p *workerProbe) closeKeptAlive() {
	s := p.server
	conns := s.takeIdle()
	s.mu.Lock()
	conns, p.parked = append(conns, p.parked...), nil
	s.mu.Unlock()
	for _, c := range conns {
		p.closedAt = s.set.Config.Now()
		c.Drop()
	}
}

// evidence weighs the signs that the server accepted the probe because a connection was closed.
// Each has other possible causes, and can be absent if other clients also free workers.
func (p *workerProbe) evidence(acceptedAt time.Time) (signs int) {
	if p.closedAt.IsZero() {
		return 0
	}
	time.Sleep(responseLag)
	p.server.mu.Lock()
	defer p.server.mu.Unlock()
	if acceptedAt.Sub(p.closedAt) < p.silence/2 {
		signs++
	}
	if p.overtaken {
		signs++
	}
	switch {
	case p.lastResponse.IsZero(): // the server may have been paused
		signs += 2
	case acceptedAt.Sub(p.lastResponse) > p.silence/2: // a blocked event loop does both at once
		signs += 3
	}
	return signs
}

// finishProbe applies the result of a probe, and returns or closes the connections that it parked.
func (s *server) finishProbe(p *workerProbe, evidence int) {
	s.mu.Lock()
	now := s.set.Config.Now()
	s.probe = nil
	s.markAcceptedBefore(p.dialStart)
	s.updateWatching()
	if !p.closedAt.IsZero() {
		s.testedConns = 0
	}
	if now.Sub(s.evidenceAt) > probeMemory {
		s.evidence = 0
	}
	if evidence > 0 {
		s.evidence, s.evidenceAt = s.evidence+evidence, now
	} else if !p.routine && !p.overflowed {
		s.backoff = min(probeBackoff*max(s.backoff, minProbeDelay), maxProbeInterval)
		s.backoffAt = now
	}
	limited := s.evidence >= requiredEvidence
	if limited {
		s.turnKeepAliveOff(now)
	}
	period := s.offPeriod
	s.scheduleCheck(minProbeDelay)
	s.mu.Unlock()

	if !limited && !p.aborted {
		for _, c := range p.parked {
			c.pool.putBack(c, now)
		}
		return
	}
	p.closeKeptAlive()
	if report := s.set.Config.OnWorkerLimit; limited && report != nil {
		report(s.addr, period)
	}
}

// turnKeepAliveOff starts a period in which each connection carries one request. s.mu must be held.
func (s *server) turnKeepAliveOff(now time.Time) {
	if node.Nanos(now)-s.keepAliveOff.Load() < int64(s.offPeriod) && s.offPeriod > 0 {
		s.offPeriod = min(4*s.offPeriod, maxOffPeriod)
	} else {
		s.offPeriod = minOffPeriod
	}
	s.keepAliveOff.Store(node.Nanos(now.Add(s.offPeriod)))
	s.evidence, s.backoff = 0, 0
}
