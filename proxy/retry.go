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

// attempts hands the request to one member after another until one answers.
//
// Another member may be asked, whatever the method, if nothing was done: after a connection that could not be made, and
// after a refusal. After a byte was sent, only if the method is idempotent and the body can be sent once more, and only
// as long as few requests are sent again: else, when all is slow, the members would get the more to do the less they get
// done. What a member leaves behind that dies is not counted among them.
func (x *exchange) attempts() error {
	err := x.next(nil)
	for err == nil {
		tryErr := x.try(&x.chosen)
		if x.hedge != nil {
			tryErr = x.settleHedge(tryErr)
		}
		switch {
		case tryErr != nil:
			err = x.nextForFailure(tryErr)
		case x.worthAnother():
			found := x.nextForStatus()
			if !found {
				return nil
			}
		default:
			x.at.recordResponseTime()
			return nil
		}
	}
	if x.missed.cause != nil && failure.ReasonOf(err) == failure.MembersRefused {
		return x.missed.cause // a page that crashes its server is no farm that takes no requests
	}
	return err
}

// nextForFailure finds out who is asked in place of the member that has failed, or returns the problem with which the request ends.
func (x *exchange) nextForFailure(last error) error {
	x.note(&x.chosen)
	x.miss(failure.ReasonOf(last))
	switch x.termsAfter(last) {
	case notAgain:
		return last
	case againIfDead:
		x.noteDeath()
		if x.orphan {
			break
		}
		fallthrough
	case againInBudget:
		x.countAgain()
		if !x.again {
			return last
		}
	}
	err := x.next(last)
	if err == last && x.missed.down { // as if it had not been tried
		return failure.New(x.orders.nobody(), last)
	}
	return err
}

// nextForStatus finds out who is asked in place of the member that has answered, and throws its response away. It returns false
// if there is nobody: then the response stays.
//
//go:noinline
func (x *exchange) nextForStatus() bool {
	x.note(&x.chosen)
	before, orders := x.out, x.orders.clone()
	err := x.next(errRetryStatus)
	if err == nil {
		x.countAgain()
	}
	if err != nil || !x.again {
		x.out, x.orders = before, orders
		x.chosen.letGo()
		return false
	}
	x.at.discard()
	return true
}

// note remembers who was asked.
func (x *exchange) note(d *decision) {
	if d.member != nil {
		x.tried = append(x.tried, d.member)
	}
	if d.origin != nil {
		x.ownTried = append(x.ownTried, d.origin)
	}
}

// terms are those on which a request goes to another member.
type terms uint8

const (
	notAgain      terms = iota
	againFreely         // nothing was done, or nobody is loaded by it who is slow
	againIfDead         // freely if its member died, which holds once for a request; else in the budget
	againInBudget       // as long as few are sent again
)

// termsAfter returns whether another member may be asked after that failure.
func (x *exchange) termsAfter(last error) terms {
	switch why := failure.ReasonOf(last); {
	case why == failure.ConnectFailed, why == failure.ConnectTimeout, why == failure.QueueFull, why == failure.UnknownServerName:
		return againFreely
	case (why == failure.MembersRefused || why == failure.MembersDistrustUs) && x.body.replayable():
		return againFreely
	case !x.mayRepeat():
		return notAgain
	case why == failure.MemberUnreachable: // its host is gone, with all that was under way there: that comes over us once
		return againFreely
	case why == failure.MemberClosedEarly && !x.orphan:
		return againIfDead
	case why == failure.MemberClosedEarly:
		return againInBudget
	case why == failure.InvalidResponse && x.out.Unclear < 2: // another member most likely says the same: one more is asked, and no third
		return againInBudget
	case why == failure.ResponseHeaderTimeout && x.retriesOn(504): // it takes long, and would elsewhere: only such a route wants that
		return againInBudget
	}
	return notAgain
}

// retriesOn reports whether the route names the status in retry_on.
func (x *exchange) retriesOn(status int) bool {
	return x.route != nil && slices.Contains(x.route.RetryOn, status)
}

var errRetryStatus = errors.New("the status is listed in the route's retry_on")

// worthAnother reports whether the response is one upon which another member is to be asked, and may be.
func (x *exchange) worthAnother() bool {
	return x.retriesOn(x.res.Status) && x.mayRepeat()
}

// mayRepeat reports whether the request may run once more (RFC 9110, section 9.2.2), and can.
func (x *exchange) mayRepeat() bool { return x.req.MethodID.Idempotent() && x.body.whole() }

// noteDeath notes that the member's connection ended under the request. If the member died, the request is an orphan.
func (x *exchange) noteDeath() {
	if at := &x.at; at.member != nil && !at.asked.IsZero() {
		x.orphan = at.member.Live.Died(at.asked, x.now)
	}
}

// budget is how many requests may be sent again at once: 3, or 20 % of those under way if that is more.
func (h *Handler) budget() int64 { return max(3, h.inFlight.n.Load()/5) }

// countAgain counts the request among those that are sent again, if the budget allows it: then x.again is set.
func (x *exchange) countAgain() {
	if !x.again {
		x.again = x.h.again.Add(1) <= x.h.budget()
		if !x.again {
			x.h.again.Add(-1)
		}
	}
}

// next decides who is asked next, or returns the problem with which the request ends. last is why the one before did not
// take it.
func (x *exchange) next(last error) error {
	switch {
	case x.hop != nil:
		return x.nextOnHop(last)
	case x.route == nil && last == nil:
		x.chosen = decision{member: x.selfMember(x.site.fallback.Farm), origin: x.site.fallback}
		return nil
	case x.route == nil, x.askedEnough():
		return last
	case x.out.Refusals-x.missed.hops >= x.site.Tries:
		if len(x.bounces) == 0 {
			return last
		}
		x.insist()
	}
	d := &x.chosen
	x.decide(d)
	if d.action != chose && len(x.bounces) > 0 {
		x.insist()
		x.decide(d)
	}
	if x.missedEnough(d) {
		return last
	}
	if d.action != chose {
		x.out.Empty = string(d.action)
	}
	if d.nobody() && last != nil {
		return last
	}
	x.out.Farm, x.out.Forward = d.farm.Name, d.forward()
	switch {
	case d.nobody():
		return failure.New(x.orders.nobody(), nil)
	case d.leadsAbove(x.below()):
		return x.ledAbove(d)
	case d.redirect != "":
		x.out.Member = d.member
		d.added()
		x.location = x.redirect(d)
		return failure.New(failure.RedirectToMember, nil)
	}
	return nil
}

// missed counts the members that the request did not get through to. That does nothing, and mostly takes no time: so it leaves
// the tries to those who are there, and has bounds of its own.
type missed struct {
	conns int            // that could not be made
	hops  int            // that were not believed
	took  time.Duration  // all of them
	down  bool           // a check had said so of the last one
	cause *failure.Error // of one that was sent back though the origin got it, see fieldCause
}

// miss notes that the request did not get through to the member that was asked.
func (x *exchange) miss(why failure.Reason) {
	x.missed.down = x.chosen.action == choseDown && (why == failure.ConnectFailed || why == failure.ConnectTimeout || why == failure.MembersRefused)
	switch why {
	case failure.ConnectFailed, failure.ConnectTimeout:
		x.missed.conns++
	case failure.MembersDistrustUs:
		x.missed.hops++
	default:
		return
	}
	x.missed.took += x.now.Sub(x.at.start)
}

// askedEnough reports whether the request was offered to as many members as it may be, or has looked for one for as long as so many
// connections may take.
func (x *exchange) askedEnough() bool {
	tries := x.site.Tries
	return x.out.Attempts-x.missed.conns >= tries || x.missed.took >= time.Duration(tries)*x.site.Connect
}

// missedEnough reports whether it is in vain to ask another one that is known not to be there: else each request would ask all members
// while all are gone.
func (x *exchange) missedEnough(d *decision) bool {
	return x.missed.conns+x.missed.hops >= x.site.Tries && d.member != nil && d.member.Live.Unreachable(x.now)
}

// decide chooses among those who were not asked yet.
func (x *exchange) decide(d *decision) {
	x.decideWithout(d, nil)
	if x.missed.conns+x.missed.hops > 0 && d.member != nil && !d.bound && d.member.Live.Unreachable(x.now) {
		x.passOverUnreachable(d)
	}
}

// passOverUnreachable chooses a member that is not known to be gone, if the chain takes one. That the others stand last is not enough:
// a step that shuffles or sorts brings them forward again, and the request would end with them while healthy ones wait.
//
//go:noinline
func (x *exchange) passOverUnreachable(d *decision) {
	gone := slices.DeleteFunc(slices.Clone(d.farm.Candidates), func(m *node.Member) bool { return !m.Live.Unreachable(x.now) })
	if len(gone) == len(d.farm.Candidates) {
		return
	}
	var other decision
	orders := x.orders.clone()
	x.decideWithout(&other, gone)
	if other.member != nil && other.action == d.action {
		*d = other
	} else {
		x.orders = orders
	}
}

// decideWithout makes one decision. What it needs for that is given back before anybody is waited for.
func (x *exchange) decideWithout(d *decision, gone []*node.Member) {
	sc := x.h.scratch()
	defer x.h.release(sc)
	sc.ask(x.out.Method, x.host, x.path.Normal, x.client.Client)
	sc.fields.Section, sc.fields.RawQuery, sc.orders, sc.ties = &x.req.Section, x.query, x.orders, x.ties()
	x.isStream = x.expectsStream()
	sc.req.Stream = x.isStream
	sc.tried, sc.ownTried = append(append(sc.tried, x.tried...), gone...), append(sc.ownTried, x.ownTried...)
	x.site.choose(d, x.route, x.h.cfg.Snapshot(), x.now, sc, runQuickly)
}

// redirect returns where the client itself is to go: to the member, by its own scheme, which its port belongs to. A node rewrites
// the path as we would; a physical does not.
func (x *exchange) redirect(d *decision) string {
	path := x.path.Raw
	if d.member.Node == nil {
		path = headers.UnsafeString(x.pathAt(d.member))
	}
	return urlmap.MemberScheme(d.member) + "://" + d.redirect + path + headers.UnsafeString(x.req.Query)
}

// nextOnHop returns our own origin: a request that came over a hop goes nowhere else. If the origin did not even get it, it
// is sent back.
//
// A hop for which no connection to the origin becomes free in time is refused, too (busy): nothing was done.
//
// An agent to which a request came over a hop sends it back as refused if its origin did not get it; an unclear answer, as 502 with
// Backhand-Refused: unclear and the word for what was wrong.
func (x *exchange) nextOnHop(last error) error {
	o := x.site.origin(x.hop.Farm)
	why := "this node does not serve the farm"
	if o != nil {
		if why = o.ready(); why != "" && x.isLastResort() {
			why = ""
		}
	}
	switch {
	case failure.AmbiguousResponse(last) != nil:
		return last // the front hears what was wrong, and decides
	case last == nil && why == "":
		x.chosen = decision{member: x.selfMember(x.hop.Farm), origin: o}
		return nil
	case last == nil:
		last = errors.New(why)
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

// waitsOn reports whether a connection that was not there in time is to be waited for all the same: nobody else can be asked,
// and what got lost on the way is sent again.
func (at *attempt) waitsOn(err error) bool {
	d, ok := errors.AsType[*pool.DialError](err)
	return ok && d.Timeout() && !at.x.wait.gone.Load() && at.x.site.Connect < pool.PatientDial && at.x.alone()
}

// alone reports whether there is nobody to be asked in place of the member that was chosen. It decides as next would, and
// leaves no trace.
func (x *exchange) alone() bool {
	if x.hop != nil || x.route == nil {
		return true
	}
	before := x.missed
	defer func() { x.missed = before }()
	x.tick()
	x.miss(failure.ConnectTimeout)
	switch {
	case x.askedEnough():
		return true
	case len(x.bounces) > 0: // they only had much to do, and take it if we insist
		return false
	}
	other := x.otherwise()
	return other.nobody() || x.missedEnough(&other)
}

// otherwise returns who would be asked in place of the member that was chosen, and leaves no trace.
func (x *exchange) otherwise() (other decision) {
	tried, ownTried, orders := len(x.tried), len(x.ownTried), x.orders.clone()
	x.note(&x.chosen)
	x.decide(&other)
	clear(x.tried[tried:])
	clear(x.ownTried[ownTried:])
	x.tried, x.ownTried, x.orders = x.tried[:tried], x.ownTried[:ownTried], orders
	return other
}
