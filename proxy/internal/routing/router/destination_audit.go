package router

import (
	"slices"
	"strings"

	"backhand/proxy/internal/routing/filter"
)

// The destination audit finds requests that reach a protected page under another URL. Take these
// routes:
//
//	{ path = "/admin", allow = "10.0.0.0/8" }       the protected route
//	{ path = "/", farm = "web" }                    the forwarder of /admin
//	{ path = "/en", farm = "web", to = "/" }        an entrance to the same farm
//
// A rule of the protected route, together with the forwarder, is a guard. It protects the
// destination /admin on the farm web. The open request /en/admin reaches that destination through
// the entrance, and /admin is its protected twin. The two paths differ only in their beginnings,
// "/en" and "", which are called an alias.
//
// The audit has three steps:
//
//  1. This file pairs each guard with the entrances that need a closer look.
//  2. destination_alias.go proposes aliases for such a pair, from sample paths.
//  3. destination_search.go lets the solver find a rest of the path for each alias, and asks the
//     router to confirm that the twin is guarded and the open request is not.
//
// So a bypass is either confirmed by the router or marked as unproven. One can be missed if no sample
// yields its alias. The audit only reports: the rules of a request never depend on it.

// destinationQuery asks whether requests on a listener reach a destination of the guard through an
// entrance.
type destinationQuery struct {
	guard    guard
	entrance entrance
	listener Listener // of the open request

	protectedPort uint16 // of the protected twin
	protectedHost string // of the protected twin; "" if both requests have the same host

	otherHostOrPort bool // the twin has another host or port; see route.Bypass.Elsewhere
	hasOwnFarm      bool // the protected route diverts its requests from the forwarder's farm
}

// checkDestinations looks for other URLs that lead to the destinations that a route protects.
func (a *accessAudit) checkDestinations(protected *Route) {
	kinds := guardKindsOf(protected)
	if len(kinds) == 0 || a.entrances.groups == nil {
		return
	}
	forwarders := a.table.Routes.servingRoutes(protected)
	if origin := a.table.originRoute; origin != nil && (!protected.isTerminal || refusesPath(protected)) {
		forwarders = append(forwarders, origin)
	}
	for _, forwarder := range forwarders {
		if !protectsDestinations(protected, forwarder) {
			continue
		}
		entrances := append(a.findEntrances(protected, forwarder, kinds), a.findEntrancesOfOtherSites(protected, forwarder)...)
		for _, e := range entrances {
			if len(a.found) == maxBypasses {
				return
			}
			if !mayHaveOtherURL(e, forwarder) {
				continue
			}
			for _, kind := range kinds {
				if g := (guard{protected, forwarder, kind}); !g.isReplacedBy(e.Route, e.Route) {
					a.checkEntrance(g, e)
				}
			}
		}
	}
	a.checkOtherFarms(protected, kinds)
}

// mayHaveOtherURL reports whether e can reach a destination of the forwarder by another path,
// or as a fallback. The checks in access_audit.go cover requests with the same path.
func mayHaveOtherURL(e entrance, forwarder *Route) bool {
	keepsPath := (!e.rewrites() && !forwarder.rewrites()) || (e.Route == forwarder && forwarder.template == nil)
	if keepsPath && !e.isFallback {
		return false
	}
	return e.template == nil || forwarder.template == nil || !e.template.Excludes(forwarder.template)
}

// checkEntrance searches for open requests whose protected twin has another host or port.
// With the same host and port, a request gets the rules of its destination, so it is not open.
func (a *accessAudit) checkEntrance(g guard, e entrance) {
	protected := g.route
	hasSameHosts := slices.Equal(protected.hosts(), e.hosts()) && slices.Equal(g.forwarder.hosts(), e.hosts())
	portsMatter := len(a.table.Routes.byPort) > 0
	guardsEverywhere := len(protected.Host) == 0 && len(protected.Listen) == 0
	if hidesPath(protected) || (hasSameHosts && !portsMatter) || (guardsEverywhere && a.matchesEveryAlias(g, e.Route)) {
		return
	}
	hosts := []string{""}
	if !hasSameHosts {
		hosts = a.protectedHosts(g, e.Route)
	}
	for _, open := range a.listenersOf(e.Route) {
		for _, twin := range a.listenersOf(protected, g.forwarder) {
			for _, host := range hosts {
				isSamePort := twin.Port == open.Port
				if (isSamePort && host != "") || (!isSamePort && portsMatter) {
					a.searchDestination(destinationQuery{
						guard: g, entrance: e, listener: open,
						protectedPort: twin.Port, protectedHost: host, otherHostOrPort: true,
					})
				}
			}
		}
	}
}

// protectedHosts returns a host of the guard that the entrance serves too and one that it does not,
// as far as they exist.
func (a *accessAudit) protectedHosts(g guard, entrance *Route) (hosts []string) {
	all := hostsWithRulesOf(g.route, g.forwarder)
	for _, isServed := range [...]bool{true, false} {
		i := slices.IndexFunc(all, func(h string) bool { return entrance.matchesHost(h) == isServed })
		if i < 0 {
			continue
		}
		if all[i] != "" {
			hosts = append(hosts, strings.Replace(all[i], "*", "www", 1))
		} else if req := a.sampleRequest(g.route, g.forwarder); req != nil {
			hosts = append(hosts, req.Host)
		}
	}
	return hosts
}

// checkOtherFarms handles a protected route that has a farm of its own, such as an /admin that goes
// to the farm "backoffice". A rewrite to /admin on the farm that would otherwise serve that path
// counts as a bypass, because that farm probably has the same pages.
func (a *accessAudit) checkOtherFarms(protected *Route, kinds []auditKind) {
	if protected.Farm == "" || protected.matchesAllPaths() || protected.rewrites() {
		return
	}
	for _, forwarder := range append(a.table.Routes.scopes().overlapping(protected), a.table.originRoute) {
		if forwarder == nil || forwarder == protected || forwarder.Farm == "" || forwarder.rewrites() || !routesOverlap(protected, forwarder) {
			continue
		}
		for _, e := range a.findEntrances(protected, forwarder, kinds) {
			inheritsRules := !e.rewrites() || a.matchesEveryAlias(guard{route: protected, forwarder: forwarder}, e.Route)
			if inheritsRules || !diverts(protected, forwarder, e.farm) {
				continue
			}
			for _, kind := range kinds {
				g := guard{protected, forwarder, kind}
				if g.rule().Has(filter.CountsRequests) || g.isReplacedBy(e.Route, e.Route) {
					continue
				}
				for _, l := range a.listenersOf(protected, forwarder, e.Route) {
					a.searchDestination(destinationQuery{guard: g, entrance: e, listener: l, protectedPort: l.Port, hasOwnFarm: true})
				}
			}
		}
	}
}

// diverts reports whether r sends some paths of the forwarder to another farm than the given
// one.
func diverts(r, forwarder *Route, farm string) bool {
	return r.Farm != "" && !r.hasFarm(farm) && compareNarrowness(r, forwarder) > 0
}

// matchesEveryAlias reports whether the protected route itself matches each request that reaches
// one of its destinations through the entrance. Such requests inherit the rule.
func (a *accessAudit) matchesEveryAlias(g guard, entrance *Route) bool {
	protected := g.route
	if hidesPath(protected) || !prefixCovers(protected.prefix, entrance.prefix) {
		return false
	}
	if !testsSegments(protected) {
		return true
	}
	return prefixCovers(protected.prefix, g.forwarder.prefix) && a.keepsMatch(protected, g.forwarder) && a.keepsMatch(protected, entrance)
}

// keepsMatch reports whether the files and the condition of the protected route give the same result
// before and after the rewrite of another route.
func (a *accessAudit) keepsMatch(protected, rewriting *Route) bool {
	if !rewriting.rewrites() {
		return true
	}
	changesMatch := func(path string) bool {
		d, _ := rewriting.destinationOf("example.com", path, "")
		alias := aliasBetween(path, d.path)
		rest := path[len(alias.From):]
		dir := rest[:strings.LastIndexByte(rest, '/')+1]
		return rest == "" || !a.solver.IgnoresBeginning(segmentCondition(protected), alias.From+dir, alias.To+dir)
	}
	pair := [2]*Route{protected, rewriting}
	keeps, known := a.keptMatches[pair]
	if !known {
		paths := pathsFor(rewriting, []string{rewriting.prefix + "/x"})
		keeps = len(paths) > 0 && !slices.ContainsFunc(paths, changesMatch)
		a.keptMatches[pair] = keeps
	}
	return keeps
}
