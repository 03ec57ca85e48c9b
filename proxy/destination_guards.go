package proxy

import (
	"errors"
	"slices"
	"strings"

	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/urlpath"
)

// A route with InheritAccess also gets the access rules of all other URLs, on the same host and
// port, that lead to its request's destination. Bypasses reports the same rules for other routes.

func inheritsAtDestination(r *route) bool {
	return r != nil && r.Farm != "" && r.Inherit == InheritAccess
}

func declaresOpen(r *route) bool { return r.Inherit == InheritNothing }

// refusesPath reports whether the route denies access, or hides a path with a status such as 404.
func refusesPath(r *route) bool { return r.Answer/100 == 4 && !r.matchesAllPaths() }

// hidesPath reports whether the route refuses a path with a response that routes do not inherit.
func hidesPath(r *route) bool { return refusesPath(r) && !deniesAccess(r) }

// guardKindsOf returns the kinds of r's rules that protect a destination.
func guardKindsOf(r *route) []auditKind {
	if hidesPath(r) {
		isAnswer := func(rule *filter.Rule) bool { return rule != nil && rule.Setting == "answer" }
		return []auditKind{auditKind(slices.IndexFunc(r.rules, isAnswer))}
	}
	if kinds := slices.DeleteFunc(auditKindsOf(r), func(k auditKind) bool { return k == otherRules }); len(kinds) > 0 {
		return kinds
	}
	return nil
}

// testsSegments reports whether r selects paths by more than their prefix.
func testsSegments(r *route) bool { return len(r.files) > 0 || r.when != nil && r.when.TestsPath() }

// protectsDestinations reports whether the rules of r protect the destinations of the requests that
// via serves. If via sends all paths to one page, a rule for only some of them does not.
func protectsDestinations(r, via *route) bool {
	return r == via || via.template == nil || via.template.UsesPath() || len(r.prefix) <= len(via.prefix) && !testsSegments(r)
}

// guard is a rule that protects the destinations of the requests that via serves.
type guard struct {
	route, via *route
	kind       auditKind
}

func (g guard) rule() *filter.Rule { return g.route.rules[g.kind] }

// isReplacedBy reports whether r, one of the routes of a request that servedBy serves, has the
// rule or deliberately replaces it. As with inheritance, only a route whose destinations lie within
// the protected ones replaces a rule.
func (g guard) isReplacedBy(r, servedBy *route) bool {
	k, p := g.kind, g.route
	isHidden, isRefusal := hidesPath(p), refusesPath(p)
	switch {
	case isHidden && r != servedBy:
		return false
	case r == p, !isRefusal && k.isSet(r) && k.hasSameRule(r, p):
		return true
	case isHidden, k.combinesBy(routesInEffect) && k.isSet(r):
	case !admitsKnownClients(r) || !isRefusal && !isForKnownClients(g.rule()):
		return false
	}
	inner, _ := targetScope(r, servedBy)
	outer, exact := targetScope(p, g.via)
	condition := p.When
	if p == g.via && p.template != nil {
		condition = p.ownCondition // the scope stands for its patterns
	}
	return exact && prefixCovers(outer, inner) && (condition == "" || condition == r.ownCondition) && withinFiles(r, p)
}

// protectedRequest is the result of routing a request in order to learn the rules that protect its
// destination. Routes that respond themselves must not hide the rules behind them.
type protectedRequest struct {
	via        *route // serves the request; nil if nothing does
	refusal    *route // may be nil
	numRouting int    // see appendRules
}

// findProtected also returns the routes whose access rules apply, in the memory of buf.
func (s *site) findProtected(
	buf matchedRoutes, search routeSearch, path string, w urlpath.Quirks,
) (p protectedRequest, access matchedRoutes) {
	var routing matchedRoutes
	for _, search.skip = range [...]func(*route) bool{
		nil,
		func(r *route) bool { return r.isTerminal && r.Farm == "" && !refusesPath(r) },
		func(r *route) bool { return r.isTerminal && r.Farm == "" },
	} {
		routing, access = s.Routes.find(buf, search, path, w).split()
		p.via, p.numRouting = routing.terminal(), len(routing)
		if p.via == nil {
			p.via = s.originRoute
		}
		if p.via == nil || p.via.Farm != "" {
			break
		}
		if refusesPath(p.via) {
			p.refusal = p.via
		}
	}
	return p, access
}

// appendGuards appends the rules that the request has to pass.
func (p protectedRequest) appendGuards(guards []guard, access matchedRoutes) []guard {
	if p.refusal != nil && protectsDestinations(p.refusal, p.via) {
		guards = append(guards, guard{p.refusal, p.via, guardKindsOf(p.refusal)[0]})
	}
	var buf [8]*filter.Rule
	for _, rule := range appendRules(buf[:0], nil, access, p.numRouting) {
		for _, r := range access {
			if k := slices.Index(r.rules, rule); k >= 0 && protectsDestinations(r, p.via) {
				guards = append(guards, guard{r, p.via, auditKind(k)})
			}
		}
	}
	return guards
}

// arrival is a request that a route with a farm serves, as the members receive it.
type arrival struct {
	site            *site
	search          routeSearch // its conditions see query
	routing, access matchedRoutes
	target          urlpath.Path
	query           string // without the question mark
}

// newArrival describes a request that its own rules have admitted. s must have its routes.
func newArrival(x *exchange, s *site) arrival {
	a := arrival{site: s, search: x.newRouteSearch(), routing: x.routes, access: x.accessRoutes, target: x.path, query: x.query}
	if x.rewrittenPath != nil {
		a.target, a.query = urlpath.Parse(x.upstreamPath()), strings.TrimPrefix(headers.UnsafeString(x.upstreamQuery()), "?")
	}
	if s.Routes.hasConditions {
		a.search.req = x.conditionRequest(a.search.host)
		a.search.req.Query, x.conditionReq.RawQuery = a.query, a.query
	}
	return a
}

// appendRules appends the access rules of the destination that rules does not have yet.
func (a arrival) appendRules(rules []*filter.Rule) ([]*filter.Rule, error) {
	own := a.routing.terminal()
	if own.template != nil {
		// An older agent of the member would serve its status page.
		if isStatus, err := a.site.matchStatusPath(new(a.target)); isStatus || err != nil {
			return nil, failure.New(failure.ClientNotAllowed, errors.New("the rewritten path is the status page"))
		}
		guards, err := a.site.Routes.targetGuards(own, a.search, a.target)
		if err != nil {
			return nil, err
		}
		for _, access := range guards {
			rules = appendRules(rules, nil, access, 0)
		}
	}
	return a.appendInheritedRules(rules, own.Farm)
}

// appendInheritedRules appends the rules that protect the target on a farm, if the request's route
// inherits and neither has nor replaces them. It considers every interpretation of the target.
func (a arrival) appendInheritedRules(rules []*filter.Rule, farm string) ([]*filter.Rule, error) {
	s, own := a.site, a.routing.terminal()
	if !inheritsAtDestination(own) || slices.ContainsFunc(a.routing, declaresOpen) || !s.Routes.destinations().hasGuards {
		return rules, nil
	}
	var buf [4]guard
	guards := s.appendGuardsOf(buf[:0], a.search, own, destination{farm, a.target.Normalized, a.query}, 0)
	unchecked := a.target.FindAmbiguity(func(path string, w urlpath.Quirks) bool {
		guards = s.appendGuardsOf(guards, a.search, own, destination{farm, path, a.query}, w)
		return false
	})
	if unchecked != 0 {
		return nil, failure.NewAmbiguousPath(unchecked.AmbiguousPart(a.target.Raw), "it has too many interpretations")
	}
	slices.SortStableFunc(guards, func(a, b guard) int { return int(a.kind - b.kind) }) // in order of execution
	for _, g := range guards {
		if !slices.Contains(rules, g.rule()) && !slices.ContainsFunc(a.access, func(r *route) bool { return g.isReplacedBy(r, own) }) {
			rules = append(rules, g.rule())
		}
	}
	return rules, nil
}

// mayFallBack reports whether a request that has passed the given rules may go to a fallback farm.
// It is too late to apply other rules, and applying them to every request would restrict the
// route's own farm.
func (a arrival) mayFallBack(passed []*filter.Rule, farm string) bool {
	rules, err := a.appendInheritedRules(slices.Clip(passed), farm)
	return err == nil && len(rules) == len(passed)
}

// isFallbackClosed reports whether a fallback farm protects the path of a request whose route
// inherits. x may be nil. It uses the current site, because x has dropped its own routes.
func isFallbackClosed(x *exchange, farm string) bool {
	if x == nil || !inheritsAtDestination(x.route) {
		return false
	}
	s := x.h.site.Load()
	return s.Routes != nil && !newArrival(x, s).mayFallBack(x.rules.Rules, farm)
}

// appendGuardsOf appends the rules of the URLs that lead to d. It may omit a request's own URL,
// which the route own serves.
func (s *site) appendGuardsOf(guards []guard, search routeSearch, own *route, d destination, w urlpath.Quirks) []guard {
	var buf [4]*route
	if own.rewrites() || own.Farm != d.farm {
		if p, access := s.findProtected(buf[:], search, d.path, w); p.via != nil && p.via.Farm == d.farm && !p.via.rewrites() {
			guards = p.appendGuards(guards, access)
		}
	}
	byTarget := s.Routes.destinations().byTarget
	if len(byTarget) == 0 {
		return guards
	}
	d.path = urlpath.WithoutParameters(d.path)
	for host := range coveringHosts(search.host) {
		for end := range len(d.path) + 1 {
			if end < len(d.path) && d.path[end] != '/' {
				continue
			}
			for _, via := range byTarget[hostTarget{targetKey{d.farm, d.path[:end]}, host}] {
				if !via.listensOn(search.port) || via == own && via.template == nil {
					continue
				}
				paths, hasArguments := via.pathsTo(search.host, d)
				for i := 0; hasArguments && i < len(paths); i++ {
					if p, access := s.findProtected(buf[:], search, paths[i], w); p.via == via {
						guards = p.appendGuards(guards, access)
					}
				}
			}
		}
	}
	return guards
}
