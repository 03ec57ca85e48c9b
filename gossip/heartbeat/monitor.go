package heartbeat

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip"
	"backhand/gossip/node"
)

// Config specifies which senders a [Monitor] trusts and what it announces.
type Config struct {
	// Accept reports whether a sender is trusted. It is called for every datagram. Required.
	Accept func(from netip.Addr) bool
	// Self returns this host's message. It is called once per second while there is a Send
	// transport, and once more at shutdown. Required.
	Self func(now time.Time) Message
	// Changed, if not nil, is called after each accepted heartbeat. It must not block.
	Changed func()
	// Log is the logger. If it is nil, nothing is logged.
	Log *slog.Logger
}

// Service is the service that all hosts are assumed to provide, since heartbeats name none.
type Service struct {
	Farm     string
	Port     uint16  // port of hosts that announce none
	Capacity float64 // concurrent requests that a host can run at full speed; 0 if unknown
}

// Links are the transports of a Monitor. Listen and Send may be the same socket.
type Links struct {
	Listen gossip.Transport // nil disables receiving
	Send   gossip.Transport // nil disables announcements
}

// Reason is why a datagram was dropped.
type Reason uint8

// Drop reasons, in the order in which they are checked.
const (
	DropCIDR      Reason = iota // the source address is not accepted
	DropMalformed               // the datagram is not a valid heartbeat
	DropFull                    // the host table is full
	Reasons                     // number of reasons
)

// String returns the label value used in metrics.
func (r Reason) String() string {
	names := [Reasons]string{"cidr", "malformed", "full"}
	if r >= Reasons {
		return "unknown"
	}
	return names[r]
}

// Monitor receives heartbeats and announces this host. It is safe for concurrent use.
type Monitor struct {
	cfg         Config
	started     atomic.Bool
	dropped     [Reasons]atomic.Uint64
	nextDropLog [Reasons]atomic.Int64 // earliest time of the next log line; see node.Nanos

	mu     sync.Mutex
	table  *hostTable
	links  Links
	runCtx context.Context
	wg     sync.WaitGroup // tracks the receive loops

	// Only the announcing goroutine uses these.
	sendFailing        bool // the last message could not be sent
	zeroWorkerMessages int  // consecutive messages that announced no workers
	buf                []byte
}

// maxZeroWorkerMessages is how often "no workers" is sent: twice, in case a datagram is lost.
const maxZeroWorkerMessages = 2

// New returns a Monitor that does nothing until Run.
func New(cfg Config) (*Monitor, error) {
	if cfg.Accept == nil || cfg.Self == nil {
		return nil, errors.New("heartbeat: Accept and Self are required")
	}
	if cfg.Changed == nil {
		cfg.Changed = func() {}
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Monitor{cfg: cfg, table: newHostTable()}, nil
}

// Set replaces the service and the transports. The Monitor takes ownership of new transports and
// closes unused ones, or all of them once Run has ended. A nil l.Listen clears the host table.
func (m *Monitor) Set(s Service, l Links) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.table.setService(s)
	if l.Listen == nil {
		m.table = newHostTable()
		m.table.service = s
	}
	if m.runCtx != nil && m.runCtx.Err() != nil {
		l.Close()
		l = Links{}
	}
	old := m.links
	m.links = l
	closeLinks(old, l)
	if m.runCtx == nil {
		return
	}
	for _, t := range l.transports() {
		if !old.has(t) {
			m.wg.Go(func() { m.receiveLoop(m.runCtx, t) })
		}
	}
}

// Links returns the transports in use.
func (m *Monitor) Links() Links {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.links
}

// transports returns the distinct non-nil transports.
func (l Links) transports() []gossip.Transport {
	var out []gossip.Transport
	if l.Listen != nil {
		out = append(out, l.Listen)
	}
	if l.Send != nil && l.Send != l.Listen {
		out = append(out, l.Send)
	}
	return out
}

func (l Links) has(t gossip.Transport) bool { return t == l.Listen || t == l.Send }

// Close closes both transports.
func (l Links) Close() { closeLinks(l, Links{}) }

// closeLinks closes the transports in l that are not also in keep.
func closeLinks(l, keep Links) {
	for _, t := range l.transports() {
		if !keep.has(t) {
			_ = t.Close() // closing a datagram socket loses no data
		}
	}
}

// Run receives and sends heartbeats until ctx ends. It then sends a final message, closes the
// transports and waits for its goroutines. It fails only if called twice, not on network errors.
func (m *Monitor) Run(ctx context.Context) error {
	if !m.started.CompareAndSwap(false, true) {
		return errors.New("heartbeat: Run called more than once")
	}
	m.mu.Lock()
	m.runCtx = ctx
	for _, t := range m.links.transports() {
		m.wg.Go(func() { m.receiveLoop(ctx, t) })
	}
	m.mu.Unlock()

	for ctx.Err() == nil {
		m.announce()
		// Multiples of the interval coincide with the agent's other timers, which saves a wakeup.
		next := time.Now().Truncate(Interval).Add(Interval)
		select {
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
		}
	}
	m.announce() // by now Self reports no workers
	m.Set(Service{}, Links{})
	m.wg.Wait()
	return nil
}

// announce sends one message. A network outage is logged once at its start and once at its end.
//
// A host without workers announces that and then goes silent, because mod_lbmethod_heartbeat sends
// requests to a balancer's last member even with ready=0, until it has been silent for 10 s.
func (m *Monitor) announce() {
	to := m.Links().Send
	if to == nil {
		return
	}
	self := m.cfg.Self(time.Now())
	if self.Ready+self.Busy > 0 {
		m.zeroWorkerMessages = 0
	} else {
		m.zeroWorkerMessages++
		if m.zeroWorkerMessages > maxZeroWorkerMessages {
			return
		}
	}
	m.buf = self.Append(m.buf[:0])
	err := to.Send(m.buf)
	switch {
	case errors.Is(err, net.ErrClosed):
		return // the transport was just replaced
	case err != nil && !m.sendFailing:
		m.cfg.Log.Warn("cannot send Apache heartbeats; retrying", "to", to.String(), "err", err)
	case err == nil && m.sendFailing:
		m.cfg.Log.Info("sending Apache heartbeats again", "to", to.String())
	}
	m.sendFailing = err != nil
}

// AppendNodes appends the hosts seen in the last hour to nodes, as immutable nodes in unspecified
// order. An existing node or a physical of the farm takes precedence over a host at the same
// address, so that unauthenticated heartbeats cannot replace authenticated or configured members.
func (m *Monitor) AppendNodes(nodes []*node.Node, now time.Time, physicals []node.Physical) []*node.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.table.appendNodes(nodes, now, physicals)
}

// Addrs returns the addresses of the known hosts, or nil if there are none.
func (m *Monitor) Addrs() map[netip.Addr]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.table.hostsPerAddr) == 0 {
		return nil
	}
	addrs := make(map[netip.Addr]bool, len(m.table.hostsPerAddr))
	for a := range m.table.hostsPerAddr {
		addrs[a] = true
	}
	return addrs
}

// Dropped returns how many datagrams were dropped, by Reason.
func (m *Monitor) Dropped() (out [Reasons]uint64) {
	for r := range out {
		out[r] = m.dropped[r].Load()
	}
	return out
}
