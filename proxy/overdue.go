package proxy

import (
	"time"

	"backhand/proxy/internal/hedging"
	"backhand/proxy/internal/socket"
)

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
