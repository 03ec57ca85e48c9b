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
	"backhand/agent/internal/component"
	"backhand/agent/internal/listeners"
	"backhand/gossip/node"
)

// Bounds of those who ask how this host is. HAProxy asks every two seconds, and takes the first line.
const (
	maxCheckConns     = 64                    // at a time; more wait
	checkTimeout      = 2 * time.Second       // that one of them may take
	maxCheckReadBytes = 1 << 10               // bytes that are read of what it says (agent-send)
	maxReasonBytes    = 100                   // bytes of a reason
	acceptRetryDelay  = 50 * time.Millisecond // after a connection could not be accepted
)

// AgentCheck is the part that answers HAProxy's agent-check (its manual, section 5.2): a line for each connection, and the end of
// it. See [AgentCheck.Reply].
type AgentCheck struct {
	component.Base
	agent     *Agent
	ports     *listeners.Ports
	markers   MarkerStore
	sock      net.Listener  // nil: nobody can ask
	connSlots chan struct{} // holds one for each connection
	spare     spareCapacity
	replies   replyState
	pollers   pollerSet
	rejectLog component.ErrorLog // addresses that may not ask
}

// MarkerStore is where is kept, from one start to the next, what has to be done only once.
type MarkerStore struct {
	Has  func(name string) bool
	Save func(name, text string)
}

// NewAgentCheck returns one that answers at the port of [agent_check], if there is one.
func NewAgentCheck(a *Agent, ports *listeners.Ports, markers MarkerStore) *AgentCheck {
	return &AgentCheck{
		agent: a, ports: ports, markers: markers, connSlots: make(chan struct{}, maxCheckConns), pollers: pollerSet{byAddr: map[netip.Addr]*poller{}},
	}
}

// Prepare has nothing to open: the ports have.
func (c *AgentCheck) Prepare(_, _ *config.Config) (component.Change, error) {
	return component.Change{Commit: c.syncListener}, nil
}

// defaultPollInterval is how often HAProxy asks by default (agent-inter, 2 s), and a tenth. Several backends ask from one address, each for
// itself, so that what is measured may be less than the time between two questions of one of them.
const defaultPollInterval = 2200 * time.Millisecond

// Leave waits for those who have asked lately to do so once more.
func (c *AgentCheck) Leave(context.Context) time.Duration {
	every := c.pollers.longestInterval(time.Now())
	if every == 0 {
		return 0
	}
	return max(defaultPollInterval, every*11/10)
}

// RecordConn notes a connection to a [[listen]].
func (c *AgentCheck) RecordConn(from net.Addr) { c.pollers.recordConn(from, time.Now()) }

// syncListener goes on with the port that there is now, or with none. Who is connected by the one before gets an answer.
func (c *AgentCheck) syncListener(g *component.Group) {
	var next net.Listener
	for _, p := range c.ports.ForTable(listeners.AgentCheck) {
		next = p.Socket()
	}
	if next == c.sock {
		return
	}
	if c.sock != nil {
		_ = c.sock.Close() // once
	}
	c.sock = next
	if next != nil {
		g.Go(func(ctx context.Context) { c.serve(ctx, next) })
	}
}

// serve answers until the listener is closed or the context ends, and everybody who came in by it has gone.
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
			component.Sleep(ctx, acceptRetryDelay)
			continue
		}
		c.connSlots <- struct{}{} // nobody keeps a place for long
		wg.Go(func() {
			c.serveConn(conn)
			<-c.connSlots
		})
	}
}

// serveConn answers one connection. What it says is read, though it changes nothing: to close with bytes unread would cut the answer
// off.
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
	_ = conn.SetDeadline(now.Add(checkTimeout)) // it is open
	if _, err := io.WriteString(conn, c.Reply(now, from)+"\n"); err != nil {
		return
	}
	if half, ok := conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, conn, maxCheckReadBytes) // until it closes, too
	}
}

// RecordLoad takes in how this host was since the beat before.
func (c *AgentCheck) RecordLoad(n *node.Node, now time.Time) {
	c.replies.recordState(n.State)
	farm := c.agent.Config().AgentCheck.Farm
	s := c.agent.Origin(farm)
	for i := range n.Services {
		svc := &n.Services[i]
		if s == nil || svc.Farm != farm || !svc.Ready {
			continue // what a web server does that is down says nothing
		}
		if free, known := s.spareFraction(svc, n.Direct); known {
			c.spare.record(farm, free, now)
		}
	}
}

const (
	maxPollers    = 1024
	pollerTTL     = time.Minute      // since its last question
	proxiedWindow = 30 * time.Second // in which who has us between itself and the web server connects at least twice
)

// pollerSet are those who ask how this host is: how often, and whether they have us between themselves and the web server.
type pollerSet struct {
	nonEmpty atomic.Bool // there are any; so that a connection of somebody else costs nothing where nobody asks
	mu       sync.Mutex
	byAddr   map[netip.Addr]*poller
}

type poller struct {
	lastPoll  time.Time     // last
	interval  time.Duration // from the question before to that one
	lastConns [2]time.Time  // its last two connections to a [[listen]], the older one first
}

// recordPoll notes a question, and reports whether requests and checks from there come to this agent, too.
func (ps *pollerSet) recordPoll(from netip.Addr, now time.Time) (proxied bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	a := ps.byAddr[from]
	if a == nil {
		if len(ps.byAddr) >= maxPollers {
			clear(ps.byAddr) // the next questions make them known again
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

// recordConn notes a connection to a [[listen]].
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

// longestInterval returns the longest time between two questions of one who still asks; 0 if nobody does.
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
