package sharedip

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// A connection cannot follow its address, and a client that waits for a response sends nothing that
// the new holder could reset. So a holder ends its connections before it hands an address over. It
// ignores attempts to connect meanwhile, which clients repeat until the new holder answers.
//
// That delays new clients, so a move that can wait is rehearsed first: the agent ends its present
// connections, and nobody is held back. The move begins once that has been quick enough. If it then
// fails, because of a new request or another process, it is postponed until those connections end.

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

	askRound       int // from which the agent is asked about its connections
	rehearsalRound int // in which it is told to end them; 0 between rehearsals
	pauseRounds    int
	blockers       []netip.AddrPort // the clients that outlasted the last attempt
}

// isAsking reports whether this round's report asks the agent about the address.
func (h *handover) isAsking(round int) bool {
	return h.began.IsZero() && h.askRound != 0 && round >= h.askRound
}

// postpone delays the next rehearsal, twice as long as the last one.
func (h *handover) postpone(round int) {
	h.pauseRounds = min(max(2*h.pauseRounds, firstPauseRounds), maxPauseRounds)
	h.askRound = round + h.pauseRounds
}

// rehearse reports whether a's connections have just ended as quickly as a move requires.
func (m *Manager) rehearse(a *addressState, mv move) bool {
	h := &a.handover
	if m.round < h.askRound {
		return false
	}
	if len(h.blockers) > 0 {
		clients := m.Network.Clients(a.Addr)
		h.blockers = slices.DeleteFunc(h.blockers, func(c netip.AddrPort) bool { return !clients[c] })
	}
	hasTunnels := mv.isOptional && slices.Contains(m.view.Tunneled, a.Addr)
	if len(h.blockers) > 0 || hasTunnels || slices.Contains(m.view.Lingering, a.Addr) {
		h.askRound = m.round + roundsPerSecond/2
		return false
	}
	if h.rehearsalRound == 0 {
		h.rehearsalRound = m.round + 1
		return false
	}
	isQuick := time.Duration(m.round-h.rehearsalRound)*RoundInterval <= MaxHandoverWait
	h.rehearsalRound = 0
	if !isQuick && mv.isOptional { // each rehearsal costs the clients a new connection
		h.postpone(m.round)
	}
	return isQuick
}

// handOver releases a to another host once its requests have finished, and reports whether it has.
// The handover is abandoned unless handOver is called in each round.
func (m *Manager) handOver(a *addressState, mv move) bool {
	h := &a.handover
	if h.wantedAt.IsZero() {
		h.wantedAt, h.askRound = time.Now(), m.round+1
	}
	h.round = m.round
	canWait := mv.isOptional || time.Since(h.wantedAt) < mv.patience
	switch {
	case h.began.IsZero() && canWait && !m.rehearse(a, mv):
	case h.began.IsZero():
		h.began = time.Now() // the next report tells the agent
		if err := m.Network.DeferClients(a.Addr, true); err != nil {
			m.Log.Warn("cannot hold back new connections during the move, so some may be reset; "+
				"that needs a kernel with nf_tables", "address", a.Addr, "err", err)
		}
	case !slices.Contains(m.view.Busy, a.Addr) && len(m.Network.Clients(a.Addr)) == 0:
		m.abortAndDrop(a, mv.reason)
		return true
	case time.Since(h.began) < MaxHandoverWait:
	case !canWait:
		m.Log.Warn("resetting requests, because the move of a shared address can wait no longer", "address", a.Addr)
		m.abortAndDrop(a, mv.reason)
		return true
	default:
		m.Log.Info("postponed the move of a shared address until its requests have ended", "address", a.Addr)
		h.blockers = slices.Collect(maps.Keys(m.Network.Clients(a.Addr)))
		m.acceptClients(a)
		h.postpone(m.round)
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
