package router

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
)

// This file finds requests that reach a protected destination under another URL. The two URLs of
// one destination differ in their beginnings, as /en/admin and /admin do. For each such pair of
// beginnings, the solver searches for a common rest, and the router confirms the result.

// maxAliases bounds the pairs of beginnings that are tried for two routes.
const maxAliases = 32

// checkDestinations looks for other URLs that lead to the destinations that p protects.
func (a *accessAudit) checkDestinations(p *Route) {
	kinds := guardKindsOf(p)
	if len(kinds) == 0 || a.entrances.groups == nil {
		return
	}
	serving := a.table.Routes.servingRoutes(p)
	if o := a.table.originRoute; o != nil && (!p.isTerminal || refusesPath(p)) {
		serving = append(serving, o)
	}
	for _, via := range serving {
		if !protectsDestinations(p, via) {
			continue
		}
		for _, o := range append(a.findEntrances(p, via, kinds), a.findEntrancesOfOtherSites(p, via)...) {
			keepsPath := (!o.rewrites() && !via.rewrites()) || (o.Route == via && via.template == nil)
			if len(a.found) == maxBypasses {
				return
			} else if keepsPath && !o.isFallback {
				continue // the other checks cover requests with the same path
			} else if o.template != nil && via.template != nil && o.template.Excludes(via.template) {
				continue
			}
			for _, k := range kinds {
				if g := (guard{p, via, k}); !g.isReplacedBy(o.Route, o.Route) {
					a.checkEntrance(g, o)
				}
			}
		}
	}
	a.checkOtherFarms(p, kinds)
}

// checkOtherFarms looks for rewrites to a protected path whose own URL goes to another farm. They
// count only on a farm that would otherwise serve that URL, and so probably has the same pages.
func (a *accessAudit) checkOtherFarms(p *Route, kinds []auditKind) {
	if p.Farm == "" || p.matchesAllPaths() || p.rewrites() {
		return
	}
	for _, via := range append(a.table.Routes.scopes().overlapping(p), a.table.originRoute) {
		if via == nil || via == p || via.Farm == "" || via.rewrites() || !routesOverlap(p, via) {
			continue
		}
		entrances := slices.DeleteFunc(a.findEntrances(p, via, kinds), func(o entrance) bool {
			return !o.rewrites() || a.matchesEveryAlias(guard{route: p, via: via}, o.Route)
		})
		for _, o := range entrances {
			for _, k := range kinds {
				g := guard{p, via, k}
				if !diverts(p, via, o.farm) || g.rule().Has(filter.CountsRequests) || g.isReplacedBy(o.Route, o.Route) {
					continue
				}
				q := newDestinationQuery(g, o)
				q.hasOwnFarm = true
				for _, q.listener = range a.listenersOf(p, via, o.Route) {
					q.protectedPort = q.listener.Port
					a.runDestinationQuery(q)
				}
			}
		}
	}
}

// diverts reports whether r sends some of the paths of via to another farm than the given one.
func diverts(r, via *Route, farm string) bool {
	return r.Farm != "" && !r.hasFarm(farm) && compareNarrowness(r, via) > 0
}

// destinationQuery asks whether requests on a listener reach a destination of the guard through an
// entrance.
type destinationQuery struct {
	bypassQuery
	guard         guard
	entrance      entrance
	protectedPort uint16
	protectedHost string // "" if both requests have the same host
	hasOwnFarm    bool   // the protected route sends its requests to another farm
}

func newDestinationQuery(g guard, o entrance) destinationQuery {
	return destinationQuery{bypassQuery: bypassQuery{kind: g.kind, protected: g.route, servedBy: o.Route}, guard: g, entrance: o}
}

// checkEntrance compares the requests of an entrance with the protected requests of other hosts and
// ports. Those of its own host and port give it their rules.
func (a *accessAudit) checkEntrance(g guard, o entrance) {
	p, q := g.route, newDestinationQuery(g, o)
	hasSameHosts := slices.Equal(p.hosts(), o.hosts()) && slices.Equal(g.via.hosts(), o.hosts())
	if hidesPath(p) || (hasSameHosts && len(a.table.Routes.byPort) == 0) ||
		(len(p.Host)+len(p.Listen) == 0 && a.matchesEveryAlias(g, o.Route)) {
		return
	}
	hosts := []string{""}
	if !hasSameHosts {
		hosts = a.protectedHosts(g, o.Route)
	}
	q.otherHostOrPort = true
	for _, q.listener = range a.listenersOf(o.Route) {
		for _, l := range a.listenersOf(p, g.via) {
			for _, q.protectedHost = range hosts {
				isSamePort := l.Port == q.listener.Port
				q.protectedPort = l.Port
				if (isSamePort && q.protectedHost != "") || (!isSamePort && len(a.table.Routes.byPort) > 0) {
					a.runDestinationQuery(q)
				}
			}
		}
	}
}

// protectedHosts returns a host of the guard that o serves too and one that it does not, as far as
// they exist.
func (a *accessAudit) protectedHosts(g guard, o *Route) (hosts []string) {
	all := hostsWithRulesOf(g.route, g.via)
	for _, isServed := range [...]bool{true, false} {
		i := slices.IndexFunc(all, func(h string) bool { return o.matchesHost(h) == isServed })
		if i >= 0 && all[i] != "" {
			hosts = append(hosts, strings.Replace(all[i], "*", "www", 1))
		} else if req := a.sampleRequest(g.route, g.via); i >= 0 && req != nil {
			hosts = append(hosts, req.Host)
		}
	}
	return hosts
}

// matchesEveryAlias reports whether the guard's route also matches each request of o that leads to
// one of its destinations. Such requests inherit the rule.
func (a *accessAudit) matchesEveryAlias(g guard, o *Route) bool {
	p := g.route
	if hidesPath(p) || !prefixCovers(p.prefix, o.prefix) {
		return false
	}
	return !testsSegments(p) || (prefixCovers(p.prefix, g.via.prefix) && a.keepsMatch(p, g.via) && a.keepsMatch(p, o))
}

// keepsMatch reports whether the rewrite of via is irrelevant to the files and condition of r.
func (a *accessAudit) keepsMatch(r, via *Route) bool {
	if !via.rewrites() {
		return true
	}
	keeps, known := a.keptMatches[[2]*Route{r, via}]
	if !known {
		paths := pathsFor(via, []string{via.prefix + "/x"})
		keeps = len(paths) > 0 && !slices.ContainsFunc(paths, func(path string) bool {
			d, _ := via.destinationOf("example.com", path, "")
			alias := aliasBetween(path, d.path)
			rest := path[len(alias.From):]
			dir := rest[:strings.LastIndexByte(rest, '/')+1]
			return rest == "" || !a.solver.IgnoresBeginning(segmentCondition(r), alias.From+dir, alias.To+dir)
		})
		a.keptMatches[[2]*Route{r, via}] = keeps
	}
	return keeps
}

// runDestinationQuery records a bypass if it finds a request that satisfies the query.
func (a *accessAudit) runDestinationQuery(q destinationQuery) {
	b := route.Bypass{Route: q.protected.index, Settings: []string{q.guard.rule().Setting}, By: q.servedBy.index, Inheritable: true}
	if a.isKnown(b) {
		return
	}
	b.Elsewhere = q.otherHostOrPort
	if a.isKnown(b) {
		return
	}
	for _, alias := range a.aliasesOf(q) {
		req, d, result := a.findAliasRequest(q, alias)
		if result == when.Impossible {
			continue
		}
		b.Example = describeRequest(req, q.listener)
		b.Unproven = result == when.Unknown
		b.OtherFarm = q.hasOwnFarm
		b.Destination = fmt.Sprintf("%s on farm %q", d.path, d.farm)
		if q.entrance.isFallback {
			b.Destination = fmt.Sprintf("%s on the fallback farm %q", d.path, d.farm)
		}
		a.record(b)
		return
	}
}

// aliasExample is a pair of beginnings, with a path that is worth trying first.
type aliasExample struct {
	when.Alias
	path string
}

// aliasesOf returns the beginnings by which the paths of the entrance and of the protected requests
// differ. It derives them from a few destinations that both routes may have.
func (a *accessAudit) aliasesOf(q destinationQuery) (aliases []aliasExample) {
	p := q.protected
	via := q.guard.via
	o := q.entrance.Route
	host := "example.com"
	protectedPaths := samplePaths(p, via)
	if req := a.sampleRequest(p, via); req != nil {
		host, protectedPaths = req.Host, append(protectedPaths, req.Path)
	}
	targets := sampleDestinations(via, host, protectedPaths)
	scope, _ := targetScope(p, via)
	if req := a.sampleRequest(o, o); req != nil {
		for _, d := range sampleDestinations(o, req.Host, append(samplePaths(o, o), req.Path)) {
			// The second has the ending that the entrance gives to all paths.
			targets = append(targets, d, destination{path: scope + d.path[strings.LastIndexByte(d.path, '/'):]})
		}
	}
	for _, d := range targets {
		opens, _ := o.pathsTo(host, d)
		protected, _ := via.pathsTo(host, d)
		for _, open := range opens {
			for _, path := range protected {
				alias := aliasExample{aliasBetween(open, path), open}
				alias.Host = q.protectedHost
				isSame := func(other aliasExample) bool { return other.Alias == alias.Alias }
				isOwnURL := open == path && !q.otherHostOrPort
				if len(aliases) < maxAliases && !isOwnURL && !slices.ContainsFunc(aliases, isSame) {
					aliases = append(aliases, alias)
				}
			}
		}
	}
	return aliases
}

// aliasBetween returns the beginnings that remain of two paths without their common ending.
func aliasBetween(from, to string) when.Alias {
	for from != "" && to != "" && from[len(from)-1] == to[len(to)-1] {
		from, to = from[:len(from)-1], to[:len(to)-1]
	}
	return when.Alias{From: from, To: to}
}

// pathsFor returns the paths that match the pattern of r's template, followed by its samples.
func pathsFor(r *Route, paths []string) []string {
	if r.template == nil {
		return paths
	}
	paths = append(slices.DeleteFunc(paths, func(p string) bool { return !r.inverse().Matches(p) }), r.inverse().samples...)
	return slices.Compact(paths)
}

// sampleDestinations returns the destinations of pathsFor(r, paths).
func sampleDestinations(r *Route, host string, paths []string) (all []destination) {
	for _, path := range pathsFor(r, paths) {
		if d, ok := r.destinationOf(host, cmp.Or(path, "/"), ""); ok {
			all = append(all, d)
		}
	}
	return all
}

// sampleRequest returns a request that matches two routes, or nil.
func (a *accessAudit) sampleRequest(r, via *Route) *when.Request {
	req, known := a.samples[[2]*Route{r, via}]
	if !known {
		goals, hints := a.initialGoals(bypassQuery{kind: otherRules, protected: r, servedBy: via, otherHostOrPort: true, condition: when.All()})
		hints["host"] = append(sampleHosts(r, via), "example.com")
		req, _ = a.solver.Solve(when.All(append(goals, a.matchCondition(r), a.matchCondition(via))...), hints)
		if req != nil && !strings.HasPrefix(req.Path, "/") {
			req = nil
		}
		a.samples[[2]*Route{r, via}] = req
	}
	return req
}

// sampleHosts returns a host name for the first names or wildcards of each route.
func sampleHosts(routes ...*Route) (hosts []string) {
	for _, r := range routes {
		for _, h := range r.hosts()[:min(len(r.Host), maxScannedHosts)] {
			hosts = append(hosts, strings.Replace(h, "*", "www", 1))
		}
	}
	return hosts
}

// findAliasRequest searches for a request of the entrance whose alias the guard protects. If the
// router disagrees about either request, the search continues without the route that interferes.
func (a *accessAudit) findAliasRequest(q destinationQuery, alias aliasExample) (req *when.Request, d destination, _ when.Result) {
	p := q.protected
	via := q.guard.via
	o := q.entrance.Route
	goals, hints := a.initialGoals(bypassQuery{otherRules, o, o, q.listener, "", a.matchCondition(o), true})
	var hosts []*when.Condition
	for _, host := range hostsWithRulesOf(p, via) {
		hosts = append(hosts, hostCondition(host))
	}
	if q.hasOwnFarm {
		hosts = []*when.Condition{hostsCondition(via)}
		goals = append(goals, alias.Condition(a.matchCondition(p)))
	}
	goals = append(goals, clientOutside(q.kind, p), beginsWith(alias.From),
		alias.Condition(when.All(validPath, a.notStatusPage, when.Any(hosts...), a.pathCondition(p), a.pathCondition(via))))
	if !hidesPath(p) && p.listensOn(q.listener.Port) {
		goals = append(goals, when.Not(a.matchCondition(p))) // see matchesEveryAlias
	}
	hints["host"] = append(sampleHosts(o, p, via), "example.com")
	if q.otherHostOrPort {
		hints["host"] = append(sampleHosts(o), a.otherHosts...)
	}
	hints["path"] = []string{alias.path, alias.path + "/x"}
	if sample := a.sampleRequest(p, via); sample != nil && strings.HasPrefix(sample.Path, alias.To) {
		hints["path"] = slices.Insert(hints["path"], 0, alias.From+sample.Path[len(alias.To):])
	}
	for range maxSolverAttempts {
		var result when.Result
		req, result = a.solver.Solve(when.All(goals...), hints)
		if result == when.Impossible {
			break
		}
		protected := alias.Request(req)
		want, ok := via.destinationOf(protected.Host, cmp.Or(protected.Path, "/"), "")
		want.farm = q.entrance.farm
		if result == when.Unknown {
			return req, want, result
		}
		d, isValid := o.destinationOf(req.Host, req.Path, want.query)
		d.farm = want.farm
		if !ok || !isValid || d.path != want.path {
			break // a template maps this rest differently
		}
		if _, hasArguments := via.pathsTo(protected.Host, d); !hasArguments {
			break
		}
		var goal *when.Condition
		if obstacle, isGuarded := a.findProtectionObstacle(q, protected, o, d); !isGuarded && obstacle == nil {
			break
		} else if !isGuarded {
			goal = when.Not(alias.Condition(a.matchCondition(obstacle)))
		} else {
			goal = a.avoidEntranceObstacle(q, req)
			if goal == nil {
				if d.query != "" && d.query == want.query && o.template == nil {
					req.Query = d.query
				}
				return req, d, when.Found
			}
		}
		goals = append(goals, goal)
	}
	return nil, d, when.Impossible
}

// findProtectionObstacle reports whether the query's guard protects the destination of a request.
// If not, it returns the route that is the cause, or nil.
func (a *accessAudit) findProtectionObstacle(q destinationQuery, req *when.Request, o *Route, d destination) (_ *Route, isGuarded bool) {
	search := routeSearch{port: q.protectedPort, host: req.Host, req: withQueryOf(req, o, d)}
	if q.hasOwnFarm {
		search.skip = func(r *Route) bool { return diverts(r, q.guard.via, d.farm) }
		routing, _ := a.table.Routes.find(nil, search, req.Path, 0).Split()
		if r := routing.Terminal(); r != nil && r.Farm != "" && r != q.guard.via {
			return r, false
		}
		search.farm = d.farm
	}
	found, access := a.table.findProtected(nil, search, req.Path, 0)
	if found.via == q.guard.via && (q.hasOwnFarm || slices.Contains(found.appendGuards(nil, access), q.guard)) {
		return nil, true
	}
	if found.via != q.guard.via && found.via != a.table.originRoute {
		return found.via, false
	}
	if refusesPath(q.protected) && found.refusal != nil && found.refusal != q.protected {
		return found.refusal, false
	}
	return access.first(func(r *Route) bool {
		return r != q.protected && (declaresOpen(r) || q.kind.isSet(r))
	}), false
}

// avoidEntranceObstacle returns nil if the entrance serves a request without the guard's rule, and
// otherwise a condition that excludes the cause.
func (a *accessAudit) avoidEntranceObstacle(q destinationQuery, req *when.Request) *when.Condition {
	o, ls := q.entrance.Route, a.route(req, q.listener)
	routing, access := ls.Split()
	obstacle := routing.first(func(r *Route) bool { return r != o && (r.isTerminal || declaresOpen(r)) })
	if obstacle == nil && !slices.Contains(routing, o) && o != a.table.originRoute {
		return when.Any() // a route with path parameters, which matchCondition only approximates
	}
	if obstacle == nil {
		obstacle = access.first(func(r *Route) bool { return q.guard.isReplacedBy(r, o) || deniesAccess(r) })
	}
	if obstacle != nil {
		return when.Not(a.matchCondition(obstacle))
	}
	if goal := a.avoidPlainHTTP(req, q.listener, ls); goal != nil {
		return goal
	}
	if a.isStoppedAtDestination(req, q.listener, ls, q.guard.rule(), q.entrance.farm) {
		return when.Any()
	}
	return nil
}

// isStoppedAtDestination reports whether the rules of a request's destination include rule or
// refuse all clients. farm is the farm of the request's route, or a fallback.
func (a *accessAudit) isStoppedAtDestination(req *when.Request, l Listener, ls Matches, rule *filter.Rule, farm string) bool {
	routing, access := ls.Split()
	own := cmp.Or(routing.Terminal(), a.table.originRoute)
	if own == nil || own.Farm == "" {
		return false
	}
	d, ok := own.destinationOf(req.Host, req.Path, "")
	search, target := routeSearch{port: l.Port, host: req.Host, req: withQueryOf(req, own, d)}, urlpath.Parse(d.path)
	request := Arrival{a.table, search, routing, access, target, d.query, true}
	rules, err := request.AppendRules(nil)
	stops := func(r *filter.Rule) bool { return r == rule || r.Has(filter.FixedResponse) || needsTLS(r, req, l) }
	return !ok || err != nil || slices.ContainsFunc(rules, stops) ||
		(farm != "" && !own.hasFarm(farm) && !request.MayFallBack(rules, farm, false))
}

// withQueryOf returns a copy of req that has the query of d, if r has set one.
func withQueryOf(req *when.Request, r *Route, d destination) *when.Request {
	rewritten := *req
	if r.template != nil && d.query != "" {
		fields := replacedQuery{RequestValues: req.Fields}
		fields.query.RawQuery = d.query
		rewritten.Query, rewritten.Fields = d.query, &fields
	}
	return &rewritten
}

// replacedQuery has the headers and cookies of one request and the query of another.
type replacedQuery struct {
	when.RequestValues
	query ConditionRequest
}

func (q *replacedQuery) AppendQuery(dst []string, name string) []string {
	return q.query.AppendQuery(dst, name)
}
