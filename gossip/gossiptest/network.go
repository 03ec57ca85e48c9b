// Package gossiptest provides an in-memory network for gossip tests and a conformance test for
// [gossip.Transport] implementations.
package gossiptest

import (
	"bytes"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"backhand/gossip"
)

// Conditions are the faults that a Network injects. The zero value is a perfect network.
type Conditions struct {
	Loss      float64       // probability of loss, from 0 to 1, drawn per receiver
	Duplicate float64       // probability that a datagram arrives twice
	Delay     time.Duration // base latency
	Jitter    time.Duration // maximum extra latency; can reorder datagrams
}

// receiveQueueSize limits the datagrams queued per receiver. As with a socket, more are dropped.
const receiveQueueSize = 1024

// Network delivers each datagram to all transports, including the sender, like a multicast group.
// It is deterministic for a given seed and send order. In a synctest bubble, delays take no time.
type Network struct {
	mu              sync.Mutex
	rand            *rand.Rand
	conditions      Conditions
	transports      []*transport
	partitionByAddr map[netip.Addr]int // partition index; nil if the network is not partitioned
}

// NewNetwork returns a network without faults.
func NewNetwork(seed uint64) *Network {
	return &Network{rand: rand.New(rand.NewPCG(seed, seed))}
}

// Set changes the conditions for datagrams sent from now on.
func (n *Network) Set(c Conditions) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conditions = c
}

// Partition splits the network so that only addresses on the same side can communicate. Unlisted
// addresses reach only themselves. Each call replaces the last; no sides heals the network.
func (n *Network) Partition(sides ...[]netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(sides) == 0 {
		n.partitionByAddr = nil
		return
	}
	n.partitionByAddr = map[netip.Addr]int{}
	for i, side := range sides {
		for _, a := range side {
			n.partitionByAddr[a] = i
		}
	}
}

// Transport returns a new transport with the source address addr.
func (n *Network) Transport(addr netip.AddrPort) gossip.Transport {
	t := &transport{network: n, addr: addr, receiveQueue: make(chan datagram, receiveQueueSize), closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.transports = append(n.transports, t)
	return t
}

// Inject sends a datagram from an arbitrary source address, as a non-agent might.
func (n *Network) Inject(from netip.AddrPort, b []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := datagram{payload: bytes.Clone(b), from: from}
	for _, t := range n.transports {
		if n.connected(from.Addr(), t.addr.Addr()) {
			n.deliver(d, t)
		}
	}
}

// connected reports whether a can reach b under the current partition.
func (n *Network) connected(a, b netip.Addr) bool {
	if n.partitionByAddr == nil || a == b {
		return true
	}
	sideA, okA := n.partitionByAddr[a]
	sideB, okB := n.partitionByAddr[b]
	return okA && okB && sideA == sideB
}

func (n *Network) deliver(d datagram, to *transport) {
	c := n.conditions
	// Always draw the same random numbers, so that changing one condition does not affect the
	// outcomes of the others.
	lost, twice := n.rand.Float64() < c.Loss, n.rand.Float64() < c.Duplicate
	delays := [2]time.Duration{c.Delay, c.Delay}
	for i := range delays {
		delays[i] += time.Duration(n.rand.Float64() * float64(c.Jitter))
	}
	if lost {
		return
	}
	to.scheduleDelivery(d, delays[0])
	if twice {
		to.scheduleDelivery(d, delays[1])
	}
}

type datagram struct {
	payload []byte
	from    netip.AddrPort
}

type transport struct {
	network      *Network
	addr         netip.AddrPort
	receiveQueue chan datagram
	inFlight     []delayedDatagram // sorted by arrival time; guarded by network.mu
	closed       chan struct{}
	closeOnce    sync.Once
}

type delayedDatagram struct {
	datagram
	arrivalTime time.Time
}

// scheduleDelivery queues d after delay. network.mu must be held.
func (t *transport) scheduleDelivery(d datagram, delay time.Duration) {
	if delay <= 0 {
		t.enqueue(d)
		return
	}
	at := time.Now().Add(delay)
	i := len(t.inFlight)
	for i > 0 && t.inFlight[i-1].arrivalTime.After(at) {
		i--
	}
	t.inFlight = slices.Insert(t.inFlight, i, delayedDatagram{d, at})
	// Timers due at the same time run in any order, so each one delivers the earliest datagram.
	time.AfterFunc(delay, func() {
		t.network.mu.Lock()
		defer t.network.mu.Unlock()
		t.enqueue(t.inFlight[0].datagram)
		t.inFlight = t.inFlight[1:]
	})
}

func (t *transport) enqueue(d datagram) {
	select {
	case t.receiveQueue <- d:
	default: // the queue is full; drop the datagram
	}
}

func (t *transport) isClosed() bool {
	select {
	case <-t.closed:
		return true
	default:
		return false
	}
}

func (t *transport) Send(b []byte) error {
	if t.isClosed() {
		return net.ErrClosed
	}
	t.network.Inject(t.addr, b)
	return nil
}

func (t *transport) Receive(b []byte) (int, netip.AddrPort, error) {
	if t.isClosed() {
		return 0, netip.AddrPort{}, net.ErrClosed
	}
	select {
	case d := <-t.receiveQueue:
		return copy(b, d.payload), d.from, nil
	case <-t.closed:
		return 0, netip.AddrPort{}, net.ErrClosed
	}
}

func (t *transport) Close() error {
	t.closeOnce.Do(func() {
		close(t.closed)
		n := t.network
		n.mu.Lock()
		defer n.mu.Unlock()
		n.transports = slices.DeleteFunc(n.transports, func(o *transport) bool { return o == t })
	})
	return nil
}

func (t *transport) String() string { return "memory, from " + t.addr.String() }
