package proxy

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/socket"
)

// A request is overdue when it has waited several times longer than similar requests, and its
// member is the likely cause. Overdue requests steer new requests away from that member (byError),
// and start a hedge on routes that enable hedging.

const (
	// overdueTimes is how many times longer than its like a request must have waited.
	overdueTimes = 4
	// quick answers are all the same to us, since nobody looks before watchAfter. So most routes and pages write nothing down.
	quick = watchAfter / overdueTimes
)

// pace is how long members take over the GETs of a route. Answers at the same time may get lost in it, which does no harm.
type pace struct {
	usual atomic.Int64 // ns, quick at least; 0: nothing was answered yet
	long  atomic.Int64 // ns within which nine of ten are answered, but no more than overdueTimes the usual
	late  atomic.Int64 // how long the last answer took, in ns, if it was overdue; else 0
}

// note notes an answer, and reports whether it came in time. Each moves what is usual by a step, however far off it is: that finds the
// median, which a few long polls and reports leave alone.
func (p *pace) note(took time.Duration) (inTime bool) {
	t, usual := int64(max(took, quick)), p.usual.Load()
	switch {
	case usual == 0:
		p.usual.Store(t)
		return true
	case t > usual:
		p.usual.Store(min(t, usual+usual/8))
	case t < usual:
		p.usual.Store(max(t, usual-usual/9))
	}
	p.noteLong(t, usual)
	inTime = t < overdueTimes*usual
	switch {
	case !inTime:
		p.late.Store(t)
	case p.late.Load() != 0:
		p.late.Store(0)
	}
	return inTime
}

// noteLong moves up nine times as far as down. Where requests differ much, by their work or by queues, many take several times the
// median at members that are well: to run just those twice would cost a busy farm far more than their number says.
func (p *pace) noteLong(t, usual int64) {
	before := p.long.Load()
	long := max(before, usual)
	if long = min(max(t, long-long/72), long+long/8, overdueTimes*usual); long != before {
		p.long.Store(long)
	}
}

// hedging is the state that all routes share.
type hedging struct {
	since  time.Time // when the handler was created
	budget hedgeBudget
}

// recordResponseTime learns from the response that the client receives.
func (at *attempt) recordResponseTime() {
	x := at.x
	if x.route == nil || at.live == nil || x.res.Status >= 500 {
		return
	}
	h, took := &x.h.hedging, at.answered.Sub(at.asked)
	if x.site.hasHedges {
		h.budget.add(x.now.Sub(h.since), 1)
	}
	inTime := took < watchAfter
	switch {
	case x.out.Hedge == hedgeWon:
		// The copy may be fast only because the original did the work. The request takes at least
		// as long as the client has waited.
		x.class().recordWait(x.out.Wait)
	case x.body.inMemory():
		class := x.class()
		if x.onlyReads() && !at.isStream {
			inTime = x.route.pace.note(took)
		}
		if x.res.Status < 400 || took > class.worstWait()+quick { // a fast rejection did no work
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
	return overdueTimes * max(path, time.Duration(max(pace.usual.Load(), pace.long.Load())))
}

// checkOverdue counts an overdue request against its member, hedges it if the route allows that,
// and schedules the next check. paused reports that this process was not running for a while.
func (x *exchange) checkOverdue(now time.Time, paused bool) {
	at := &x.at
	if !at.waiting || x.route == nil || at.live == nil || at.instead != nil || !x.body.inMemory() {
		return
	}
	if paused {
		x.wait.lookBy(now.Add(watchAfter))
		return
	}
	waited, limit := now.Sub(at.asked), x.overdueAfter()
	x.wait.lookBy(now.Add(min(max(watchAfter, waited)/2, 2*time.Second)))
	if waited < limit {
		x.wait.lookBy(at.asked.Add(limit))
		return
	}
	if limit == 0 || at.m.Look() == socket.SeenData {
		return
	}
	farm := x.site.farmOf(x.h.cfg.Snapshot(), x.out.Farm)
	if saysItIsWell(at.live, farm, now, waited) ||
		!x.route.pace.lagsAlone(at.live, farm.Candidates, now, waited) {
		return
	}
	if x.class().worstWait() > 0 { // an unknown path is no evidence
		at.live.MarkOverdue(now, !at.overdue)
		at.overdue = true
	}
	x.tryHedge(now)
}

// saysItIsWell reports whether the member's beats show that it answers others, and not many times slower than its farm. One front of
// several sees too few of its answers to know. A wait that is short beside a beat is not judged by them.
func saysItIsWell(member *node.Live, farm *node.Farm, now time.Time, waited time.Duration) bool {
	i := slices.IndexFunc(farm.Candidates, func(m *node.Member) bool { return m.Live == member })
	if i < 0 || !farm.Candidates[i].Answers() {
		return false
	}
	m := farm.Candidates[i]
	return waited >= m.Node.Interval/4 && m.Age(now) <= m.Node.Beats(1.5) && m.Service.Completions > 0 && 2*overdueTimes*m.Mu() >= farm.Mu
}

// witnesses is with how many of a farm's members one is compared.
const witnesses = 64

// lagsAlone reports whether it is the member that is slow, and neither the page nor the farm, by what was answered in the second half of
// the wait.
func (p *pace) lagsAlone(member *node.Live, farm []*node.Member, now time.Time, waited time.Duration) bool {
	if len(farm) == 0 {
		return false
	}
	since := now.Add(-waited / 2)
	var well, lagging int
	var slowest time.Duration // of those that are well
	from := rand.N(len(farm))
	for i := range min(len(farm), witnesses) {
		switch other := farm[(from+i)%len(farm)].Live; {
		case other == member:
		case other.InTimeSince(since):
			well++
			slowest = max(slowest, other.Latency())
		case other.Active() > 0:
			lagging++
		}
	}
	switch answers := member.InTimeSince(since); {
	case lagging > well:
		return false
	case well == 0: // nobody else was asked: it goes by the answer before
		return !answers && int64(waited) >= overdueTimes*p.late.Load()
	default:
		return !answers || member.Latency() > overdueTimes*slowest
	}
}
