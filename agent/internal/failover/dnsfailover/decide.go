package dnsfailover

import (
	"net/netip"
	"slices"
	"time"

	"backhand/agent/internal/failover/outside"
)

const (
	roundInterval = 2 * time.Second
	// failedRounds span 10 s. Faults are counted in rounds, because by the clock a pause of this
	// process would make every other host look dead after one failed probe.
	failedRounds = 6
	// drainedRounds ignores the moment between a deployment's drain and its announcement.
	drainedRounds = 2
	// riseTime is how long a host must be able to serve before it is published. It is also the time
	// that hosts get to start.
	riseTime   = 30 * time.Second
	riseRounds = int(riseTime / roundInterval)
	// removalGap lets a live host undo its removal before the next host is removed.
	removalGap = 10 * time.Second

	// A host writes a set at most maxWrites times per budgetPeriod. The last reservedWrites are
	// only for its own address.
	maxWrites, reservedWrites = 8, 2
	budgetPeriod              = 5 * time.Minute
)

// decision is the addition or removal of one address. Without an address, it is no change, and
// reason may say why this host's record stays as it is.
type decision struct {
	addr    netip.Addr
	add     bool
	reason  string
	isRetry bool // the address has come back after an earlier removal
}

const (
	reasonDrained     = "it is drained"
	reasonCannotServe = "it cannot serve"
	reasonSilent      = "it does not respond"
	reasonForeign     = "another server responds there"
	reasonLost        = "it no longer has this address"
	reasonServing     = "it can serve"
	reasonNotProbed   = "no other host has reached it at this address"
)

// decide returns the change that the record set needs from this host. See also mayWrite.
func decide(h *history, now time.Time) decision {
	switch {
	case !h.own.IsValid() || !h.isCurrent() || h.pointsElsewhere():
		return decision{}
	case !h.isPublished(h.own):
		return decideAddition(h, now)
	case h.drainedRounds >= drainedRounds && h.anyPublished(h.canReplaceDrained):
		return decision{addr: h.own, reason: reasonDrained}
	case h.inferiorRounds >= failedRounds && now.Sub(h.began) >= riseTime:
		return decision{addr: h.own, reason: reasonCannotServe}
	case h.lostRounds >= riseRounds && h.anyPublished(func(p *peer) bool { return p.Kind == outside.Serving }):
		return decision{addr: h.own, reason: reasonLost}
	case (!h.self.isAble() || h.isOwnLost(now)) && !h.anyPublished((*peer).responds):
		return decision{} // this host may be cut off, and is no use alone
	}
	for _, p := range h.peers {
		if h.isPublished(p.addr) && p.isDead() && !now.Before(p.heldUntil) {
			return decision{addr: p.addr, reason: p.describeFault(), isRetry: p.hold > 0}
		}
	}
	return decision{}
}

// decideAddition decides for a host that is not published.
func decideAddition(h *history, now time.Time) decision {
	hasMoreCertificates := func(p *peer) bool {
		return p.Kind == outside.Serving && p.MissingCertificates < h.self.MissingCertificates
	}
	switch isEmpty := len(h.answer.Addrs) == 0; {
	case h.self.InTransition:
		return decision{reason: reasonCannotServe}
	case h.isOwnLost(now):
		return decision{reason: reasonLost}
	case isEmpty && len(h.answer.OtherVersion) == 0: // the CA needs a record, too
		return decision{addr: h.own, add: true, reason: "no other host is published"}
	case !h.self.CanServe:
		return decision{reason: reasonCannotServe}
	case !isEmpty && !h.anyPublished(func(p *peer) bool { return !p.isDead() }):
		return decision{addr: h.own, add: true, reason: "no published host responds"}
	case h.self.Drained:
		return decision{reason: reasonDrained}
	case h.self.LacksCertificate || h.anyPublished(hasMoreCertificates):
		return decision{reason: "it is waiting for certificates"}
	case now.Sub(h.ableSince) < riseTime:
		return decision{reason: "it has been able to serve for less than 30 s"}
	case (!h.isOwnConfirmed || !h.holdsOwn(now)) && slices.ContainsFunc(h.peers, (*peer).sendsProbes):
		return decision{reason: reasonNotProbed} // it may be mistyped, or NAT has changed
	}
	return decision{addr: h.own, add: true, reason: reasonServing}
}

// isDead reports whether p has failed enough probes. If it has never passed one although its beats
// arrive, the probes are at fault: a firewall or NAT blocks them, or p lacks a new listener.
func (p *peer) isDead() bool {
	if p.hasResponded {
		return p.silentRounds >= failedRounds
	}
	return p.silentRounds >= riseRounds && !p.sendsBeats
}

// canReplaceDrained reports whether clients are no worse off at p than at this host.
func (h *history) canReplaceDrained(p *peer) bool {
	if p.Kind == outside.Unable || p.Kind == outside.Down {
		return !h.self.isAble()
	}
	return p.responds() && p.Kind != outside.Drained && p.Kind != outside.Connected
}

// mayWrite reports whether the limits on writes allow d now.
func mayWrite(h *history, d decision, now time.Time) bool {
	switch {
	case !d.addr.IsValid() || now.Before(h.retryAt) || h.isPropagating(now):
		return false
	case now.Before(h.budgetReturnsAt(d)):
		return false
	case d.addr == h.own:
		return true
	case d.isRetry && now.Sub(h.writes[0]) < minHold:
		return false // in a partition, let the other sides recover first
	}
	return now.Sub(h.removedAt) >= removalGap
}

// budgetReturnsAt returns the time from which maxWrites allows d.
func (h *history) budgetReturnsAt(d decision) time.Time {
	if d.addr == h.own {
		return h.writes[maxWrites-1].Add(budgetPeriod)
	}
	return h.writes[maxWrites-reservedWrites-1].Add(budgetPeriod)
}
