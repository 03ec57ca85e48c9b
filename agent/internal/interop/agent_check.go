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
	checkConns = 64                    // at a time; more wait
	checkTime  = 2 * time.Second       // that one of them may take
	checkRead  = 1 << 10               // bytes that are read of what it says (agent-send)
	checkWhy   = 100                   // bytes of a reason
	checkPause = 50 * time.Millisecond // after a connection could not be accepted
)

// AgentCheck is the part that answers HAProxy's agent-check (its manual, section 5.2): a line for each connection, and the end of
// it. See [AgentCheck.Answer].
type AgentCheck struct {
	component.Plain
	agent  *Agent
	ports  *listeners.Ports
	memory Memory
	sock   net.Listener  // nil: nobody can ask
	conns  chan struct{} // holds one for each connection
	free   freeShare
	said   wording
	askers askers
	strays component.Trouble // addresses that may not ask
}

// Memory is where is kept, from one start to the next, what has to be done only once.
type Memory struct {
	Done func(name string) bool
	Keep func(name, text string)
}

// NewAgentCheck returns one that answers at the port of [agent_check], if there is one.
func NewAgentCheck(a *Agent, ports *listeners.Ports, memory Memory) *AgentCheck {
	return &AgentCheck{
		agent: a, ports: ports, memory: memory, conns: make(chan struct{}, checkConns), askers: askers{all: map[netip.Addr]*asker{}},
	}
}

// Prepare has nothing to open: the ports have.
func (c *AgentCheck) Prepare(_, _ *config.Config) (component.Change, error) {
	return component.Change{Commit: c.follow}, nil
}

// askEvery is how often HAProxy asks by default (agent-inter, 2 s), and a tenth. Several backends ask from one address, each for
// itself, so that what is measured may be less than the time between two questions of one of them.
const askEvery = 2200 * time.Millisecond

// Leave waits for those who have asked lately to do so once more.
func (c *AgentCheck) Leave(context.Context) time.Duration {
	every := c.askers.slowest(time.Now())
	if every == 0 {
		return 0
	}
	return max(askEvery, every*11/10)
}

// Met notes a connection to a [[listen]].
func (c *AgentCheck) Met(from net.Addr) { c.askers.visit(from, time.Now()) }

// follow goes on with the port that there is now, or with none. Who is connected by the one before gets an answer.
func (c *AgentCheck) follow(g *component.Group) {
	var next net.Listener
	for _, p := range c.ports.Of(listeners.AgentCheck) {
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
			component.Sleep(ctx, checkPause)
			continue
		}
		c.conns <- struct{}{} // nobody keeps a place for long
		wg.Go(func() {
			c.talk(conn)
			<-c.conns
		})
	}
}

// talk answers one connection. What it says is read, though it changes nothing: to close with bytes unread would cut the answer
// off.
func (c *AgentCheck) talk(conn net.Conn) {
	defer conn.Close()
	now := time.Now()
	from := conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
	if !component.Allows(c.agent.Config().AgentCheck.Allow, from) {
		c.strays.Note(c.agent.Log, "rejected an agent_check connection; to permit it, "+
			"add the address to agent_check.allow",
			fmt.Errorf("connection from %v", from))
		return
	}
	_ = conn.SetDeadline(now.Add(checkTime)) // it is open
	if _, err := io.WriteString(conn, c.Answer(now, from)+"\n"); err != nil {
		return
	}
	if half, ok := conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, conn, checkRead) // until it closes, too
	}
}

// Note takes in how this host was since the beat before.
func (c *AgentCheck) Note(n *node.Node, now time.Time) {
	c.said.note(n.State)
	farm := c.agent.Config().AgentCheck.Farm
	s := c.agent.Origin(farm)
	for i := range n.Services {
		svc := &n.Services[i]
		if s == nil || svc.Farm != farm || !svc.Ready {
			continue // what a web server does that is down says nothing
		}
		if free, known := s.free(svc, n.Direct); known {
			c.free.note(farm, free, now)
		}
	}
}

const (
	maxAskers = 1024
	askerGone = time.Minute      // since its last question
	visitTime = 30 * time.Second // in which who has us between itself and the web server connects at least twice
)

// askers are those who ask how this host is: how often, and whether they have us between themselves and the web server.
type askers struct {
	some atomic.Bool // there are any; so that a connection of somebody else costs nothing where nobody asks
	mu   sync.Mutex
	all  map[netip.Addr]*asker
}

type asker struct {
	asked  time.Time     // last
	every  time.Duration // from the question before to that one
	visits [2]time.Time  // its last two connections to a [[listen]], the older one first
}

// ask notes a question, and reports whether requests and checks from there come to this agent, too.
func (k *askers) ask(from netip.Addr, now time.Time) (throughUs bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.all[from]
	if a == nil {
		if len(k.all) >= maxAskers {
			clear(k.all) // the next questions make them known again
		}
		a = &asker{}
		k.all[from] = a
		k.some.Store(true)
	} else {
		a.every = now.Sub(a.asked)
	}
	a.asked = now
	return !a.visits[0].IsZero() && now.Sub(a.visits[0]) < visitTime
}

// visit notes a connection to a [[listen]].
func (k *askers) visit(from net.Addr, now time.Time) {
	if !k.some.Load() {
		return
	}
	tcp, ok := from.(*net.TCPAddr)
	if !ok {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if a := k.all[tcp.AddrPort().Addr().Unmap().WithZone("")]; a != nil {
		a.visits = [2]time.Time{a.visits[1], now}
	}
}

// slowest returns the longest time between two questions of one who still asks; 0 if nobody does.
func (k *askers) slowest(now time.Time) (d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, a := range k.all {
		if now.Sub(a.asked) < max(askerGone, 2*a.every) {
			d = max(d, a.every)
		}
	}
	return d
}
