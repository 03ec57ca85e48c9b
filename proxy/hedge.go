package proxy

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/hedging"
	"backhand/proxy/internal/socket"
)

// hedge is a second attempt beside an overdue one (overdue.go). A request has at most one.
//
// The copy wins, and the original is cancelled, only if the copy succeeds. Its redirect or 4xx may
// be caused by the original ("link already used"), so it is used only if the original fails.
//
// It runs in a goroutine and on a copy of the exchange, so that no attempt need know of another, and a request that has none pays
// nothing. The copy shares the request's head, which neither changes, and ends before the exchange goes on.
type hedge struct {
	twin    exchange
	cancel  context.CancelFunc
	good    atomic.Bool   // it succeeded
	usable  bool          // it has a response below 500; valid after done is closed
	done    chan struct{} // closed when twin is not touched any more
	mistake any           // of ours, with which it ended
}

// What Outcome.Hedge says.
const (
	hedgeWon  = "won"
	hedgeLost = "lost"
)

// errOvertaken ends the attempt whose hedge has answered.
var errOvertaken = errors.New("another member responded first")

// won reports whether there is a hedge, and it succeeded.
func (h *hedge) won() bool { return h != nil && h.good.Load() }

// onlyReads reports whether the request is a plain GET or HEAD.
func (x *exchange) onlyReads() bool {
	return (x.req.MethodID == h1.MethodGet || x.req.MethodID == h1.MethodHead) && x.body.none && len(x.req.Upgrade) == 0
}

// hedges reports whether the route enables hedging.
func (r *route) hedges() bool { return r.Hedge && !r.NoHedge }

// mayHedge reports whether another member could answer the request just as well.
func (x *exchange) mayHedge() bool {
	if !x.route.hedges() || x.out.Hedge != "" || !x.onlyReads() || x.askedEnough() {
		return false
	}
	return !x.chosen.bound && (x.orders == nil || !x.orders.bound) && x.at.m.Tie == nil
}

// tryHedge sends a copy of an overdue request to another member, if route and budget allow it.
func (x *exchange) tryHedge(now time.Time) {
	h := &x.h.hedging
	if !x.mayHedge() || h.budget.Balance(now.Sub(h.since)) < hedging.Cost {
		return
	}
	if len(x.bounces) > 0 {
		x.insist() // who only had much to do is better than who lags
	}
	other := x.otherwise()
	if !x.standsIn(&other) {
		return
	}
	paid := h.budget.TrySpend(now.Sub(h.since))
	if paid {
		x.startHedge(&other)
	}
}

// standsIn reports whether the chain has chosen another member of the same farm: neither forwards nor when_empty are for a hedge.
func (x *exchange) standsIn(d *decision) bool {
	return d.member != nil && d.farm.Name == x.out.Farm && (d.action == chose || d.action == followed) && d.complete == nil &&
		d.redirect == "" && !d.leadsAbove(x.below()) && !d.member.Live.Unreachable(x.now)
}

func (x *exchange) startHedge(d *decision) {
	ctx, cancel := context.WithCancel(context.Background())
	h := &hedge{cancel: cancel, done: make(chan struct{})}
	t := &h.twin
	t.perRequest, t.req, t.wait.total = x.perRequest, x.req, x.wait.total
	t.f, t.res, t.body.x, t.chosen = hedgeFront{ctx: ctx}, nil, t, *d
	t.out.Attempts, t.out.Refusals, t.out.Unclear, t.out.Unproved, t.out.Faults = 0, 0, 0, 0, nil
	t.out.Hedge, t.isTwin = hedgeLost, true
	t.insists = true // there is no other after it
	x.hedge, x.out.Hedge, x.wait.mayRing = h, hedgeLost, true
	go h.run(&x.wait.alarm)
}

func (h *hedge) run(first *alarm) {
	t := &h.twin
	defer close(h.done)
	defer func() {
		if r := recover(); r != nil {
			h.mistake = fmt.Sprintf("%v, in a hedged request: %s", r, debug.Stack())
		}
	}()
	err := t.try(&t.chosen)
	t.stopWatching()
	switch {
	case err != nil:
	case t.res.Status >= 500, t.res.Status == 101: // nobody has asked for the latter
		t.at.abandon()
	case t.res.Status >= 300 && t.res.Status != 304:
		h.usable = true
	default:
		h.usable = true
		h.good.Store(true)
		first.ring()
	}
}

// settleHedge is called when the first attempt has its answer, or that failure. Afterwards x.at is the one that counts.
func (x *exchange) settleHedge(firstErr error) error {
	h := x.hedge
	t := &h.twin
	decided := firstErr == nil && x.res.Status < 500
	x.wait.alarm.expect(nil, h.cancel)
	x.watchClient()
	if decided || x.wait.gone.Load() || firstErr != nil && failure.ReasonOf(firstErr) == failure.ClientGone {
		h.cancel()
	}
	<-h.done
	x.wait.alarm.expect(nil, nil)
	if h.mistake != nil {
		panic(h.mistake) // here it ends one connection, and not all
	}
	defer x.endHedge()
	x.tick()
	x.out.count(&t.out)
	if decided || !h.usable || x.wait.gone.Load() {
		x.note(&t.chosen)
		return firstErr
	}
	if firstErr == nil {
		x.at.abandon()
	}
	x.note(&x.chosen)
	move(&x.at.perAttempt, &t.at.perAttempt)
	x.res, t.res = t.res, x.res
	x.at.x, x.chosen = x, t.chosen
	x.out.Member, x.out.Self, x.out.Wait, x.out.Hedge = t.out.Member, t.out.Self, t.out.Wait, hedgeWon
	return nil
}

// move hands over what must not be there twice, such as a node.Metered: the zero value stays behind.
func move[T any](to, from *T) {
	var zero T
	*to, *from = *from, zero
}

// endHedge gives up what is left of the hedge, if there is one.
func (x *exchange) endHedge() {
	h := x.hedge
	if h == nil {
		return
	}
	x.hedge = nil
	h.cancel()
	<-h.done
	if at := &h.twin.at; at.x != nil {
		at.drop()
		at.end(node.GaveUp)
	}
	putResponse(h.twin.res)
}

// count adds what has happened to a hedge.
func (o *Outcome) count(hedge *Outcome) {
	o.Attempts += hedge.Attempts
	o.Refusals += hedge.Refusals
	o.Unclear += hedge.Unclear
	o.Unproved += hedge.Unproved
	o.Faults = append(o.Faults, hedge.Faults...)
}

// abandon gives up an answer that does not count.
func (at *attempt) abandon() {
	at.drop()
	if at.x.route.failsWith(at.x.res.Status) {
		at.end(node.Failed)
	} else {
		at.end(node.GaveUp)
	}
}

// hedgeFront is the client as a hedge sees it: it hears nothing, and is gone when the hedge is cancelled.
type hedgeFront struct {
	front // nil: an attempt without a body needs no more of it
	ctx   context.Context
}

func (hedgeFront) inform(*h1.Response) error { return nil }

func (f hedgeFront) watch(gone func()) (stop func()) {
	done := make(chan struct{})
	forget := context.AfterFunc(f.ctx, func() {
		defer close(done)
		gone()
	})
	return func() {
		forgotten := forget()
		if !forgotten {
			<-done
		}
	}
}

// A request is overdue when it has waited several times longer than similar requests, and its
// member is the likely cause. Overdue requests steer new requests away from that member (byError),
// and start a hedge on routes that enable hedging.

// hedgeState is the state that all routes share.
type hedgeState struct {
	since  time.Time // when the handler was created
	budget hedging.Budget
}

// recordResponseTime learns from the response that the client receives.
func (at *attempt) recordResponseTime() {
	x := at.x
	if x.route == nil || at.live == nil || x.res.Status >= 500 {
		return
	}
	h, took := &x.h.hedging, at.answered.Sub(at.asked)
	if x.site.hasHedges {
		h.budget.Add(x.now.Sub(h.since), 1)
	}
	inTime := took < hedging.FirstCheckDelay
	switch {
	case x.out.Hedge == hedgeWon:
		// The copy may be fast only because the original did the work. The request takes at least
		// as long as the client has waited.
		x.class().recordWait(x.out.Wait)
	case x.body.inMemory():
		class := x.class()
		if x.onlyReads() && !at.isStream {
			inTime = x.route.pace.Record(took)
		}
		if x.res.Status < 400 || took > class.worstWait()+hedging.MinLatency { // a fast rejection did no work
			class.recordWait(took)
		}
	}
	if inTime {
		at.live.AnsweredInTime(at.answered)
	}
}

// overdueAfter returns how long the request may wait before it is overdue, or 0 if there is nothing
// to compare it with. A path without history may simply be slow, and its member otherwise idle. So
// it can only be overdue at a member that has other overdue requests.
func (x *exchange) overdueAfter() time.Duration {
	path, pace := x.class().worstWait(), &x.route.pace
	if path == 0 && x.at.live.Overdue(x.now) == 0 {
		return 0
	}
	return hedging.OverdueFactor * max(path, time.Duration(max(pace.Median.Load(), pace.P90.Load())))
}

// checkOverdue counts an overdue request against its member, hedges it if the route allows that,
// and schedules the next check. paused reports that this process was not running for a while.
func (x *exchange) checkOverdue(now time.Time, paused bool) {
	at := &x.at
	if !at.waiting || x.route == nil || at.live == nil || at.instead != nil || !x.body.inMemory() {
		return
	}
	if paused {
		x.wait.lookBy(now.Add(hedging.FirstCheckDelay))
		return
	}
	waited, limit := now.Sub(at.asked), x.overdueAfter()
	x.wait.lookBy(now.Add(min(max(hedging.FirstCheckDelay, waited)/2, 2*time.Second)))
	if waited < limit {
		x.wait.lookBy(at.asked.Add(limit))
		return
	}
	if limit == 0 || at.m.Look() == socket.SeenData {
		return
	}
	farm := x.site.farmOf(x.h.cfg.Snapshot(), x.out.Farm)
	if hedging.BeatsShowHealthy(at.live, farm, now, waited) ||
		!x.route.pace.IsOutlier(at.live, farm.Candidates, now, waited) {
		return
	}
	if x.class().worstWait() > 0 { // an unknown path is no evidence
		at.live.MarkOverdue(now, !at.overdue)
		at.overdue = true
	}
	x.tryHedge(now)
}
