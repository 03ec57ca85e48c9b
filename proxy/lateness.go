package proxy

import (
	"hash/maphash"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/detect/hang"
	"backhand/proxy/internal/upstream/hedging"
)

// lateness says how an attempt's wait for the response headers compares with the usual one. The
// origin's checks, the member's health, sticky sessions and deployments only count these states.
type lateness uint8

const (
	timely lateness = iota
	slow            // it has waited several times as long as usual; see hang.Class.Patience
	hung            // it was slow, and its client has left or has waited for hang.PagePatience
)

// usualWait returns the usual time of the request's page, or 0 if it has none. A longer wait that has
// lately ended well replaces it, because that one was no hang.
func (x *exchange) usualWait() time.Duration {
	wait := x.endpoint().worstWait()
	if find := x.h.cfg.UsualTime; find != nil {
		return max(wait, find(x.page()))
	}
	return wait
}

// learnWait adds the wait for a response that is no server error to the history of its page.
func (x *exchange) learnWait(wait time.Duration) {
	e := x.endpoint()
	e.hang.RecordResponse()
	if wait >= hang.MinWait {
		e.hang.RecordSlowResponse(x.uptime(), wait)
	}
	if e.isNew() {
		x.h.hangs.RecordInDirectory(x.uptime(), x.directoryKey(), wait)
	}
	if x.res.Status < 400 || wait > e.worstWait()+hedging.MinLatency { // a quick rejection did no work
		e.recordWait(wait)
	}
}

// judge returns the state of an attempt that awaits its response headers.
func (at *attempt) judge(now time.Time) lateness {
	x, waited, usual := at.x, now.Sub(at.sentAt), at.x.usualWait()
	if usual == 0 && x.route != nil {
		usual = time.Duration(x.route.latency.P90.Load())
	}
	if patience := x.endpoint().hang.Patience(x.uptime(), usual); waited < patience {
		if x.isDeclaredPoll() && !at.ended { // streams get no regular checks
			x.timeouts.scheduleCheck(at.sentAt.Add(patience))
		}
		return timely
	}
	if !at.ended {
		x.timeouts.scheduleCheck(now.Add(time.Second))
	}
	switch {
	case at.mayBeInLull():
		return timely
	case (at.ended || waited >= hang.PagePatience) && !at.mayBeInMovingQueue(now):
		return hung
	}
	return slow
}

// mayBeInLull reports whether the request is a poll of a chat that may just have fallen silent. That
// is no excuse once another request has failed at its member.
func (at *attempt) mayBeInLull() bool {
	if !at.x.isDeclaredPoll() {
		return false
	}
	failures, _ := at.live.Failures(at.live, at.sentAt)
	return failures == 0
}

// updateState judges the attempt, and has its state counted.
func (at *attempt) updateState(now time.Time) {
	x, before := at.x, at.state
	if !at.awaitingHeaders || now.Sub(at.sentAt) < hang.MinWait || !x.body.inMemory() {
		return
	}
	countsAtOrigin := at.origin != nil && at.origin.Hangs != nil && !at.isStream && !x.isDeclaredStream()
	// A call without a usual time may be a long poll. That is worth a check, but no fault.
	mayBePoll := !x.isPageLoad() && !at.isLastResort && x.usualWait() == 0
	countsAtMember := at.live != nil && x.route != nil && x.mayHang() && !mayBePoll
	if !countsAtOrigin && !countsAtMember {
		return
	}
	state := at.judge(now)
	if state == timely {
		return
	}
	if mayBePoll {
		state = slow
	}
	at.state = max(before, state)
	if countsAtOrigin && before == timely {
		at.origin.Hangs()
	}
	if countsAtMember {
		at.countAtMember(now, before < hung && state == hung)
	}
}

// countAtMember tells the member's health and its deployment about an attempt that is slow or hung.
func (at *attempt) countAtMember(now time.Time, hasJustHung bool) {
	x := at.x
	at.reportHang(now.Sub(at.sentAt))
	if at.mayBeInMovingQueue(now) {
		return
	}
	s := node.Sample{Class: at.class, Result: node.GaveUp}
	if hasJustHung {
		s.Result = node.Failed
		if at.isSticky && !at.metQueue { // in an overload, moving would only add logins
			at.recordPage(now, true)
		}
	}
	x.endpoint().describeFailure(x.uptime(), &s)
	at.live.RecordHang(now, s, uint32(maphash.Comparable(hangSeed, x.hangClient())))
}
