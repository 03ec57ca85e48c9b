package memberlist

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	hashicorp "github.com/hashicorp/memberlist"
)

const (
	// dialTimeout limits connection setup. The library would wait 10 s for a seed that is down.
	dialTimeout = 3 * time.Second
	// packetQueueSize is how many datagrams are queued for the library before new ones are dropped.
	packetQueueSize = 256
)

// libraryTransport implements the library's Transport interface for one instance. It uses the
// parent's sockets, which outlive it; see [Transport.restartInstance].
type libraryTransport struct {
	parent      *Transport
	packets     chan *hashicorp.Packet
	streams     chan net.Conn
	done        chan struct{}
	dialCtx     context.Context // canceled when done is closed
	cancelDials context.CancelFunc

	mu         sync.Mutex
	isShutDown bool
	openConns  map[*trackedConn]bool
}

func newLibraryTransport(t *Transport) *libraryTransport {
	l := &libraryTransport{
		parent: t, packets: make(chan *hashicorp.Packet, packetQueueSize), streams: make(chan net.Conn), done: make(chan struct{}),
		openConns: map[*trackedConn]bool{},
	}
	l.dialCtx, l.cancelDials = context.WithCancel(context.Background())
	return l
}

// FinalAdvertiseAddr returns the configured advertise address. It never guesses one.
func (l *libraryTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	a := l.parent.cfg.Advertise
	return a.Addr().AsSlice(), int(a.Port()), nil
}

// WriteTo sends a datagram. Datagrams to disallowed addresses are dropped without an error, because
// the library would not declare the member dead after a local send error.
func (l *libraryTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	select {
	case <-l.done:
		return time.Time{}, net.ErrClosed
	default:
	}
	to, err := l.parent.parseAllowedAddr(addr)
	if err != nil {
		return time.Now(), nil
	}
	_, err = l.parent.packetConn.WriteToUDPAddrPort(b, to)
	return time.Now(), err
}

// WriteToAddress is like WriteTo. It ignores the member's name, which equals its address.
func (l *libraryTransport) WriteToAddress(b []byte, a hashicorp.Address) (time.Time, error) {
	return l.WriteTo(b, a.Addr)
}

// DialTimeout connects to a member.
func (l *libraryTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	to, err := l.parent.parseAllowedAddr(addr)
	if err != nil {
		return nil, err
	}
	d := net.Dialer{Timeout: min(timeout, dialTimeout)}
	if from := l.parent.cfg.Bind.Addr(); !from.IsUnspecified() && from.Is4() == to.Addr().Is4() {
		d.LocalAddr = &net.TCPAddr{IP: from.AsSlice()} // the peer identifies us by this address
	}
	c, err := d.DialContext(l.dialCtx, "tcp", to.String())
	if err != nil {
		return nil, err
	}
	s := &trackedConn{Conn: c, filter: l.parent.currentFilter(), owner: l}
	if !l.trackConn(s) {
		return nil, net.ErrClosed
	}
	return s, nil
}

// DialAddressTimeout is like DialTimeout. It ignores the member's name.
func (l *libraryTransport) DialAddressTimeout(a hashicorp.Address, timeout time.Duration) (net.Conn, error) {
	return l.DialTimeout(a.Addr, timeout)
}

// PacketCh returns the channel of incoming datagrams.
func (l *libraryTransport) PacketCh() <-chan *hashicorp.Packet { return l.packets }

// StreamCh returns the channel of incoming connections.
func (l *libraryTransport) StreamCh() <-chan net.Conn { return l.streams }

// Shutdown cancels dials and closes this instance's connections. The parent's sockets stay open.
func (l *libraryTransport) Shutdown() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isShutDown {
		return nil
	}
	l.isShutDown = true
	close(l.done)
	l.cancelDials()
	for s := range l.openConns {
		_ = s.Conn.Close() // the reader then closes the trackedConn
	}
	return nil
}

// deliverPacket queues a datagram for the library.
func (l *libraryTransport) deliverPacket(p *hashicorp.Packet) {
	select {
	case l.packets <- p:
	default: // the queue is full; gossip is retransmitted anyway
	}
}

// deliverStream passes an inbound connection to the library.
func (l *libraryTransport) deliverStream(s *trackedConn) {
	s.owner = l
	if !l.trackConn(s) {
		return
	}
	select {
	case l.streams <- s:
	case <-l.done:
		_ = s.Close()
	}
}

// trackConn registers s as open. After Shutdown, it closes s instead and returns false.
func (l *libraryTransport) trackConn(s *trackedConn) bool {
	l.mu.Lock()
	if !l.isShutDown {
		l.openConns[s] = true
		l.mu.Unlock()
		return true
	}
	l.mu.Unlock()
	_ = s.Close()
	return false
}

// trackedConn is a connection that its libraryTransport closes on Shutdown.
type trackedConn struct {
	filteredConn
	owner       *libraryTransport
	releaseSlot func() // releases the connLimiter slot; nil for outbound connections
	closeOnce   sync.Once
}

// Close implements [net.Conn].
func (s *trackedConn) Close() error {
	err := s.Conn.Close()
	s.closeOnce.Do(func() {
		if s.releaseSlot != nil {
			s.releaseSlot()
		}
		s.owner.mu.Lock()
		defer s.owner.mu.Unlock()
		delete(s.owner.openConns, s)
	})
	return err
}

// connLimiter limits the number of open inbound connections.
type connLimiter struct {
	mu      sync.Mutex
	total   int
	perAddr map[netip.Addr]int
}

// Limits on inbound connections, in total and per address. Each connection can use as much memory
// as the state of a large cluster.
const (
	maxInboundConns        = 32
	maxInboundConnsPerAddr = 4
)

// acquire reserves a slot and returns a function that releases it, or nil if a limit is reached.
func (p *connLimiter) acquire(from netip.Addr) (release func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.total >= maxInboundConns || p.perAddr[from] >= maxInboundConnsPerAddr {
		return nil
	}
	p.total++
	p.perAddr[from]++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.total--
		p.perAddr[from]--
		if p.perAddr[from] == 0 {
			delete(p.perAddr, from)
		}
	}
}

// parseAllowedAddr parses a member's address and checks it against the accept list. Addresses come
// from other members and could point anywhere.
func (t *Transport) parseAllowedAddr(addr string) (netip.AddrPort, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("invalid address %.64q", addr)
	}
	to = netip.AddrPortFrom(to.Addr().Unmap(), to.Port())
	if !t.acceptsAddr(to.Addr()) {
		return netip.AddrPort{}, fmt.Errorf("%v is outside gossip.accept", to)
	}
	return to, nil
}
