package proxy

import (
	"bytes"
	"hash/maphash"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/pagekey"
	"backhand/proxy/h1"
	"backhand/proxy/internal/detect/hang"
	"backhand/proxy/internal/message/failure"
)

// HangingPages returns, for each farm that has any, the number of clients that are still waiting
// for a page although that has taken far longer than usual. See also Outcome.Abandoned.
func (h *Proxy) HangingPages() map[string]int { return h.hangs.Waiting() }

var hangSeed = maphash.MakeSeed()

// directoryKey identifies the page together with its siblings.
func (x *exchange) directoryKey() uint32 {
	return uint32(pagekey.Parent(x.pageFarm(), x.outcome.Method, "", x.outcome.Target).AnySite)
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
		Client: x.hangClient(), ChecksFail: x.at.isLastResort, ClassUsual: x.usualWait(),
	}
	if x.route != nil {
		members := x.site.farmOf(x.h.cfg.Snapshot(), d.Farm).Members
		d.FarmStalled = !slices.ContainsFunc(members, func(m *node.Member) bool { return m.Live.InTimeSince(since) })
		d.MemberHangs = x.at.state == hung && slices.ContainsFunc(members, func(m *node.Member) bool {
			h := m.Health(x.now)
			return m.Live == x.at.live && h.State == node.HealthFailing && h.Has(node.FaultHangs)
		})
		d.RouteUsual = time.Duration(x.route.latency.Median.Load())
	}
	return x.h.hangs.Record(x.uptime(), &e.hang, d)
}
