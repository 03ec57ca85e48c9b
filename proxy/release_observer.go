package proxy

import (
	"time"

	"backhand/gossip/node"
)

// ReleaseObserver collects the results of requests during a deployment, and directs some requests
// to the members whose new release is being judged. Its methods are called concurrently, and must
// return quickly.
type ReleaseObserver interface {
	// Recruit returns a member of the farm that should get a request for the page, or nil. The
	// route's chain may overrule the result. A request with a sticky session is not offered.
	Recruit(farm *node.Farm, page uint64) *node.Member
	// Record adds the result of an attempt. A slow one is first reported with the result
	// node.GaveUp.
	Record(ReleaseSample)
}

// ReleaseSample describes an attempt to a [ReleaseObserver].
type ReleaseSample struct {
	node.Sample
	Member *node.Member
	Sender node.ID   // the agent that chose the member
	Start  time.Time // of the attempt
	Page   uint64    // its key on any site; see package pagekey
	Target string    // as received; it must not be retained
	// FailedAt is when an earlier request for the page last failed, and FailingSince is since when
	// none has succeeded. Either may be zero.
	FailedAt, FailingSince time.Time
	// Succeeds is set if earlier requests for the page have succeeded, and lately few have had a
	// redirect or a 4xx.
	Succeeds bool
}

// SetReleaseObserver installs o, or removes the observer if o is nil.
func (h *Proxy) SetReleaseObserver(o ReleaseObserver) {
	if o == nil {
		h.releaseObserver.Store(nil)
	} else {
		h.releaseObserver.Store(&o)
	}
}

// releasePatience is the wait after which a hanging request counts as a failure of a release even
// if its client stays. It allows for the first requests to an application that starts slowly.
const releasePatience = 20 * time.Second

// otherFiles is the class for the files that balancing does not know by their names.
var otherFiles = node.ClassOf("", "", ".txt")

// releaseReport is how much of an attempt the observer knows.
type releaseReport uint8

const (
	reportedNothing releaseReport = iota
	reportedSlow
	reportedResult
)

// reportResult passes the attempt's result to the observer, if there is one. It must precede the
// update of the endpoint's history.
func (at *attempt) reportResult(result node.Result) {
	o := at.x.h.releaseObserver.Load()
	switch {
	case o == nil, at.undelivered: // a member that cannot be reached says nothing about its release
	case result != node.GaveUp:
		at.reportTo(*o, result, reportedResult)
	case at.x.hasGivenUpOnHang():
		at.reportTo(*o, node.Failed, reportedResult)
	}
}

// reportHang tells the observer about an attempt that has waited far longer than usual.
func (at *attempt) reportHang(waited time.Duration) {
	o := at.x.h.releaseObserver.Load()
	if o == nil {
		return
	}
	// An overload is no fault of the release. It explains why a client leaves, and any wait in the
	// queue, but not releasePatience at a web server that the queue protects.
	isAbandoned := at.ended && !at.metQueue
	mayBeInQueue := at.mayBeQueuedAtMember() && at.memberHasQueue()
	isOverdue := waited >= releasePatience && !mayBeInQueue
	if isAbandoned || isOverdue {
		at.reportTo(*o, node.Failed, reportedResult)
	} else {
		at.reportTo(*o, node.GaveUp, reportedSlow)
	}
}

//go:noinline
func (at *attempt) reportTo(o ReleaseObserver, result node.Result, report releaseReport) {
	if at.reported >= report || at.member == nil || at.member.Node == nil {
		return
	}
	at.reported = report
	x := at.x
	e := x.endpoint()
	s := ReleaseSample{
		Sample: at.sample(result), Member: at.member, Sender: x.h.cfg.Self, Start: at.start, Page: x.endpointKey(),
		Target: x.outcome.Target, FailedAt: x.timeOfMark(e.failedAt.Load()), FailingSince: x.timeOfMark(e.failingSince.Load()),
		Succeeds: e.meanDuration.Load() != 0 && e.rejections.Load() <= 1,
	}
	e.describeFailure(x.uptime(), &s.Sample)
	if !s.Class.IsFile() && (x.outcome.IsFile || x.purpose().IsFile(nil)) {
		s.Class = otherFiles
	}
	if x.hop != nil {
		s.Sender = x.hop.Sender
	}
	o.Record(s)
}

// offerToNewRelease replaces the first decision about a request if the observer recruits it, and
// the chain agrees.
//
//go:noinline
func (x *exchange) offerToNewRelease(o ReleaseObserver, d *decision, sc *decisionScratch) {
	isBound := d.pinned || x.routingCookies != nil || sc.pinnedConns != nil || x.copier != nil
	isNoPage := x.isStream || x.purpose().IsFile(nil)
	isInTrouble := d.member == nil || d.fallback != noFallback || len(x.tried) > 0
	if isInTrouble || isBound || isNoPage {
		return
	}
	recruiter := o.Recruit(d.farm, x.endpointKey())
	if recruiter == nil || recruiter == d.member {
		return
	}
	var other decision
	sc.req.Preferred = recruiter
	x.site.chooseInFarm(&other, d.farm, x.route, sc, runChainCached)
	if other.member == recruiter {
		*d = other
	}
}
