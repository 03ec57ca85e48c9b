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
	// After a receive error, the delay before retrying doubles between these bounds.
	minReceiveBackoff = 10 * time.Millisecond
	maxReceiveBackoff = time.Second

	// dropLogInterval limits logging per drop reason, so that senders cannot flood the log.
	dropLogInterval = time.Minute
)

// receiveLoop reads from t until it is closed. A send-only transport is also drained, so that the
// kernel does not buffer datagrams for it.
func (m *Monitor) receiveLoop(ctx context.Context, t gossip.Transport) {
	buf := make([]byte, MaxSize+1) // the extra byte detects oversized datagrams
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

// handleDatagram processes one datagram. It checks the source address before parsing.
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

// recordDrop counts a dropped datagram and logs each reason at most once per minute.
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
