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
	// dialTimeout is how long a connection may take to be made. The library would give 10 s to a seed that is down.
	dialTimeout = 3 * time.Second
	// packetQueueSize is how many datagrams wait while the library is busy; of more, those that come are dropped.
	packetQueueSize = 256
)

// libraryTransport is what one instance of the library has of our sockets. These outlive it: see [Transport.restart].
type libraryTransport struct {
	parent      *Transport
	packets     chan *hashicorp.Packet
	streams     chan net.Conn
	done        chan struct{}
	dialCtx     context.Context // ends with done
	cancelDials context.CancelFunc

	mu         sync.Mutex
	isShutDown bool
	openConns  map[*trackedConn]bool // that are open
}

func newLibraryTransport(t *Transport) *libraryTransport {
	l := &libraryTransport{
		parent: t, packets: make(chan *hashicorp.Packet, packetQueueSize), streams: make(chan net.Conn), done: make(chan struct{}),
		openConns: map[*trackedConn]bool{},
	}
	l.dialCtx, l.cancelDials = context.WithCancel(context.Background())
	return l
}

// FinalAdvertiseAddr returns where others reach us: what the configuration says, and never a guess.
func (l *libraryTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	a := l.parent.cfg.Advertise
	return a.Addr().AsSlice(), int(a.Port()), nil
}

// WriteTo sends a datagram. What may not be sent is lost, as far as the library knows: it is to take such a member for dead,
// which it does not after an error of ours.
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

// WriteToAddress is WriteTo: names are addresses.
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
		d.LocalAddr = &net.TCPAddr{IP: from.AsSlice()} // by which the other side knows us
	}
	c, err := d.DialContext(l.dialCtx, "tcp", to.String())
	if err != nil {
		return nil, err
	}
	s := &trackedConn{filteredConn: filteredConn{Conn: c, filter: l.parent.currentFilter()}, owner: l}
	if !l.trackConn(s) {
		return nil, net.ErrClosed
	}
	return s, nil
}

// DialAddressTimeout is DialTimeout: names are addresses.
func (l *libraryTransport) DialAddressTimeout(a hashicorp.Address, timeout time.Duration) (net.Conn, error) {
	return l.DialTimeout(a.Addr, timeout)
}

// PacketCh brings the datagrams.
func (l *libraryTransport) PacketCh() <-chan *hashicorp.Packet { return l.packets }

// StreamCh brings the connections.
func (l *libraryTransport) StreamCh() <-chan net.Conn { return l.streams }

// Shutdown ends all that goes on over this link. The sockets stay open.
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
		_ = s.Conn.Close() // whoever reads from it closes the stream
	}
	return nil
}

// deliverPacket hands a datagram to the library.
func (l *libraryTransport) deliverPacket(p *hashicorp.Packet) {
	select {
	case l.packets <- p:
	default: // a flood: gossip comes again
	}
}

// deliverStream hands a connection to the library.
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

// trackConn notes a connection as open. If the link has ended, it is closed.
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

// trackedConn is a connection of a link.
type trackedConn struct {
	filteredConn
	owner       *libraryTransport
	releaseSlot func() // gives back its place among those that came in; nil if we began it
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

// connLimiter bounds the connections that came in and are open.
type connLimiter struct {
	mu      sync.Mutex
	total   int
	perAddr map[netip.Addr]int
}

// How many connections may have come in: from all, and from one address. Each may cost as much memory as a large cluster's
// state has.
const (
	maxInboundConns        = 32
	maxInboundConnsPerAddr = 4
)

// acquire takes a place, and returns what gives it back, or nil if there is none.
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
		if p.perAddr[from]--; p.perAddr[from] == 0 {
			delete(p.perAddr, from)
		}
	}
}

// parseAllowedAddr returns the address of a member that we may send to: what somebody else says of one could lead us anywhere.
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
