package proxy

import (
	"errors"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/urlmap"
)

// tryMembers hands the request to one member after another until one answers.
//
// Another member may be asked, whatever the method, if nothing was done: after a connection that could not be made, and
// after a refusal. After a byte was sent, only if the method is idempotent and the body can be sent once more, and only
// as long as few requests are sent again: else, when all is slow, the members would get the more to do the less they get
// done. What a member leaves behind that dies is not counted among them.
func (x *exchange) tryMembers() error {
	err := x.chooseNext(nil)
	for err == nil {
		tryErr := x.runAttempt(&x.chosen)
		if x.hedge != nil {
			tryErr = x.resolveHedge(tryErr)
		}
		switch {
		case tryErr != nil:
			err = x.retryAfterError(tryErr)
		case x.shouldRetryStatus():
			found := x.retryAfterStatus()
			if !found {
				return nil
			}
		default:
			x.at.recordResponseTime()
			return nil
		}
	}
	if x.unreached.originErr != nil && failure.ReasonOf(err) == failure.MembersRefused {
		return x.unreached.originErr // a page that crashes its server is no farm that takes no requests
	}
	return err
}

// retryAfterError finds out who is asked in place of the member that has failed, or returns the problem with which the request ends.
func (x *exchange) retryAfterError(last error) error {
	x.markTried(&x.chosen)
	x.recordUnreached(failure.ReasonOf(last))
	switch x.retryPolicyFor(last) {
	case retryNever:
		return last
	case retryIfCrashed:
		x.detectMemberCrash()
		if x.memberCrashed {
			break
		}
		fallthrough
	case retryWithinBudget:
		x.acquireRetryBudget()
		if !x.holdsRetryBudget {
			return last
		}
	}
	err := x.chooseNext(last)
	if err == last && x.unreached.lastWasDown { // as if it had not been tried
		return failure.New(x.routingCookies.noMemberReason(), last)
	}
	return err
}

// retryAfterStatus finds out who is asked in place of the member that has answered, and throws its response away. It returns false
// if there is nobody: then the response stays.
//
//go:noinline
func (x *exchange) retryAfterStatus() bool {
	x.markTried(&x.chosen)
	before, orders := x.outcome, x.routingCookies.clone()
	err := x.chooseNext(errRetryStatus)
	if err == nil {
		x.acquireRetryBudget()
	}
	if err != nil || !x.holdsRetryBudget {
		x.outcome, x.routingCookies = before, orders
		x.chosen.releaseSnapshot()
		return false
	}
	x.at.discardResponse()
	return true
}

// markTried remembers who was asked.
func (x *exchange) markTried(d *decision) {
	if d.member != nil {
		x.tried = append(x.tried, d.member)
	}
	if d.origin != nil {
		x.triedOrigins = append(x.triedOrigins, d.origin)
	}
}

// retryPolicy are those on which a request goes to another member.
type retryPolicy uint8

const (
	retryNever        retryPolicy = iota
	retryAlways                   // nothing was done, or nobody is loaded by it who is slow
	retryIfCrashed                // freely if its member died, which holds once for a request; else in the budget
	retryWithinBudget             // as long as few are sent again
)

// retryPolicyFor returns whether another member may be asked after that failure.
func (x *exchange) retryPolicyFor(last error) retryPolicy {
	switch reason := failure.ReasonOf(last); {
	case reason == failure.ConnectFailed, reason == failure.ConnectTimeout, reason == failure.QueueFull, reason == failure.UnknownServerName:
		return retryAlways
	case (reason == failure.MembersRefused || reason == failure.MembersDistrustUs) && x.body.isReplayable():
		return retryAlways
	case !x.canResend():
		return retryNever
	case reason == failure.MemberUnreachable: // its host is gone, with all that was under way there: that comes over us once
		return retryAlways
	case reason == failure.MemberClosedEarly && !x.memberCrashed:
		return retryIfCrashed
	case reason == failure.MemberClosedEarly:
		return retryWithinBudget
	case reason == failure.InvalidResponse && x.outcome.Unclear < 2: // another member most likely says the same: one more is asked, and no third
		return retryWithinBudget
	case reason == failure.ResponseHeaderTimeout && x.retriesOn(504): // it takes long, and would elsewhere: only such a route wants that
		return retryWithinBudget
	}
	return retryNever
}

// retriesOn reports whether the route names the status in retry_on.
func (x *exchange) retriesOn(status int) bool {
	return x.route != nil && slices.Contains(x.route.RetryOn, status)
}

var errRetryStatus = errors.New("the status is listed in the route's retry_on")

// shouldRetryStatus reports whether the response is one upon which another member is to be asked, and may be.
func (x *exchange) shouldRetryStatus() bool {
	return x.retriesOn(x.res.Status) && x.canResend()
}

// canResend reports whether the request may run once more (RFC 9110, section 9.2.2), and can.
func (x *exchange) canResend() bool { return x.req.MethodID.Idempotent() && x.body.isComplete() }

// detectMemberCrash notes that the member's connection ended under the request. If the member died, the request is an orphan.
func (x *exchange) detectMemberCrash() {
	if at := &x.at; at.member != nil && !at.sentAt.IsZero() {
		x.memberCrashed = at.member.Live.Died(at.sentAt, x.now)
	}
}

// retryBudget is how many requests may be sent again at once: 3, or 20 % of those under way if that is more.
func (h *Handler) retryBudget() int64 { return max(3, h.inFlight.n.Load()/5) }

// acquireRetryBudget counts the request among those that are sent again, if the budget allows it: then x.again is set.
func (x *exchange) acquireRetryBudget() {
	if !x.holdsRetryBudget {
		x.holdsRetryBudget = x.h.retriesInFlight.Add(1) <= x.h.retryBudget()
		if !x.holdsRetryBudget {
			x.h.retriesInFlight.Add(-1)
		}
	}
}

// chooseNext decides who is asked next, or returns the problem with which the request ends. last is why the one before did not
// take it.
func (x *exchange) chooseNext(last error) error {
	switch {
	case x.hop != nil:
		return x.chooseOriginForHop(last)
	case x.route == nil && last == nil:
		x.chosen = decision{member: x.selfMember(x.site.defaultOrigin.Farm), origin: x.site.defaultOrigin}
		return nil
	case x.route == nil, x.triesExhausted():
		return last
	case x.outcome.Refusals-x.unreached.rejectedHops >= x.site.Tries:
		if len(x.busyMembers) == 0 {
			return last
		}
		x.retryBusyMembers()
	}
	d := &x.chosen
	x.decide(d)
	if d.fallback != noFallback && len(x.busyMembers) > 0 {
		x.retryBusyMembers()
		x.decide(d)
	}
	if x.isFutileToDial(d) {
		return last
	}
	if d.fallback != noFallback {
		x.outcome.Empty = string(d.fallback)
	}
	if d.isEmpty() && last != nil {
		return last
	}
	x.outcome.Farm, x.outcome.Forward = d.farm.Name, d.lastForward()
	switch {
	case d.isEmpty():
		return failure.New(x.routingCookies.noMemberReason(), nil)
	case d.escapesMemberPath(x.upstreamPath()):
		return x.memberPathError(d)
	case d.redirectHost != "":
		x.outcome.Member = d.member
		d.predictLoad()
		x.location = x.memberRedirectURL(d)
		return failure.New(failure.RedirectToMember, nil)
	}
	return nil
}

// unreachedMembers counts the members that the request did not get through to. That does nothing, and mostly takes no time: so it leaves
// the tries to those who are there, and has bounds of its own.
type unreachedMembers struct {
	failedDials  int            // that could not be made
	rejectedHops int            // that were not believed
	elapsed      time.Duration  // all of them
	lastWasDown  bool           // a check had said so of the last one
	originErr    *failure.Error // of one that was sent back though the origin got it, see fieldCause
}

// recordUnreached notes that the request did not get through to the member that was asked.
func (x *exchange) recordUnreached(reason failure.Reason) {
	x.unreached.lastWasDown = x.chosen.fallback == fallbackLastResort && (reason == failure.ConnectFailed || reason == failure.ConnectTimeout || reason == failure.MembersRefused)
	switch reason {
	case failure.ConnectFailed, failure.ConnectTimeout:
		x.unreached.failedDials++
	case failure.MembersDistrustUs:
		x.unreached.rejectedHops++
	default:
		return
	}
	x.unreached.elapsed += x.now.Sub(x.at.start)
}

// triesExhausted reports whether the request was offered to as many members as it may be, or has looked for one for as long as so many
// connections may take.
func (x *exchange) triesExhausted() bool {
	tries := x.site.Tries
	return x.outcome.Attempts-x.unreached.failedDials >= tries || x.unreached.elapsed >= time.Duration(tries)*x.site.Connect
}

// isFutileToDial reports whether it is in vain to ask another one that is known not to be there: else each request would ask all members
// while all are gone.
func (x *exchange) isFutileToDial(d *decision) bool {
	return x.unreached.failedDials+x.unreached.rejectedHops >= x.site.Tries && d.member != nil && d.member.Live.Unreachable(x.now)
}

// decide chooses among those who were not asked yet.
func (x *exchange) decide(d *decision) {
	x.decideWithout(d, nil)
	if x.unreached.failedDials+x.unreached.rejectedHops > 0 && d.member != nil && !d.pinned && d.member.Live.Unreachable(x.now) {
		x.skipUnreachable(d)
	}
}

// skipUnreachable chooses a member that is not known to be gone, if the chain takes one. That the others stand last is not enough:
// a step that shuffles or sorts brings them forward again, and the request would end with them while healthy ones wait.
//
//go:noinline
func (x *exchange) skipUnreachable(d *decision) {
	gone := slices.DeleteFunc(slices.Clone(d.farm.Candidates), func(m *node.Member) bool { return !m.Live.Unreachable(x.now) })
	if len(gone) == len(d.farm.Candidates) {
		return
	}
	var other decision
	orders := x.routingCookies.clone()
	x.decideWithout(&other, gone)
	if other.member != nil && other.fallback == d.fallback {
		*d = other
	} else {
		x.routingCookies = orders
	}
}

// decideWithout makes one decision. What it needs for that is given back before anybody is waited for.
func (x *exchange) decideWithout(d *decision, gone []*node.Member) {
	sc := x.h.getScratch()
	defer x.h.putScratch(sc)
	sc.setRequest(x.outcome.Method, x.host, x.path.Normal, x.client.Client)
	sc.values.Section, sc.values.RawQuery, sc.routingCookies, sc.pinnedConns = &x.req.Section, x.query, x.routingCookies, x.pinnedConns()
	x.isStream = x.expectsStream()
	sc.req.Stream = x.isStream
	sc.tried, sc.triedOrigins = append(append(sc.tried, x.tried...), gone...), append(sc.triedOrigins, x.triedOrigins...)
	x.site.choose(d, x.route, x.h.cfg.Snapshot(), x.now, sc, runChainCached)
}

// memberRedirectURL returns where the client itself is to go: to the member, by its own scheme, which its port belongs to. A node rewrites
// the path as we would; a physical does not.
func (x *exchange) memberRedirectURL(d *decision) string {
	path := x.path.Raw
	if d.member.Node == nil {
		path = headers.UnsafeString(x.pathForMember(d.member))
	}
	return urlmap.MemberScheme(d.member) + "://" + d.redirectHost + path + headers.UnsafeString(x.req.Query)
}

// chooseOriginForHop returns our own origin: a request that came over a hop goes nowhere else. If the origin did not even get it, it
// is sent back.
//
// A hop for which no connection to the origin becomes free in time is refused, too (busy): nothing was done.
//
// An agent to which a request came over a hop sends it back as refused if its origin did not get it; an unclear answer, as 502 with
// Backhand-Refused: unclear and the word for what was wrong.
func (x *exchange) chooseOriginForHop(last error) error {
	o := x.site.origin(x.hop.Farm)
	downReason := "this node does not serve the farm"
	if o != nil {
		if downReason = o.downReason(); downReason != "" && x.isLastResort() {
			downReason = ""
		}
	}
	switch {
	case failure.AmbiguousResponse(last) != nil:
		return last // the front hears what was wrong, and decides
	case last == nil && downReason == "":
		x.chosen = decision{member: x.selfMember(x.hop.Farm), origin: o}
		return nil
	case last == nil:
		last = errors.New(downReason)
	case failure.ReasonOf(last) == failure.UnknownServerName && pool.SaysUnknownName(last):
		return last // so it is at the other nodes, too
	case failure.ReasonOf(last) == failure.QueueFull:
		return failure.New(failure.OriginBusy, last)
	}
	return failure.New(failure.OriginDown, last)
}

// isLastResort reports whether our own origin is to be tried though it is down, since nobody else of the farm is there.
func (x *exchange) isLastResort() bool {
	f := x.h.cfg.Snapshot().Farm(x.hop.Farm)
	return f != nil && f.Self != nil && slices.Contains(f.LastResort(x.now), f.Self)
}

// selfMember returns ourselves as a member of the farm; nil if we are none (yet).
func (x *exchange) selfMember(farm string) *node.Member {
	if f := x.h.cfg.Snapshot().Farm(farm); f != nil {
		return f.Self
	}
	return nil
}

// shouldKeepDialing reports whether a connection that was not there in time is to be waited for all the same: nobody else can be asked,
// and what got lost on the way is sent again.
func (at *attempt) shouldKeepDialing(err error) bool {
	d, ok := errors.AsType[*pool.DialError](err)
	return ok && d.Timeout() && !at.x.timeouts.clientGone.Load() && at.x.site.Connect < pool.PatientDial && at.x.hasNoAlternative()
}

// hasNoAlternative reports whether there is nobody to be asked in place of the member that was chosen. It decides as next would, and
// leaves no trace.
func (x *exchange) hasNoAlternative() bool {
	if x.hop != nil || x.route == nil {
		return true
	}
	before := x.unreached
	defer func() { x.unreached = before }()
	x.updateNow()
	x.recordUnreached(failure.ConnectTimeout)
	switch {
	case x.triesExhausted():
		return true
	case len(x.busyMembers) > 0: // they only had much to do, and take it if we insist
		return false
	}
	other := x.peekNextChoice()
	return other.isEmpty() || x.isFutileToDial(&other)
}

// peekNextChoice returns who would be asked in place of the member that was chosen, and leaves no trace.
func (x *exchange) peekNextChoice() (other decision) {
	tried, ownTried, orders := len(x.tried), len(x.triedOrigins), x.routingCookies.clone()
	x.markTried(&x.chosen)
	x.decide(&other)
	clear(x.tried[tried:])
	clear(x.triedOrigins[ownTried:])
	x.tried, x.triedOrigins, x.routingCookies = x.tried[:tried], x.triedOrigins[:ownTried], orders
	return other
}
