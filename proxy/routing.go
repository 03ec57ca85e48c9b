package proxy

import (
	"cmp"
	"strings"

	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/hold"
	"backhand/proxy/internal/routing/filter/retry404"
	"backhand/proxy/internal/routing/router"
	"backhand/proxy/internal/routing/when"
)

// routerRequest describes the request to the router of s, which must have its routes.
func (x *exchange) routerRequest(s *site) router.Request {
	req := router.Request{Host: x.hostName, Path: &x.path, IsHTTPS: x.client.Proto == "https"}
	if l := x.listener; l != nil {
		req.Port, req.ToHTTPS = l.Port, l.ToHTTPS
	}
	if s.hasConditions {
		req.Values = x.conditionRequest()
	}
	return req
}

func (x *exchange) conditionRequest() *when.Request {
	if x.conditionReq == nil {
		x.conditionReq = &router.ConditionRequest{}
	}
	a := x.conditionReq
	a.RequestValues = headers.RequestValues{Section: &x.req.Section, RawQuery: x.query}
	// Some servers accept "post" as POST.
	a.Method = strings.ToUpper(headers.UnsafeString(x.req.Method))
	a.Scheme = x.client.Proto
	a.Host = x.hostName
	a.Query = x.query
	a.Client = x.client.Client
	a.Fields = a
	return &a.Request
}

// findRoute routes a client's request and applies the rules.
func (x *exchange) findRoute() error {
	req := x.routerRequest(x.site)
	var identity *router.IdentityHeaders
	if ix := x.site.identities; ix != nil {
		identity = ix.Find(req.Port, req.Host)
		if identity != nil {
			x.headerEditor.Remove(&x.req, identity.Own)
		}
	}
	found, err := x.site.table.Find(x.routesBuf[:], &req)
	if err != nil {
		return err
	}
	x.routes, x.accessRoutes = found.Split()
	x.outcome.Route = x.routes.ServingLabel()
	if x.trace != nil && x.trace.recording != nil {
		x.trace.recording.setRoute(x.routes.Terminal())
	}
	if m := x.h.maintenance.Load(); m != nil {
		if err := m.check(x); err != nil {
			return err
		}
	}
	checksDestination := x.site.table.ChecksDestination(x.routes.Terminal(), req.Host)
	hasRules := found.HasRules() || checksDestination || x.site.rules != nil || identity != nil ||
		(x.listener != nil && (x.listener.headerRules != nil || x.listener.ToHTTPS))
	switch rt := x.routes.Terminal(); {
	case rt != nil && rt.Farm != "":
		x.route, hasRules = x.site.Routes.all[rt.Index()], hasRules || rt.To != ""
		if own := x.routes.ChainOverride(); own != nil {
			x.route = x.site.Routes.all[own.Index()].applyChain(x.route)
		}
		if rt.Split != nil {
			x.route = chooseSide(x)
		}
		x.outcome.Farm = x.route.Farm
	case rt == nil && x.site.defaultOrigin != nil:
		x.outcome.Farm = x.site.defaultOrigin.Farm
	}
	if err := checkLoop(x); err != nil {
		return err
	}
	mayLackFile := x.route != nil && x.h.cfg.Snapshot().MixedVersions && x.isAssetOfMixedFarm()
	isRestarting := x.h.isRestarting(x.outcome.Farm)
	if hasRules || mayLackFile || isRestarting {
		if err := x.applyRules(identity, checksDestination); err != nil {
			if rejection, ok := err.(*filter.Rejection); ok {
				x.outcome.Route = cmp.Or(found.RejectingLabel(rejection.Rule), x.outcome.Route)
				return rejection.Err
			}
			return err
		}
	}
	x.waiting.isForRestart = isRestarting && hold.ApplyDefault(x.rules)
	if mayLackFile {
		retry404.ApplyDefault(x.rules)
	}
	if x.route == nil && x.site.defaultOrigin == nil {
		return failure.Newf(failure.NoRoute, "host %q, path %q", x.hostName, x.path.Normalized)
	}
	return x.checkMaxForwards()
}

// isAssetOfMixedFarm reports whether the request is for a file that only some versions may have.
func (x *exchange) isAssetOfMixedFarm() bool {
	return x.site.farmOf(x.h.cfg.Snapshot(), x.route.Farm).MixedVersions && retry404.IsAsset(&x.req, x.path.Normalized)
}

// newArrival describes a request that its own rules have admitted. s must have its routes.
func newArrival(x *exchange, s *site) router.Arrival {
	req := x.routerRequest(s)
	target := x.path
	query := x.query
	if x.rewrittenPath != nil {
		target = urlpath.Parse(x.upstreamPath())
		query = strings.TrimPrefix(headers.UnsafeString(x.upstreamQuery()), "?")
	}
	if req.Values != nil {
		req.Values.Query, x.conditionReq.RawQuery = query, query
	}
	return s.table.NewArrival(&req, x.routes, x.accessRoutes, target, query)
}

// isFallbackClosed reports whether a fallback farm protects the path of a request whose route
// inherits, or whose path is ambiguous. x may be nil. It uses the current site, because x has
// dropped its own routes.
func isFallbackClosed(x *exchange, farm string) bool {
	if x == nil || x.routes.Terminal() == nil {
		return false
	}
	s := x.h.site.Load()
	if s.Routes == nil {
		return false
	}
	var passed []*filter.Rule
	if x.rules != nil {
		passed = x.rules.Rules
	}
	req := x.routerRequest(s)
	isAmbiguous := s.table.IsAmbiguous(&req) // before newArrival replaces the query
	return !newArrival(x, s).MayFallBack(passed, farm, isAmbiguous)
}
