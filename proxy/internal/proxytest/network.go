package proxytest

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// Network is an in-memory network.
type Network struct {
	mu         sync.Mutex
	listeners  map[string]*Listener
	blackholed map[string]bool
	port       uint16
	dials      map[string]int
}

// NewNetwork returns a network without listeners.
func NewNetwork() *Network {
	return &Network{listeners: map[string]*Listener{}, blackholed: map[string]bool{}, dials: map[string]int{}, port: 40000}
}

// Listen returns a listener at addr, which replaces any earlier one.
func (n *Network) Listen(addr string) *Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &Listener{addr: netip.MustParseAddrPort(addr), conns: make(chan net.Conn), done: make(chan struct{})}
	n.listeners[addr] = l
	return l
}

// Dial connects to addr. It is refused if the address has no listener.
func (n *Network) Dial(ctx context.Context, from netip.Addr, addr string) (net.Conn, error) {
	n.mu.Lock()
	l, dark := n.listeners[addr], n.blackholed[addr]
	n.port++
	n.dials[addr]++
	local := netip.AddrPortFrom(from, n.port)
	if !from.IsValid() {
		local = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), n.port)
	}
	n.mu.Unlock()
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	switch {
	case dark:
		<-ctx.Done()
		return nil, ctx.Err()
	case l == nil:
		return nil, refused
	}
	a, b := net.Pipe()
	select {
	case l.conns <- &Conn{Conn: b, local: l.addr, remote: local}:
		return &Conn{Conn: a, local: local, remote: l.addr}, nil
	case <-l.done:
		return nil, refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// SetBlackholed sets whether dials to addr time out.
func (n *Network) SetBlackholed(addr string, is bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blackholed[addr] = is
}

// Deliver makes the listener at addr accept c.
func (n *Network) Deliver(addr string, c net.Conn) {
	n.mu.Lock()
	l := n.listeners[addr]
	n.mu.Unlock()
	l.conns <- c
}

// DialCount returns how often addr has been dialed.
func (n *Network) DialCount(addr string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dials[addr]
}

// Listener is a listener on a [Network].
type Listener struct {
	addr  netip.AddrPort
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *Listener) Close() error   { l.once.Do(func() { close(l.done) }); return nil }
func (l *Listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

// Conn is a connection on a [Network].
type Conn struct {
	net.Conn
	local, remote netip.AddrPort
}

func (c *Conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *Conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }
