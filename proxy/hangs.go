package proxy

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"path"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/detect/hang"
	"backhand/proxy/internal/message/failure"
)

// HangingPages returns, for each farm that has any, the number of clients that are still waiting
// for a page although that has taken far longer than usual. See also Outcome.Abandoned.
func (h *Proxy) HangingPages() map[string]int { return h.hangs.Waiting() }

// recordUsualWait adds a response to the history with which long waits are compared. It must
// precede c.recordWait.
func (x *exchange) recordUsualWait(c *endpoint, wait time.Duration) {
	c.hang.RecordResponse()
	if wait >= hang.MinWait {
		c.hang.RecordSlowResponse(x.uptime(), wait)
	}
	if c.worstWait() == 0 && c.meanDuration.Load() == 0 {
		x.h.hangs.RecordInDirectory(x.uptime(), x.directoryKey(), wait)
	}
}

var hangSeed = maphash.MakeSeed()

// directoryKey identifies the requests whose paths differ only in the last segment.
func (x *exchange) directoryKey() uint32 {
	dir, _ := path.Split(strings.TrimSuffix(x.path.Normalized, "/"))
	return uint32(maphash.String(hangSeed, dir)^maphash.String(hangSeed, x.outcome.Farm)) + uint32(x.req.MethodID)
}

// mayHang reports whether a long wait says something about the farm. An upload's duration depends
// on its client, the front judges a hop, and nobody waits for a copy.
func (x *exchange) mayHang() bool {
	return x.hop == nil && !x.isHedgeCopy && x.copier == nil && x.outcome.Farm != "" && x.body.inMemory() &&
		!bytes.HasPrefix(x.req.Value(h1.Accept), eventStream)
}

// recordDeparture sets Outcome.Abandoned if the client of a failed request left because of a hang.
func (x *exchange) recordDeparture() {
	if (x.reason != failure.ClientGone && x.reason != failure.GRPCDeadline) || !x.mayHang() {
		return
	}
	since := x.outcome.Start
	if x.outcome.Wait > 0 && x.status != 0 {
		// A page may hang after its first part. Other responses that pause are probably streams.
		if !x.isPageLoad() || !x.timeouts.clientGone.Load() {
			return
		}
		since = x.timeouts.phaseStart
	} else if x.at.page != pageNotJudged {
		x.outcome.Abandoned = x.at.page == pageHung
		return
	}
	x.outcome.Abandoned = x.now.Sub(since) >= hang.MinWait && x.judgeWait(since)
}

// pageState says whether a page load has outlasted hang.PagePatience, and with which result.
type pageState uint8

const (
	pageNotJudged pageState = iota
	pageSlow                // as usual
	pageHanging             // and counted in HangingPages
	pageHung
)

// checkPatientClient counts a page load as hanging while its client keeps waiting.
func (at *attempt) checkPatientClient(now time.Time) {
	x := at.x
	switch due := x.outcome.Start.Add(hang.PagePatience); {
	case !at.awaitingHeaders:
		at.stopHanging()
	case at.page != pageNotJudged || !x.isPageLoad() || !x.mayHang():
	case now.Before(due):
		x.timeouts.scheduleCheck(due)
	case x.judgeWait(x.outcome.Start):
		at.page, at.hangingPages = pageHanging, x.h.hangs.WaitingCounter(x.outcome.Farm)
		at.hangingPages.Add(1)
	default:
		at.page = pageSlow
	}
	if at.page == pageHanging {
		x.timeouts.scheduleCheck(now.Add(time.Second))
	}
}

func (at *attempt) stopHanging() {
	if at.page == pageHanging {
		at.page = pageHung
		at.hangingPages.Add(-1)
	}
}

func (x *exchange) hangClient() hang.Client {
	return hang.Client{Addr: node.ClientOf(x.outcome.Client).Masked().Addr(), UserAgent: uint32(maphash.String(hangSeed, x.outcome.UserAgent))}
}

// judgeWait reports whether a hang or an overload explains that nothing has arrived since then.
func (x *exchange) judgeWait(since time.Time) bool {
	switch s := x.h.overloads.Summarize(x.now, x.outcome.Farm); {
	case len(s.Members) == 0 || x.at.x == nil:
	case s.IsCrawler(x.at.source(), x.isPageLoad()):
		return false
	case !x.at.isStream: // in an overload, long waits soon become usual, but are no more acceptable
		return true
	}
	e := x.endpoint()
	d := hang.Departure{
		Farm: x.outcome.Farm, Directory: x.directoryKey(), Wait: x.now.Sub(since), IsPage: x.isPageLoad(),
		Client: x.hangClient(), ChecksFail: x.at.isLastResort,
		ClassUsual: cmp.Or(time.Duration(e.meanDuration.Load())*meanUnit, e.worstWait()),
	}
	if x.route != nil {
		members := x.site.farmOf(x.h.cfg.Snapshot(), d.Farm).Members
		d.FarmStalled = !slices.ContainsFunc(members, func(m *node.Member) bool { return m.Live.InTimeSince(since) })
		d.MemberHangs = x.at.hasHung && slices.ContainsFunc(members, func(m *node.Member) bool {
			h := m.Health(x.now)
			return m.Live == x.at.live && h.State == node.HealthFailing && h.Has(node.FaultHangs)
		})
		d.RouteUsual = time.Duration(x.route.latency.Median.Load())
	}
	return x.h.hangs.Record(x.uptime(), &e.hang, d)
}

// checkOriginHang calls Origin.Hangs. Unlike checkMemberHang, it also applies to a hop.
func (at *attempt) checkOriginHang(now time.Time) {
	if at.origin == nil || at.origin.Hangs == nil || at.isOriginWarned {
		return
	}
	x, e := at.x, at.x.endpoint()
	usual := max(e.worstWait(), time.Duration(e.meanDuration.Load())*meanUnit)
	mayBeLongPoll := at.isStream || x.isDeclaredStream()
	isWaiting := at.awaitingHeaders && x.body.inMemory() && !mayBeLongPoll
	if isWaiting && now.Sub(at.sentAt) >= e.hang.Patience(x.uptime(), usual) {
		at.isOriginWarned = true
		at.origin.Hangs()
	}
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

// checkMemberHang tells the member's health about a request that has waited far longer than is
// usual for its path. That is a failure once the client leaves, or after hang.PagePatience.
func (at *attempt) checkMemberHang(now time.Time) {
	x, waited := at.x, now.Sub(at.sentAt)
	if !at.awaitingHeaders || waited < hang.MinWait || at.live == nil || x.route == nil || !x.mayHang() {
		return
	}
	e := x.endpoint()
	usual := e.worstWait()
	if usual == 0 {
		if !x.isPageLoad() && !at.isLastResort {
			return // it may be a long poll
		}
		usual = time.Duration(x.route.latency.P90.Load())
	}
	if patience := e.hang.Patience(x.uptime(), usual); waited < patience {
		if x.isDeclaredPoll() && !at.ended { // streams get no regular checks
			x.timeouts.scheduleCheck(at.sentAt.Add(patience))
		}
		return
	}
	if !at.ended {
		x.timeouts.scheduleCheck(now.Add(time.Second))
	}
	if at.mayBeInLull() {
		return
	}
	at.reportHang(waited)
	if at.mayBeInMovingQueue(now) {
		return
	}
	s := node.Sample{Class: at.class, Result: node.GaveUp}
	if !at.hasHung && (at.ended || waited >= hang.PagePatience) {
		at.hasHung, s.Result = true, node.Failed
		if at.isSticky && !at.metQueue { // in an overload, moving would only add logins
			at.recordPage(now, true)
		}
	}
	e.describeFailure(x.uptime(), &s)
	at.live.RecordHang(now, s, uint32(maphash.Comparable(hangSeed, x.hangClient())))
}
