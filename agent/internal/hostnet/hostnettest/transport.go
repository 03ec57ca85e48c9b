package hostnettest

import (
	"bytes"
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
	queue  chan datagram
	closed chan struct{}
}

type datagram struct {
	payload []byte
	from    netip.AddrPort
}

// OpenGroup implements hostnet.Network. The network has only one group.
func (h *Host) OpenGroup(gossip.SocketConfig) (gossip.Transport, error) {
	return h.newTransport(groupPort, nil), nil
}

// OpenUnicast implements hostnet.Network. The peers must be addresses, and cannot change.
func (h *Host) OpenUnicast(cfg gossip.UnicastConfig) (gossip.Transport, error) {
	var peers []string
	for _, p := range cfg.Peers {
		peers = append(peers, p.String())
	}
	return h.newTransport(cfg.Listen.Port(), peers), nil
}

func (h *Host) newTransport(port uint16, peers []string) *transport {
	t := &transport{
		host: h, addr: netip.AddrPortFrom(h.addr, port), peers: peers,
		queue: make(chan datagram, queueLength), closed: make(chan struct{}),
	}
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.network.transports[t] = true
	return t
}

func (t *transport) Send(b []byte) error {
	n := t.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.transports[t] {
		return net.ErrClosed
	}
	var receivers []*transport
	for to := range n.transports {
		if t.reaches(to) && (to == t || n.rand.Float64() >= n.loss) {
			receivers = append(receivers, to)
		}
	}
	d := datagram{bytes.Clone(b), t.addr}
	time.AfterFunc(datagramDelay, func() {
		for _, to := range receivers {
			select {
			case to.queue <- d:
			default:
			}
		}
	})
	return nil
}

// reaches reports whether datagrams pass to the other transport. The network's lock must be held.
func (t *transport) reaches(to *transport) bool {
	fault := t.host.network.faults[link{t.host.addr, to.host.addr}]
	switch {
	case t.host.crashed, to.host.crashed, fault == DropAll, fault == DropDatagrams:
		return false
	case t.peers == nil:
		return to.peers == nil
	}
	return to != t && slices.Contains(t.peers, to.addr.String())
}

func (t *transport) Receive(b []byte) (int, netip.AddrPort, error) {
	select {
	case d := <-t.queue:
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
