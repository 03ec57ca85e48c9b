package proxy

import (
	"cmp"
	"context"
	"math/bits"
	"net/netip"
	"slices"

	"backhand/proxy/internal/filter"
	"backhand/proxy/internal/hop"
)

// combination says whose rules of one kind apply if several matching routes have one.
type combination uint8

const (
	allRoutes         combination = iota // the most specific first
	allRoutesReversed                    // so that the most specific has the last word
	allByNarrowness                      // the narrowest paths first
	firstRoute
	narrowestRoute
	routesInEffect  // see matchedRoutes.inEffect
	inheritedRoutes // all that the request reaches only by inheritance
)

// choose reduces and orders ls in place. Each of its routes has a rule of the kind.
func (c combination) choose(ls matchedRoutes) matchedRoutes {
	switch c {
	case allRoutesReversed:
		slices.Reverse(ls)
	case allByNarrowness, narrowestRoute:
		slices.SortStableFunc(ls, func(a, b *compiledRoute) int { return compareNarrowness(b, a) })
	case routesInEffect:
		n := 0
		for r := range ls.inEffect(func(*compiledRoute) bool { return true }) {
			ls[n], n = r, n+1
		}
		return ls[:n]
	}
	if c == firstRoute || c == narrowestRoute {
		return ls[:1]
	}
	return ls
}

// kinds returns the bit set of the kinds of rules that the routes have.
func (ls matchedRoutes) kinds() (set uint64) {
	for _, r := range ls {
		set |= r.kinds
	}
	return set
}

// appendRules appends the access rules of guards and the other rules of routes, except for those
// that list already has. The first numRouting guards are not inherited.
func appendRules(list []*filter.Rule, routes, guards matchedRoutes, numRouting int) []*filter.Rule {
	var buf [8]*compiledRoute
	known, kinds := list, routes.kinds()|guards.kinds()
	for ; kinds != 0; kinds &= kinds - 1 {
		k := bits.TrailingZeros64(kinds)
		kind, candidates, chosen := &ruleKinds[k], routes, buf[:0]
		if kind.combine == inheritedRoutes {
			candidates = guards[min(numRouting, len(guards)):]
		} else if kind.access {
			candidates = guards
		}
		for _, r := range candidates {
			if r.rules[k] != nil {
				chosen = append(chosen, r)
			}
		}
		if len(chosen) > 1 {
			chosen = kind.combine.choose(chosen)
		}
		for _, r := range chosen {
			if !slices.Contains(known, r.rules[k]) {
				list = append(list, r.rules[k])
			}
		}
	}
	return list
}

// outerRules compiles the settings of a listener or the site as a route for all paths, which
// follows the routes of a request. It returns nil if there are none, and skips invalid ones.
func outerRules(from string, settings Route) matchedRoutes {
	r := &compiledRoute{Route: settings}
	if r.compileFilters(from, nil); r.kinds == 0 {
		return nil
	}
	return matchedRoutes{r}
}

// reservedHeaders returns the request headers that only filters may set; see filter.Reserver.
func reservedHeaders(rs *routeSet) (names []string) {
	for _, r := range rs.list() {
		for _, rule := range r.rules {
			if rule == nil {
				continue
			}
			if f, ok := rule.Filter.(filter.Reserver); ok {
				names = append(names, f.ReservedHeaders()...)
			}
		}
	}
	slices.Sort(names)
	return slices.Clone(slices.Compact(names))
}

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
		Cert: x.connInfo.cert, Context: r.Context, Rules: r.Rules[:0], Scratch: r.Scratch[:0],
		Fetch: r.Fetch, RequestID: r.RequestID, Reserved: x.site.reservedHeaders, Memory: x.h.memory,
	}
	var buf [8]*compiledRoute
	routes := append(buf[:0], x.routes...)
	if !x.isLocal {
		if l := x.listener; l != nil {
			r.ClientCAs, routes = l.ClientCAs, append(routes, l.headerRules...)
			if len(x.routes) == 0 || len(x.routes[0].Listen) == 0 { // a route for the port is exempt
				routes = append(routes, l.httpsRules...)
			}
		}
		routes = append(routes, x.site.rules...)
		if x.isExplain {
			routes = append(routes, x.site.defaultRules()...)
		}
	}
	r.Rules = appendRules(r.Rules, routes, x.accessRoutes, len(x.routes))
	x.rules, x.numOwnRules = r, len(r.Rules)
}

// applyRules selects the request's rules and lets them admit it. An error means a local response.
func (x *exchange) applyRules() error {
	x.selectRules()
	r := x.rules
	r.Site = x.site.shared
	r.RemoveHeaders(r.Reserved)
	err := r.Admit(0)
	x.hostOverride, x.rewrittenPath, x.rewrittenQuery = r.UpstreamHost, r.UpstreamPath, r.UpstreamQuery
	if err == nil && x.route != nil && (x.rewrittenPath != nil || x.route.To == "") &&
		checksDestination(x.routes.terminal()) {
		err = x.admitDestination()
	}
	x.routeLimits = hop.RouteLimits{MaxBody: r.MaxBody, ResponseHeaderTimeout: r.ResponseHead}
	if b := Buffering(r.Buffer); b != "" && !x.isDuplex() {
		x.buffersRequest, x.buffersResponse = b == BufferBoth || b == BufferRequest, b == BufferBoth || b == BufferResponse
	}
	r.Site = nil  // it grows with the routes; see site.routed
	x.updateNow() // a filter may have blocked
	return err
}

// admitDestination applies the access rules of the path that the request reaches. Rules that have
// already admitted the request do not run again, so a rate counts it once.
func (x *exchange) admitDestination() error {
	r, from := x.rules, len(x.rules.Rules)
	rules, err := newArrival(x, x.site).appendRules(r.Rules)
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
