package proxy

import (
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/waitqueue"
)

// waitState lets the retry loop hand a request back to a filter.Dispatcher that can wait.
type waitState struct {
	canWait      bool // see filter.Dispatch.CanWait
	hasWaited    bool
	wasLost      bool // it has waited after a member had received it
	isSuspect    bool // since then, the farm has served a newer request
	isForRestart bool // its route has no hold; see SetRestarting
	owner        ownerWait
}

// SetRestarting names the farms whose applications may be restarting. On routes without
// [route.Rules.Hold], their requests then wait for up to a minute if they cannot connect.
func (h *Proxy) SetRestarting(farms []string) {
	if len(farms) == 0 {
		h.restarting.Store(nil)
	} else {
		h.restarting.Store(new(farms))
	}
}

func (h *Proxy) isRestarting(farm string) bool {
	farms := h.restarting.Load()
	return farms != nil && slices.Contains(*farms, farm)
}

// maxAcceptWait covers a graceful stop, in which the last worker keeps the listening socket open.
const maxAcceptWait = 30 * time.Second

// awaitAccept delays a request that cannot be repeated until the origin has accepted its
// connection. If the origin stops instead, nothing has been sent, and the request can wait for the
// restart.
func (at *attempt) awaitAccept() error {
	if at.x.canResend() || at.dest.H2C || at.conn.WasIdle() {
		return nil
	}
	if err := at.conn.AwaitAccept(maxAcceptWait); err != nil {
		return failure.New(failure.ConnectFailed, err)
	}
	return nil
}

// unavailableOr returns filter.ErrUnavailable if the request should wait, and otherwise last. That
// is the error of the last attempt, which the retry rules allow to be retried, or nil.
func unavailableOr(x *exchange, last error) error {
	w := &x.waiting
	if !w.canWait || (last != nil && !suggestsRestart(last)) || countKeptTries(x) >= x.site.Tries {
		return last
	}
	// The request itself may have crashed the server, so it waits for only one restart.
	if x.unreached.hasLoss() && (x.site.Tries == 1 || (w.wasLost && !mayBeStarting(x))) {
		return last
	}
	return filter.ErrUnavailable
}

// mayBeStarting reports whether the request may have been lost at a container's published port,
// which accepts and closes connections until the application listens.
//
// A request that crashes the application looks the same. So this is ruled out once the farm serves
// other requests, and in a farm where repeats could crash more than Settings.Tries members.
func mayBeStarting(x *exchange) bool {
	u := &x.unreached
	wasClosed := u.closed > 0 || (u.originErr != nil && u.originErr.Reason == failure.MemberClosedEarly)
	if !wasClosed || x.waiting.isSuspect {
		return false
	}
	farm := x.h.cfg.Snapshot().Farm(x.outcome.Farm)
	return x.route == nil || (farm != nil && len(farm.Candidates) <= x.site.Tries)
}

// countKeptTries returns the number of attempts that still count toward Settings.Tries after a wait.
func countKeptTries(x *exchange) int {
	if mayBeStarting(x) {
		return countUsedTries(x) - int(x.unreached.closed)
	}
	return countUsedTries(x)
}

// recordLoss sets the backoff of a request that waits after a member has received it. The delay
// grows, so that a request is repeated about 20 times in five minutes. It varies, so that no
// request always follows one that crashes the server.
func (u *upstream) recordLoss() {
	x := u.x
	u.dispatch.Backoff = waitqueue.Backoff{Since: x.now}
	if !x.waiting.wasLost {
		x.waiting.wasLost, u.firstLoss = true, x.now
		return
	}
	delay := max(time.Second, x.now.Sub(u.firstLoss)/2)
	u.dispatch.Backoff.Until = time.Now().Add(delay - rand.N(delay/4))
}

// isClosedAtOrigin reports whether the response is an agent's error for a connection that its
// origin has closed. An agent sends that in place of a refusal when its retry budget is used up.
func (at *attempt) isClosedAtOrigin() bool {
	e := at.reportedError()
	return e != nil && e.reason == failure.MemberClosedEarly
}

func isLost(r failure.Reason) bool {
	return r == failure.MemberClosedEarly || r == failure.MemberUnreachable
}

// suggestsRestart reports whether an attempt failed as it does while a server or its agent is down.
func suggestsRestart(err error) bool {
	switch r := failure.ReasonOf(err); r {
	case failure.ConnectFailed, failure.ConnectTimeout, failure.MembersDistrustUs:
		return true
	case failure.MembersRefused:
		return !errors.Is(err, failure.ErrMemberFull)
	default:
		return isLost(r) || isClosed(err)
	}
}

// isClosed reports whether a member closed the connection without a response or a TLS alert. Within
// a handshake, that may have been classified as a rejection of the server name.
func isClosed(err error) bool {
	if r := failure.ReasonOf(err); r != failure.UnknownServerName {
		return r == failure.MemberClosedEarly
	}
	op, ok := errors.AsType[*net.OpError](err)
	return failure.IsConnLost(err) && (!ok || op.Op != "remote error")
}

// lacksUsableMember reports whether d is empty or a fallback because no member that the chain
// accepts is usable, and not because of the chain or the request. A farm that an operator has
// switched off is not expected back.
func lacksUsableMember(x *exchange, d *decision) bool {
	if d.fallback == noFallback && !d.isEmpty() {
		return false
	}
	if d.fallback == fallbackLastResort && !d.isEmpty() {
		h := d.member.Health(x.now)
		// A server that is starting may send 404 too, but not after it has served a page.
		servesPages := h.CheckRejection != 0 && h.State == node.HealthWorking
		if servesPages || (x.waiting.isForRestart && !h.NoAnswer) {
			return false
		}
	}
	farm := d.farm
	if len(d.forwards) > 0 {
		farm = d.forwards[0].from
	}
	if farm.Standing.Off {
		return false
	}
	req := candidacy.Request{Method: x.outcome.Method, Host: x.hostName, Path: x.path.Normalized, Client: x.client.Client, Now: x.now}
	isAccepted := func(m *node.Member) bool { return x.route.Chain.Accepts(&req, m) }
	if !slices.ContainsFunc(farm.Members, isAccepted) { // there is no particular member to wait for
		isAccepted = func(*node.Member) bool { return true }
	}
	own := x.site.origin(farm.Name)
	isOwnUsable := own != nil && !slices.Contains(x.triedOrigins, own) && isOriginUsable(own, farm.Self) &&
		isAccepted(farm.Self)
	if isOwnUsable && d.origin == own {
		return false
	}
	return !slices.ContainsFunc(farm.Candidates, func(m *node.Member) bool {
		if m.Self {
			return isOwnUsable
		}
		// Chains differ in how soon they drop a silent node, so one that is late does not count.
		isLate := m.Node != nil && m.Age(x.now) > m.Node.Beats(2)
		return isAccepted(m) && !isLate && !m.Live.Unreachable(x.now) &&
			!slices.ContainsFunc(x.tried, func(t *node.Member) bool { return t.Key == m.Key })
	})
}

// isOriginUsable reports whether the local origin is up and not drained. self may be nil. The
// origin of an agent that is shutting down is usable, because waiting for it would be futile.
func isOriginUsable(own *Origin, self *node.Member) bool {
	return own.downReason() == "" && (self == nil || !self.IsDraining())
}

// refusalDelay returns how long an upload to an agent pauses when its replay buffer is full. If the
// agent's origin is down, the refusal then arrives while the request can still wait.
func (w *waitState) refusalDelay() time.Duration {
	if w.hasWaited {
		return 500 * time.Millisecond
	}
	return 50 * time.Millisecond
}
