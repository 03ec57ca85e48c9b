package proxy

import (
	"slices"

	"backhand/proxy/errorpage"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
)

// sendHeader completes the headers in x.res and starts the response. Every response passes through
// it, except for those of local handlers. page replaces the body, and may be nil. sendHeader
// returns the writer for the body.
func (x *exchange) sendHeader(source filter.Source, page *errorpage.Page) (filter.Body, error) {
	var via []byte // stays empty in the agent's own responses, so that a front can recognize them
	refusal, showsID := "", page != nil
	if (x.res.Status >= 400 || source == filter.FromAgent) && isAgentError(x, source) {
		showsID = true
		dropRequestIDHeader(x.res) // a rule could duplicate the ID from the member's agent
	}
	isFromOrigin := source != filter.FromAgent && !isFromMemberAgent(x)
	if source == filter.FromAgent {
		x.h.date.AddIfMissing(x.res, x.h.cfg.Now())
		refusal = x.refusalValue()
	} else {
		if source != filter.FromTunnel {
			x.h.date.AddIfMissing(x.res, x.at.respondedAt)
		}
		if x.hop != nil { // the front drops it, unless it has asked an authentication service
			headers.PassOn(&x.res.Section, h1.ProxyAuthenticate)
		}
		if x.copier != nil {
			x.copier.isRelayed = isFromOrigin
		}
		x.outcome.IsFile = x.purpose().IsFile(x.res.Value(h1.ContentType))
		via = x.responseVia()
		if x.body.partCookies != nil {
			x.res.Fields = slices.Concat(x.body.partCookies, x.res.Fields)
		}
		x.rewriteResponseURLs()
	}
	if source == filter.FromMember || x.reason == failure.RouteRedirect {
		x.watchForRedirectLoop()
	}
	x.routes, x.accessRoutes = nil, nil // the response may last for many reloads
	clear(x.routesBuf[:])
	x.prepareHopHeaders(refusal)
	hasPins := source != filter.FromAgent && x.addPins()
	if page != nil {
		page.SetHeaders(x.res)
	}
	if s := x.connInfo.tlsServer; s != nil && s.http3.enabled.Load() {
		advertiseHTTP3(x, s)
	}
	body := filter.Body(&x.clientBody)
	framing := x.res.Framing
	length := x.res.Length
	if x.rules != nil {
		via, body = x.rules.EditResponse(filter.Response{
			Head: x.res, Source: source, Member: x.at.memberName(), Via: via, Body: body,
		})
	}
	if hasPins {
		x.hidePinsFromCaches()
	}
	if x.visit != nil && source != filter.FromAgent {
		x.endVisit(isFromOrigin)
	}
	if showsID {
		addRequestIDHeader(x)
	}
	if x.site.Log != nil {
		x.site.Log.recordResponse(&x.outcome, x.res, via)
	}
	err := x.downstream.writeHeader(x.res, via)
	x.res.Framing, x.res.Length = framing, length // they decide whether the connection is reused
	return body, err
}

// responseVia returns the value to add to the response's Via header.
func (x *exchange) responseVia() []byte {
	switch {
	case x.at.dest.H2C:
		return x.h.via20
	case x.res.Minor == 0:
		return x.h.via10
	}
	return x.h.via11
}
