package heartbeat

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"backhand/gossip"
	"backhand/gossip/node"
)

const (
	// A transport that cannot receive is asked again after a pause, which doubles from the first to the longest.
	minReceiveBackoff = 10 * time.Millisecond
	maxReceiveBackoff = time.Second

	// dropLogInterval is how often each reason of a drop is logged at most: what anybody can cause by a datagram must not fill the
	// log.
	dropLogInterval = time.Minute
)

// receiveLoop hears what comes over one transport until it is closed. One that only sends is heard too, and nothing is made of it,
// so that the kernel need not keep what nobody reads.
func (m *Monitor) receiveLoop(ctx context.Context, t gossip.Transport) {
	buf := make([]byte, MaxSize+1) // so that one too long shows as such
	backoff := minReceiveBackoff
	for {
		n, from, err := t.Receive(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			timer := time.NewTimer(backoff)
			select {
			case <-timer.C:
			case <-ctx.Done():
				timer.Stop()
				return
			}
			backoff = min(2*backoff, maxReceiveBackoff)
			continue
		}
		backoff = minReceiveBackoff
		if m.Links().Listen == t {
			m.handleDatagram(buf[:n], from.Addr().Unmap(), time.Now())
		}
	}
}

// handleDatagram judges one datagram. Where it came from is asked before it is looked at.
func (m *Monitor) handleDatagram(b []byte, from netip.Addr, at time.Time) {
	if !m.cfg.Accept(from) {
		m.recordDrop(DropCIDR, from, at, nil)
		return
	}
	msg, err := Parse(b)
	if err != nil {
		m.recordDrop(DropMalformed, from, at, err)
		return
	}
	m.mu.Lock()
	stored := m.table.recordMessage(msg, from, at)
	m.mu.Unlock()
	if !stored {
		m.recordDrop(DropFull, from, at, nil)
		return
	}
	m.cfg.Changed()
}

// recordDrop counts a datagram that is not taken, and logs each reason at most once a minute.
func (m *Monitor) recordDrop(r Reason, from netip.Addr, at time.Time, err error) {
	m.dropped[r].Add(1)
	next := m.nextDropLog[r].Load()
	if node.Nanos(at) < next || !m.nextDropLog[r].CompareAndSwap(next, node.Nanos(at.Add(dropLogInterval))) {
		return
	}
	log := m.cfg.Log.With("reason", r.String(), "from", from.String())
	switch r {
	case DropCIDR:
		log.Warn("dropped heartbeats from an address outside gossip.accept")
	case DropFull:
		log.Warn("dropped heartbeats: too many hosts", "limit", MaxHosts, "of_one_address", maxHostsPerAddr)
	default:
		log.Warn("dropped datagrams on heartbeat.listen that are not Apache heartbeats", "err", err)
	}
}
