package proxy

import (
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/detect/overload"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/reloadpage"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/upstream/hop"
)

// A client's reputation decides its place in a queue. The front learns it from the client's
// requests, and a stranger's browser can improve it by way of the reload page. Only the front
// writes that page, so that no error page or header rule of another agent can change it.

// reloadDelay is how long a stranger's navigation waits in a queue before it gets the reload page.
const reloadDelay = 900 * time.Millisecond

// findReputation sets x.reputation.
func (x *exchange) findReputation() {
	if x.copier != nil {
		return
	}
	if x.hop == nil {
		x.reputation = x.h.clients.Record(x.now.Sub(x.h.hedging.epoch), x.clientKey(), x.req.Target, x.path.Normalized)
		return
	}
	switch x.reputationHeader() {
	case hop.ReputationStranger, hop.ReputationMayReload:
		x.reputation = overload.Stranger
	case hop.ReputationRepeating:
		x.reputation = overload.Repeating
	}
}

// reputationHeader returns the hop's hop.HeaderReputation, or "".
func (x *exchange) reputationHeader() string {
	if !x.req.Has(h1.BackhandOther) {
		return ""
	}
	value, _ := x.req.Lookup(hop.HeaderReputation)
	return headers.UnsafeString(value)
}

func (x *exchange) appendReputationHeader(b []byte) []byte {
	switch {
	case x.reputation == overload.Regular:
		return b
	case x.reputation == overload.Repeating:
		return h1.AppendField(b, hop.HeaderReputation, hop.ReputationRepeating)
	case x.mayReload():
		return h1.AppendField(b, hop.HeaderReputation, hop.ReputationMayReload)
	}
	return h1.AppendField(b, hop.HeaderReputation, hop.ReputationStranger)
}

// mayReload reports whether a wait in a queue may end with the reload page. The page would replace
// the one that links to a file, and a repeated request already has a response to fall back on.
func (x *exchange) mayReload() bool {
	switch {
	case x.reputation != overload.Stranger:
		return false
	case x.hop != nil:
		return x.reputationHeader() == hop.ReputationMayReload
	}
	isFirstTryOfPage := !x.at.class.IsFile() && !x.isRepeat
	return x.site.ReloadPage && isFirstTryOfPage && reloadpage.CanReload(&x.req, x.purpose())
}

// isReturnedForReload reports whether the member's agent has returned the request from its queue.
func (at *attempt) isReturnedForReload() bool {
	e := at.reportedError()
	return e != nil && e.reason == failure.ReloadPage && at.x.mayReload()
}

// endForReload ends such an attempt, and returns its error.
func (at *attempt) endForReload() error {
	at.metQueue, at.awaitingHeaders = true, false
	at.recordLoad()
	at.discardBody()
	at.x.updateNow()
	at.fail(failure.ReloadPage)
	return failure.New(failure.ReloadPage, nil)
}

// writeReloadPage sends the reload page. No rule applies to it, because a rule could remove its
// sandbox or let a cache store it.
func (x *exchange) writeReloadPage() {
	if x.res == nil {
		x.res = getResponse()
	}
	behindProxy := x.client.PeerTrusted || x.client.ViaCDN || x.connInfo.peer != x.connInfo.socketPeer ||
		(x.listener != nil && x.listener.BehindTLS)
	body := reloadpage.Build(x.res, &x.req, behindProxy)
	x.status = x.res.Status
	rules := x.rules
	x.rules = nil
	x.writeWholeResponse(filter.FromAgent, nil, body)
	x.rules = rules
}
