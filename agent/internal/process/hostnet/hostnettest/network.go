// Package hostnettest is an in-memory network of hosts for use with testing/synctest. It can lose
// datagrams, cut links, reject connections and crash hosts.
package hostnettest

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"backhand/agent/internal/process/hostnet"
)

// Network connects hosts. It is safe for concurrent use.
type Network struct {
	mu         sync.Mutex // guards all hosts and sockets too
	rand       *rand.Rand
	loss       float64
	faults     map[link]Fault
	hosts      map[netip.Addr]*Host
	conns      map[*conn]bool
	transports map[*transport]bool
	lastPort   uint16
	capture    func(from, to netip.Addr, data []byte)
}

type link struct{ from, to netip.Addr }

// Fault is the state of the link from one host to another.
type Fault int

// The faults of a link.
const (
	None          Fault = iota
	DropAll             // datagrams are lost, and connections stall until the fault ends
	DropDatagrams       // connections work
	RejectTCP           // datagrams arrive
	DropMulticast       // unicast works
)

// New returns a network without hosts. The seed determines which datagrams are lost.
func New(seed uint64) *Network {
	return &Network{
		rand: rand.New(rand.NewPCG(seed, 0)), faults: map[link]Fault{},
		hosts: map[netip.Addr]*Host{}, conns: map[*conn]bool{}, transports: map[*transport]bool{},
	}
}

// SetLoss sets the probability that a receiver misses a datagram.
func (n *Network) SetLoss(probability float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.loss = probability
}

// Capture calls f for each write to a connection between two hosts, with the network locked.
func (n *Network) Capture(f func(from, to netip.Addr, data []byte)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.capture = f
}

// SetFault sets the state of one direction of a link.
func (n *Network) SetFault(from, to netip.Addr, f Fault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults[link{from, to}] = f
	for c := range n.conns {
		if f == RejectTCP && !c.accepted && c.host.addr == from && c.peer.host.addr == to {
			c.reset, c.peer.reset = true, true
		}
		c.changed.Broadcast()
	}
}

// isCut reports whether no TCP segments pass between the hosts. n.mu must be held.
func (n *Network) isCut(a, b *Host) bool {
	return a.crashed || b.crashed ||
		n.faults[link{a.addr, b.addr}] == DropAll || n.faults[link{b.addr, a.addr}] == DropAll
}

// Host is one run of a host, from its boot until a crash. It implements [hostnet.Network]. Loopback
// addresses and Unix sockets are private to it.
type Host struct {
	network   *Network
	addr      netip.Addr
	listeners map[string]*listener
	crashed   bool
}

// Boot adds a host. It resets the connections that others still have to an earlier host at addr.
func (n *Network) Boot(addr netip.Addr) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.peer.host.addr == addr {
			c.reset = true
			c.changed.Broadcast()
		}
	}
	n.hosts[addr] = &Host{network: n, addr: addr, listeners: map[string]*listener{}}
	return n.hosts[addr]
}

// Crash disconnects the host for good, without notice to other hosts.
func (h *Host) Crash() {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.crashed = true
	for c := range h.network.conns {
		if c.host == h {
			c.reset = true
			c.changed.Broadcast()
		}
	}
}

// maxSYNs is the number of attempts to connect, one per second.
const maxSYNs = 127

// Dial implements [hostnet.Network].
func (h *Host) Dial(ctx context.Context, d *net.Dialer, network, addr string) (net.Conn, error) {
	if d.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Timeout)
		defer cancel()
	}
	c, err := h.connect(addr)
	for i := 1; err == syscall.ETIMEDOUT && i < maxSYNs; i++ {
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(time.Second):
			c, err = h.connect(addr)
		}
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return c, nil
}

func (h *Host) connect(addr string) (*conn, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	server, source := h, netip.AddrFrom4([4]byte{127, 0, 0, 1})
	to, err := netip.ParseAddrPort(addr) // fails for a Unix socket
	if err == nil && !to.Addr().IsLoopback() {
		server, source = n.hosts[to.Addr()], h.addr
	}
	switch {
	case h.crashed:
		return nil, syscall.ENETDOWN
	case server == nil || n.isCut(h, server):
		return nil, syscall.ETIMEDOUT
	case server.listeners[addr] == nil || n.faults[link{h.addr, server.addr}] == RejectTCP:
		return nil, syscall.ECONNREFUSED
	}
	n.lastPort = max(n.lastPort+1, 1024)
	near, far := h.newConn(netip.AddrPortFrom(source, n.lastPort)), server.newConn(to)
	near.peer = far
	far.peer = near
	far.accepted = true
	l := server.listeners[addr]
	l.backlog = append(l.backlog, far)
	l.changed.Signal()
	return near, nil
}

// LocalAddrs implements [hostnet.Network].
func (h *Host) LocalAddrs() []netip.Addr { return []netip.Addr{h.addr} }

// ProxyDialer implements [hostnet.Network].
func (h *Host) ProxyDialer() hostnet.ProxyDial {
	return func(ctx context.Context, _ netip.Addr, addr string) (net.Conn, error) {
		return h.Dial(ctx, new(net.Dialer), "tcp", addr)
	}
}

// Listen implements [hostnet.Network]. An empty file takes the place of a Unix socket.
func (h *Host) Listen(_ *net.ListenConfig, network, addr string) (net.Listener, error) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	if h.listeners[addr] != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: syscall.EADDRINUSE}
	}
	if network == "unix" {
		if err := os.WriteFile(addr, nil, 0o600); err != nil {
			return nil, err
		}
	}
	h.listeners[addr] = &listener{host: h, addr: addr, changed: sync.NewCond(&h.network.mu)}
	return h.listeners[addr], nil
}

// CountClients implements [hostnet.Network].
func (h *Host) CountClients(server netip.AddrPort) (count int, _ error) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	for c := range h.network.conns {
		if c.host == h && c.addr == server && c.peer.host != h && !c.reset {
			count++
		}
	}
	return count, nil
}
