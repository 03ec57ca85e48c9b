package proxy

import (
	"errors"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
)

// waitState lets the retry loop hand a request back to a filter.Dispatcher that can wait.
type waitState struct {
	canWait   bool // see filter.Dispatch.CanWait
	hasWaited bool
	wasLost   bool // it has waited after a member had received it
}

// unavailableOr returns filter.ErrUnavailable if the request should wait, and otherwise last. That
// is the error of the last attempt, which the retry rules allow to be retried, or nil.
func unavailableOr(x *exchange, last error) error {
	w := &x.waiting
	if !w.canWait || last != nil && !suggestsRestart(last) || countUsedTries(x) >= x.site.Tries {
		return last
	}
	// The request itself may have crashed the server, so it waits for only one restart.
	if x.unreached.originErr != nil || last != nil && isLost(failure.ReasonOf(last)) {
		if w.wasLost || x.site.Tries == 1 {
			return last
		}
		w.wasLost = true
	}
	return filter.ErrUnavailable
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
		return isLost(r)
	}
}

// lacksUsableMember reports whether d is empty or a fallback because the farm has no usable member,
// and not because of the chain or the request. A farm that an operator has switched off is not
// expected back.
func lacksUsableMember(x *exchange, d *decision) bool {
	if d.fallback == noFallback && !d.isEmpty() {
		return false
	}
	farm := d.farm
	if len(d.forwards) > 0 {
		farm = d.forwards[0].from
	}
	if farm.Standing.Off {
		return false
	}
	own := x.site.origin(farm.Name)
	isOwnUsable := own != nil && !slices.Contains(x.triedOrigins, own) && isOriginUsable(own, farm.Self)
	if isOwnUsable && d.origin == own {
		return false
	}
	return !slices.ContainsFunc(farm.Candidates, func(m *node.Member) bool {
		if m.Self {
			return isOwnUsable
		}
		// Chains differ in how soon they drop a silent node, so one that is late does not count.
		isLate := m.Node != nil && m.Age(x.now) > m.Node.Beats(2)
		return !isLate && !m.Live.Unreachable(x.now) &&
			!slices.ContainsFunc(x.tried, func(t *node.Member) bool { return t.Key == m.Key })
	})
}

// isOriginUsable reports whether the local origin is up and not drained. self may be nil. The
// origin of an agent that is shutting down is usable, because waiting for it would be futile.
func isOriginUsable(own *Origin, self *node.Member) bool {
	return own.downReason() == "" && (self == nil || self.Node.State != node.Draining)
}

// refusalDelay returns how long an upload to an agent pauses when its replay buffer is full. If the
// agent's origin is down, the refusal then arrives while the request can still wait.
func (w *waitState) refusalDelay() time.Duration {
	if w.hasWaited {
		return 500 * time.Millisecond
	}
	return 50 * time.Millisecond
}
