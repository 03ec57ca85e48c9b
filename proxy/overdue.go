package proxy

import (
	"time"

	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/upstream/hedging"
)

// A request is overdue when it has waited several times longer than similar requests, and its
// member is the likely cause. Overdue requests steer new requests away from that member (byError),
// and start a hedge on routes that enable hedging.

// recordResponseTime learns from the response that the client receives.
func (at *attempt) recordResponseTime() {
	x := at.x
	h, took := &x.h.hedging, at.respondedAt.Sub(at.sentAt)
	if x.res.Status >= 500 {
		return
	}
	if x.route == nil || at.live == nil {
		if x.body.inMemory() {
			x.learnWait(took)
		}
		return
	}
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
		if x.isPlainRead() && !at.isStream {
			inTime = x.route.latency.Record(took)
		}
		x.learnWait(took)
	}
	if inTime || (at.overdue && at.live.Active() <= 1) { // its backlog is gone
		at.live.AnsweredInTime(at.respondedAt)
	}
}

// maxFirstCheckDelay bounds how late a client's disconnect is noticed.
const maxFirstCheckDelay = time.Second

// firstCheckDelay returns when to check the request first. Each check wakes several threads, and
// most pages take longer than hedging.FirstCheckDelay. So the check waits while it could change
// nothing: the request cannot be overdue, its member cannot have missed enough beats, and no other
// request needs the worker that a disconnect would free.
func (at *attempt) firstCheckDelay() time.Duration {
	x, delay := at.x, maxFirstCheckDelay
	if x.route != nil {
		delay = min(x.route.latency.OverdueAfter(), delay)
	}
	if delay <= hedging.FirstCheckDelay || !at.hasFreeWorker() {
		return hedging.FirstCheckDelay
	}
	if at.toAgent {
		n := at.member.Node
		delay = min(n.Beats(x.maxMissedBeats())-n.Age(at.sentAt), delay)
	}
	return max(delay, hedging.FirstCheckDelay)
}

// hasFreeWorker reports whether an agent's origin is within its capacity, including this request.
// Other servers never count as free, because only a check notices that their host has died.
func (at *attempt) hasFreeWorker() bool {
	switch x := at.x; {
	case at.origin != nil:
		load := at.origin.Meter.WorkLoad(at.sentAt)
		return load.InFlight <= load.Slots
	case at.toAgent && at.live != nil:
		share := x.site.farmOf(x.h.cfg.Snapshot(), x.outcome.Farm).Share
		return float64(at.live.Active()-1) <= (at.member.Capacity()-1)*share
	}
	return false
}

// checkOverdue counts an overdue request against its member, hedges it if the route allows that,
// and schedules the next check. paused reports that this process was not running for a while.
func (x *exchange) checkOverdue(now time.Time, paused bool) {
	at := &x.at
	if !at.awaitingHeaders || x.route == nil || at.live == nil || at.fallbackURL != nil || !x.body.inMemory() {
		return
	}
	if x.isDeclaredPoll() {
		return
	}
	if paused {
		x.timeouts.scheduleCheck(now.Add(hedging.FirstCheckDelay))
		return
	}
	waited, path := now.Sub(at.sentAt), x.endpoint().worstWait()
	if limit := max(hedging.OverdueFactor*path, x.route.latency.OverdueAfter()); waited < limit {
		x.timeouts.scheduleCheck(at.sentAt.Add(limit))
		return
	}
	x.timeouts.scheduleCheck(now.Add(min(max(hedging.FirstCheckDelay, waited)/2, 2*time.Second)))
	// A path without history may simply be slow, and its member otherwise idle. So it can only be
	// overdue at a member that has other overdue requests.
	if (path == 0 && at.live.Overdue(x.now) == 0) || at.conn.Peek() == socket.PeekData {
		return
	}
	farm := x.site.farmOf(x.h.cfg.Snapshot(), x.outcome.Farm)
	if !x.route.latency.IsOutlier(at.live, farm.Candidates, now, waited) {
		return
	}
	if path > 0 { // an unknown path is no evidence
		at.live.MarkOverdue(now, !at.overdue)
		at.overdue = true
	}
	x.tryHedge(now)
}
