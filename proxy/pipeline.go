package proxy

import (
	"cmp"
	"context"
	"net/netip"

	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/router"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/route"
)

// selectRules sets x.rules to the filters' view of the request, with the rules that apply to it.
func (x *exchange) selectRules() {
	r := &x.rulesBuf
	if r.Context == nil {
		r.Context, r.Fetch = x.admissionContext, x.fetch // allocates once per pooled exchange
		r.RequestID = func() string { return requestID(x) }
	}
	*r = filter.Request{
		Head: &x.req, Client: &x.client, Peer: netip.AddrPortFrom(x.connInfo.peer, x.connInfo.peerPort),
		Scheme: cmp.Or(x.client.Proto, x.connectionScheme()), Host: x.host, Authority: x.clientAuthority(),
		Path: &x.path, Query: x.query, Time: x.outcome.Start, IsExplain: x.isExplain, IsRerouted: x.isRerouted,
		IsCopier: x.copier != nil,
		Cert:     x.connInfo.cert, Context: r.Context, Rules: r.Rules[:0], Scratch: r.Scratch[:0],
		Fetch: r.Fetch, RequestID: r.RequestID, Editor: &x.headerEditor, Memory: x.h.memory,
	}
	var buf [8]*router.Route
	routes := append(buf[:0], x.routes...)
	if !x.isLocal {
		if l := x.listener; l != nil {
			r.ClientCAs, routes = l.ClientCAs, append(routes, l.headerRules...)
			if !x.routes.NamesPort() {
				routes = append(routes, l.httpsRules...)
			}
		}
		routes = append(routes, x.site.rules...)
		if x.isExplain {
			routes = append(routes, x.site.defaultRules()...)
		}
	}
	r.Rules = router.AppendRules(r.Rules, routes, x.accessRoutes, len(x.routes))
	x.rules, x.numOwnRules = r, len(r.Rules)
}

// applyRules selects the request's rules and lets them admit it. An error means a local response.
// identity may be nil.
func (x *exchange) applyRules(identity *router.IdentityHeaders, checksDestination bool) error {
	x.selectRules()
	r := x.rules
	r.Site = x.site.shared
	if identity != nil {
		r.Reserved = identity.All
		x.headerEditor.Remove(&x.req, identity.All)
	}
	err := r.Admit(0)
	x.hostOverride = r.UpstreamHost
	x.rewrittenPath = r.UpstreamPath
	x.rewrittenQuery = r.UpstreamQuery
	if err == nil && checksDestination && (x.route == nil || x.route.To == "" || x.rewrittenPath != nil) {
		err = x.admitDestination()
	}
	x.routeLimits = hop.RouteLimits{MaxBody: r.MaxBody, ResponseHeaderTimeout: r.ResponseHead}
	if b := route.Buffering(r.Buffer); b != "" && !x.isDuplex() {
		x.buffersRequest, x.buffersResponse = b == route.BufferBoth || b == route.BufferRequest, b == route.BufferBoth || b == route.BufferResponse
		x.streamsRequest = b == route.BufferNone
	}
	if r.IsLongPoll {
		x.declarePoll()
	}
	r.Site = nil  // it grows with the routes; see site.routed
	x.updateNow() // a filter may have blocked
	return err
}

// admitDestination applies the access rules of the path that the request reaches. Rules that have
// already admitted the request do not run again, so a rate counts it once.
func (x *exchange) admitDestination() error {
	r, from := x.rules, len(x.rules.Rules)
	rules, err := newArrival(x, x.site).AppendRules(r.Rules)
	if err != nil {
		return err
	}
	r.Rules = rules
	return r.Admit(from)
}

// admissionContext implements filter.Request.Context.
func (x *exchange) admissionContext() (context.Context, func()) {
	ctx, cancel := context.WithCancel(context.Background())
	stopTimer, stopWatch := func() {}, func() {}
	if deadline := x.timeouts.totalDeadline; !deadline.IsZero() {
		ctx, stopTimer = context.WithDeadline(ctx, deadline)
	}
	if x.body.isEmpty { // otherwise the watch would consume the body
		stopWatch = x.downstream.watchDisconnect(cancel)
	}
	return ctx, func() { stopWatch(); stopTimer(); cancel() }
}
