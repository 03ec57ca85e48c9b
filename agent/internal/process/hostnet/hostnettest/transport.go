package hostnettest

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip"
)

const (
	groupPort     = 4445
	queueLength   = 1024 // datagrams per receiver; more are dropped
	datagramDelay = 2 * time.Millisecond
)

// transport implements [gossip.Transport].
type transport struct {
	host   *Host
	addr   netip.AddrPort
	peers  []string // nil for a group
	group  netip.AddrPort
	queue  chan datagram
	direct chan datagram // for SendTo; nil if the transport has no socket for it
	closed chan struct{}
}

type datagram struct {
	payload []byte
	from    netip.AddrPort
}

// OpenGroup implements hostnet.Network.
func (h *Host) OpenGroup(cfg gossip.SocketConfig) (gossip.Transport, error) {
	t := h.newTransport(groupPort, nil)
	t.group = cfg.Destination.Addr
	if cfg.Direct {
		t.direct = make(chan datagram, queueLength)
	}
	return group{h.addTransport(t)}, nil
}

// OpenUnicast implements hostnet.Network. The peers must be addresses, and cannot change.
func (h *Host) OpenUnicast(cfg gossip.UnicastConfig) (gossip.Transport, error) {
	var peers []string
	for _, p := range cfg.Peers {
		peers = append(peers, p.String())
	}
	t := h.newTransport(cfg.Listen.Port(), peers)
	t.direct = t.queue
	return h.addTransport(t), nil
}

func (h *Host) newTransport(port uint16, peers []string) *transport {
	return &transport{
		host: h, addr: netip.AddrPortFrom(h.addr, port), peers: peers,
		queue: make(chan datagram, queueLength), closed: make(chan struct{}),
	}
}

func (h *Host) addTransport(t *transport) *transport {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.network.transports[t] = true
	return t
}

func (t *transport) Send(b []byte) error {
	return t.send(b, func(to *transport, fault Fault) chan datagram {
		isInGroup := t.peers == nil && to.peers == nil && to.group == t.group && fault != DropMulticast
		if isInGroup || (to != t && slices.Contains(t.peers, to.addr.String())) {
			return to.queue
		}
		return nil
	})
}

// SendTo sends a datagram to the same port of one host.
func (t *transport) SendTo(b []byte, addr netip.Addr, _ int) error {
	if t.direct == nil {
		return errors.ErrUnsupported
	}
	return t.send(b, func(to *transport, _ Fault) chan datagram {
		if to.addr == netip.AddrPortFrom(addr, t.addr.Port()) {
			return to.direct
		}
		return nil
	})
}

// send delivers b to the queue that queueOf returns for each transport that datagrams can reach.
func (t *transport) send(b []byte, queueOf func(*transport, Fault) chan datagram) error {
	n := t.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.transports[t] {
		return net.ErrClosed
	}
	var queues []chan datagram
	for to := range n.transports {
		fault := n.faults[link{t.host.addr, to.host.addr}]
		if t.host.crashed || to.host.crashed || fault == DropAll || fault == DropDatagrams {
			continue
		}
		if q := queueOf(to, fault); q != nil && (to == t || n.rand.Float64() >= n.loss) {
			queues = append(queues, q)
		}
	}
	d := datagram{bytes.Clone(b), t.addr}
	time.AfterFunc(datagramDelay, func() {
		for _, q := range queues {
			select {
			case q <- d:
			default:
			}
		}
	})
	return nil
}

func (t *transport) Receive(b []byte) (int, netip.AddrPort, error) { return t.receive(b, t.queue) }

// group is the transport of a multicast group.
type group struct{ *transport }

// ReceiveDirect receives the datagrams from SendTo.
func (g group) ReceiveDirect(b []byte) (int, netip.AddrPort, error) { return g.receive(b, g.direct) }

func (t *transport) receive(b []byte, queue chan datagram) (int, netip.AddrPort, error) {
	select {
	case d := <-queue:
		return copy(b, d.payload), d.from, nil
	case <-t.closed:
		return 0, netip.AddrPort{}, net.ErrClosed
	}
}

func (t *transport) Close() error {
	n := t.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.transports[t] {
		delete(n.transports, t)
		close(t.closed)
	}
	return nil
}

func (t *transport) String() string { return "memory, from " + t.addr.String() }
