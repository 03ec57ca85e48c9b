package sharedip

import (
	"context"
	"net/netip"
	"slices"
	"time"
)

// A connection cannot follow its address, and a client that waits for a response sends nothing that
// the new holder could reset. So a holder ends its connections before it hands an address over. It
// ignores attempts to connect meanwhile, which clients repeat until the new holder answers.

// MaxHandoverWait is how long open requests may take to finish. With the move, it stays below the
// 3 s after which a client sends its second repeat; the third may follow only after 7 s.
const MaxHandoverWait = 2500 * time.Millisecond

// handover is the state of an address that waits for its requests to finish.
type handover struct {
	began time.Time // zero unless it is waiting
	round int       // the last one in which there was a reason to wait
}

// handOver releases a to another host once its requests have finished, and reports whether it has.
// The handover is abandoned unless handOver is called in each round.
func (m *Manager) handOver(a *addressState, reason string) bool {
	a.handover.round = m.round
	if a.handover.began.IsZero() {
		a.handover.began = time.Now()
		if err := m.Network.DeferClients(a.Addr, true); err != nil {
			m.Log.Warn("cannot hold back new connections during the move, so some may be reset; "+
				"that needs a kernel with nf_tables", "address", a.Addr, "err", err)
		}
		return false // the next report tells the agent
	}
	if time.Since(a.handover.began) < MaxHandoverWait && (slices.Contains(m.view.Busy, a.Addr) || m.Network.HasClients(a.Addr)) {
		return false
	}
	m.abortAndDrop(a, reason)
	return true
}

// abortAndDrop releases a to another host at once, and resets its connections.
func (m *Manager) abortAndDrop(a *addressState, reason string) {
	// Only the agent can close QUIC connections. Only the kernel knows those of other processes, and
	// the closed ones that still have data to send.
	r := m.report()
	r.Abort = []netip.Addr{a.Addr}
	_, _ = m.sendReport(context.Background(), r)
	if err := m.Network.ResetClients(a.Addr); err != nil {
		m.Log.Warn("cannot reset the remaining connections, so their clients may wait; that needs a "+
			"kernel with CONFIG_INET_DIAG_DESTROY", "address", a.Addr, "err", err)
	}
	m.drop(a, reason)
}

// endHandover accepts connections to a again, if they were deferred.
func (m *Manager) endHandover(a *addressState) {
	if a.handover.began.IsZero() {
		return
	}
	a.handover = handover{}
	_ = m.Network.DeferClients(a.Addr, false) // it expires anyway
}

// shutDown releases all addresses. It hands over those that another host would take.
func (m *Manager) shutDown(ctx context.Context, tick <-chan time.Time) {
	const reason = "shutting down"
	for isWaiting := true; isWaiting && m.refreshView(ctx); {
		isWaiting = false
		for _, a := range m.addresses {
			m.renew(a)
			if a.held && m.view.peerWants(a.Addr) && !m.handOver(a, reason) {
				isWaiting = true
			}
		}
		if isWaiting {
			<-tick
		}
	}
	m.dropAll(reason)
	_, _ = m.sendReport(ctx, Report{}) // on error the claim just expires
}
