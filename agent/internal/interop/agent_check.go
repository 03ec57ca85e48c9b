package interop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/listeners"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

// Limits for agent-check connections. HAProxy polls every two seconds and reads one line.
const (
	maxCheckConns     = 64              // further connections wait
	checkTimeout      = 2 * time.Second // per connection
	maxCheckReadBytes = 1 << 10         // of HAProxy's agent-send string
	maxReasonBytes    = 100
	acceptRetryDelay  = 50 * time.Millisecond
)

// AgentCheck is the component that serves HAProxy's agent-check protocol (HAProxy manual, section
// 5.2): it writes one line to each connection and closes it. See [AgentCheck.Reply].
type AgentCheck struct {
	component.Base
	agent     *Agent
	ports     *listeners.Ports
	sock      net.Listener  // nil if not configured
	connSlots chan struct{} // semaphore
	spare     spareCapacity
	replies   replyState
	pollers   pollerSet
	rejectLog component.ErrorLog // for addresses outside agent_check.allow
}

// NewAgentCheck returns an AgentCheck that serves the [agent_check] port, if one is configured.
func NewAgentCheck(a *Agent, ports *listeners.Ports) *AgentCheck {
	return &AgentCheck{
		agent: a, ports: ports, connSlots: make(chan struct{}, maxCheckConns), pollers: pollerSet{byAddr: map[netip.Addr]*poller{}},
	}
}

// Prepare opens nothing; [listeners.Ports] owns the socket.
func (c *AgentCheck) Prepare(_, _ *config.Config) (component.Change, error) {
	return component.Change{Commit: c.syncListener}, nil
}

// defaultPollInterval is HAProxy's default agent-inter of 2 s plus 10%. It is a lower bound because
// several backends may poll from one address, which makes the measured interval too short.
const defaultPollInterval = 2200 * time.Millisecond

// Leave returns the time that active pollers need to poll once more.
func (c *AgentCheck) Leave(context.Context) time.Duration {
	every := c.pollers.longestInterval(time.Now())
	if every == 0 {
		return 0
	}
	return max(defaultPollInterval, every*11/10)
}

// RecordConn records a connection to a [[listen]] port.
func (c *AgentCheck) RecordConn(from net.Addr) { c.pollers.recordConn(from, time.Now()) }

// syncListener switches to the current port, if any. Connections to the old one are still served.
func (c *AgentCheck) syncListener(g *component.Group) {
	var next net.Listener
	for _, p := range c.ports.ForTable(listeners.AgentCheck) {
		next = p.Socket()
	}
	if next == c.sock {
		return
	}
	if c.sock != nil {
		_ = c.sock.Close() // may already be closed
	}
	c.sock = next
	if next != nil {
		g.Go(func(ctx context.Context) { c.serve(ctx, next) })
	}
}

// serve accepts until s is closed or ctx is done, and then waits for its connections.
func (c *AgentCheck) serve(ctx context.Context, s net.Listener) {
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		conn, err := s.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			pace.Sleep(ctx, acceptRetryDelay)
			continue
		}
		c.connSlots <- struct{}{} // checkTimeout bounds the wait
		wg.Go(func() {
			c.serveConn(conn)
			<-c.connSlots
		})
	}
}

// serveConn replies on one connection. It reads and discards the input, because closing with unread
// data would reset the connection and lose the reply.
func (c *AgentCheck) serveConn(conn net.Conn) {
	defer conn.Close()
	now := time.Now()
	from := conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
	if !component.ContainsAddr(c.agent.Config().AgentCheck.Allow, from) {
		c.rejectLog.Record(c.agent.Log, "rejected an agent_check connection; to permit it, "+
			"add the address to agent_check.allow",
			fmt.Errorf("connection from %v", from))
		return
	}
	_ = conn.SetDeadline(now.Add(checkTimeout)) // cannot fail on an open connection
	if _, err := io.WriteString(conn, c.Reply(now, from)+"\n"); err != nil {
		return
	}
	if half, ok := conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, conn, maxCheckReadBytes) // wait for the peer to close
	}
}

// RecordLoad records this node's state and load since the previous beat. Other work takes spare
// capacity as requests do.
func (c *AgentCheck) RecordLoad(n *node.Node, other node.OtherWork, now time.Time) {
	c.replies.recordState(n.State)
	farm := c.agent.Config().AgentCheck.Farm
	s := c.agent.Origin(farm)
	for i := range n.Services {
		svc := &n.Services[i]
		if s == nil || svc.Farm != farm || !svc.Ready {
			continue // the load of a failed origin is meaningless
		}
		if free, known := s.spareFraction(svc, n.AnnounceOnly); known {
			c.spare.record(farm, max(0, free-other.Share), now)
		}
	}
}

const (
	maxPollers    = 1024
	pollerTTL     = time.Minute      // since the last poll
	proxiedWindow = 30 * time.Second // a poller that uses this proxy connects twice within it
)

// pollerSet tracks the agent-check clients: how often each polls, and whether it reaches the web
// server through this agent.
type pollerSet struct {
	nonEmpty atomic.Bool // lets recordConn skip the lock if there are no pollers
	mu       sync.Mutex
	byAddr   map[netip.Addr]*poller
}

type poller struct {
	lastPoll  time.Time
	interval  time.Duration // between the last two polls
	lastConns [2]time.Time  // to a [[listen]] port, older first
}

// recordPoll records a poll and reports whether that address also sends requests or health checks
// through this agent.
func (ps *pollerSet) recordPoll(from netip.Addr, now time.Time) (proxied bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	a := ps.byAddr[from]
	if a == nil {
		if len(ps.byAddr) >= maxPollers {
			clear(ps.byAddr) // the next polls refill it
		}
		a = &poller{}
		ps.byAddr[from] = a
		ps.nonEmpty.Store(true)
	} else {
		a.interval = now.Sub(a.lastPoll)
	}
	a.lastPoll = now
	return !a.lastConns[0].IsZero() && now.Sub(a.lastConns[0]) < proxiedWindow
}

// recordConn records a connection to a [[listen]] port.
func (ps *pollerSet) recordConn(from net.Addr, now time.Time) {
	if !ps.nonEmpty.Load() {
		return
	}
	tcp, ok := from.(*net.TCPAddr)
	if !ok {
		return
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if a := ps.byAddr[tcp.AddrPort().Addr().Unmap().WithZone("")]; a != nil {
		a.lastConns = [2]time.Time{a.lastConns[1], now}
	}
}

// longestInterval returns the longest interval of any active poller, or 0 if there is none.
func (ps *pollerSet) longestInterval(now time.Time) (d time.Duration) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, a := range ps.byAddr {
		if now.Sub(a.lastPoll) < max(pollerTTL, 2*a.interval) {
			d = max(d, a.interval)
		}
	}
	return d
}
