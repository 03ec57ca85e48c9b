package proxy

import (
	"time"

	"backhand/proxy/internal/hedging"
	"backhand/proxy/internal/socket"
)

// A request is overdue when it has waited several times longer than similar requests, and its
// member is the likely cause. Overdue requests steer new requests away from that member (byError),
// and start a hedge on routes that enable hedging.

// recordResponseTime learns from the response that the client receives.
func (at *attempt) recordResponseTime() {
	x := at.x
	if x.route == nil || at.live == nil || x.res.Status >= 500 {
		if x.hop == nil && x.res.Status < 500 {
			x.recordUsualWait(x.endpoint(), at.respondedAt.Sub(at.sentAt))
		}
		return
	}
	h, took := &x.h.hedging, at.respondedAt.Sub(at.sentAt)
	if x.site.hasHedges {
		h.budget.Add(x.now.Sub(h.epoch), 1)
	}
	inTime := took < hedging.FirstCheckDelay
	switch {
	case x.outcome.Hedge == hedgeWon:
		// The copy may be fast only because the original did the work. The request takes at least
		// as long as the client has waited.
		x.endpoint().recordWait(x.outcome.Wait - x.outcome.Held)
	case x.body.inMemory():
		e := x.endpoint()
		if x.isPlainRead() && !at.isStream {
			inTime = x.route.latency.Record(took)
		}
		x.recordUsualWait(e, took)
		// A fast rejection did no work.
		if x.res.Status < 400 || took > e.worstWait()+hedging.MinLatency {
			e.recordWait(took)
		}
	}
	if inTime || (at.overdue && at.live.Active() <= 1) { // its backlog is gone
		at.live.AnsweredInTime(at.respondedAt)
	}
}

// overdueAfter returns how long the request may wait before it is overdue, or 0 if there is nothing
// to compare it with. A path without history may simply be slow, and its member otherwise idle. So
// it can only be overdue at a member that has other overdue requests.
func (x *exchange) overdueAfter() time.Duration {
	path, latency := x.endpoint().worstWait(), &x.route.latency
	if path == 0 && x.at.live.Overdue(x.now) == 0 {
		return 0
	}
	return hedging.OverdueFactor * max(path, time.Duration(max(latency.Median.Load(), latency.P90.Load())))
}

// checkOverdue counts an overdue request against its member, hedges it if the route allows that,
// and schedules the next check. paused reports that this process was not running for a while.
func (x *exchange) checkOverdue(now time.Time, paused bool) {
	at := &x.at
	if !at.awaitingHeaders || x.route == nil || at.live == nil || at.fallbackURL != nil || !x.body.inMemory() {
		return
	}
	if paused {
		x.timeouts.scheduleCheck(now.Add(hedging.FirstCheckDelay))
		return
	}
	waited, limit := now.Sub(at.sentAt), x.overdueAfter()
	x.timeouts.scheduleCheck(now.Add(min(max(hedging.FirstCheckDelay, waited)/2, 2*time.Second)))
	if waited < limit {
		x.timeouts.scheduleCheck(at.sentAt.Add(limit))
		return
	}
	if limit == 0 || at.conn.Peek() == socket.PeekData {
		return
	}
	farm := x.site.farmOf(x.h.cfg.Snapshot(), x.outcome.Farm)
	if !x.route.latency.IsOutlier(at.live, farm.Candidates, now, waited) {
		return
	}
	if x.endpoint().worstWait() > 0 { // an unknown path is no evidence
		at.live.MarkOverdue(now, !at.overdue)
		at.overdue = true
	}
	x.tryHedge(now)
}
