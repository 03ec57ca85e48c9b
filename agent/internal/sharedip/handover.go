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
//
// If a request takes longer than that may last, a move that can wait is postponed until the request
// has ended. The pauses double, because only the agent's own connections are known to have ended.

// MaxHandoverWait is how long open requests may take to finish. With the move, it stays below the
// 3 s after which a client sends its second repeat; the third may follow only after 7 s.
const MaxHandoverWait = 2500 * time.Millisecond

// These bound the pause after a postponed move. The first lets the deferred clients connect.
const firstPauseRounds, maxPauseRounds = 5 * roundsPerSecond, 3600 * roundsPerSecond

// move says why an address is handed over, and how long that can wait.
type move struct {
	reason     string
	patience   time.Duration
	isOptional bool // it can wait for good, even for WebSockets
}

// handover is the state of an address that should move.
type handover struct {
	wantedAt time.Time
	round    int       // the last one in which there was a reason to move
	began    time.Time // zero unless new clients are being deferred

	retryRound  int // from which the agent is asked whether to begin; 0 begins at once
	pauseRounds int
}

// isAsking reports whether this round's report asks the agent about the address.
func (h *handover) isAsking(round int) bool {
	return h.began.IsZero() && h.retryRound != 0 && round >= h.retryRound
}

// handOver releases a to another host once its requests have finished, and reports whether it has.
// The handover is abandoned unless handOver is called in each round.
func (m *Manager) handOver(a *addressState, mv move) bool {
	h := &a.handover
	if h.wantedAt.IsZero() {
		h.wantedAt = time.Now()
		if mv.isOptional {
			h.retryRound = m.round + 1
		}
	}
	h.round = m.round
	canWait := mv.isOptional || time.Since(h.wantedAt) < mv.patience
	lingers := slices.Contains(m.view.Lingering, a.Addr) || (mv.isOptional && slices.Contains(m.view.Tunneled, a.Addr))
	switch {
	case h.began.IsZero() && canWait && m.round < h.retryRound:
	case h.began.IsZero() && canWait && lingers:
		h.retryRound = m.round + roundsPerSecond
	case h.began.IsZero():
		h.began = time.Now() // the next report tells the agent
		if err := m.Network.DeferClients(a.Addr, true); err != nil {
			m.Log.Warn("cannot hold back new connections during the move, so some may be reset; "+
				"that needs a kernel with nf_tables", "address", a.Addr, "err", err)
		}
	case !slices.Contains(m.view.Busy, a.Addr) && !m.Network.HasClients(a.Addr):
		m.abortAndDrop(a, mv.reason)
		return true
	case time.Since(h.began) < MaxHandoverWait:
	case !canWait:
		m.Log.Warn("resetting requests, because the move of a shared address can wait no longer", "address", a.Addr)
		m.abortAndDrop(a, mv.reason)
		return true
	default:
		m.Log.Info("postponed the move of a shared address until its requests have ended", "address", a.Addr)
		m.acceptClients(a)
		h.pauseRounds = min(max(2*h.pauseRounds, firstPauseRounds), maxPauseRounds)
		h.retryRound = m.round + h.pauseRounds
	}
	return false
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

// acceptClients accepts connections to a again, if they were deferred.
func (m *Manager) acceptClients(a *addressState) {
	if !a.handover.began.IsZero() {
		a.handover.began = time.Time{}
		_ = m.Network.DeferClients(a.Addr, false) // it expires anyway
	}
}

func (m *Manager) endHandover(a *addressState) {
	m.acceptClients(a)
	a.handover = handover{}
}

// shutDown releases all addresses. It hands over those that another host would take.
func (m *Manager) shutDown(ctx context.Context, tick <-chan time.Time) {
	const reason = "shutting down"
	for isWaiting := true; isWaiting && m.refreshView(ctx); {
		isWaiting = false
		for _, a := range m.addresses {
			m.renew(a)
			if a.held && m.view.peerWants(a.Addr) && !m.handOver(a, move{reason: reason}) {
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
