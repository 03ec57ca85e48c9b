package router

import (
	"cmp"
	"slices"
	"strings"

	"backhand/proxy/internal/routing/when"
)

// This file proposes aliases for the audit that destination_audit.go describes.

// maxAliases bounds the aliases that are tried for one query.
const maxAliases = 32

// sampledAlias is an alias, with the path of the open request from which it was derived.
type sampledAlias struct {
	when.Alias
	openPath string
}

// proposeAliases takes a few destinations that both routes may have, maps each back to the paths of
// the entrance and of the forwarder, and returns the beginnings by which those differ.
func (a *accessAudit) proposeAliases(q destinationQuery) (aliases []sampledAlias) {
	host, destinations := a.sampleCommonDestinations(q.guard, q.entrance.Route)
	for _, d := range destinations {
		openPaths, _ := q.entrance.pathsTo(host, d)
		twinPaths, _ := q.guard.forwarder.pathsTo(host, d)
		for _, open := range openPaths {
			for _, twin := range twinPaths {
				alias := aliasBetween(open, twin)
				alias.Host = q.protectedHost
				isKnown := slices.ContainsFunc(aliases, func(other sampledAlias) bool { return other.Alias == alias })
				isSameURL := open == twin && !q.otherHostOrPort
				if len(aliases) < maxAliases && !isSameURL && !isKnown {
					aliases = append(aliases, sampledAlias{alias, open})
				}
			}
		}
	}
	return aliases
}

// sampleCommonDestinations returns a host of the guard, and some destinations of the guard and of
// the entrance.
func (a *accessAudit) sampleCommonDestinations(g guard, entrance *Route) (host string, all []destination) {
	host, paths := "example.com", samplePaths(g.route, g.forwarder)
	if req := a.sampleRequest(g.route, g.forwarder); req != nil {
		host, paths = req.Host, append(paths, req.Path)
	}
	all = sampleDestinations(g.forwarder, host, paths)
	protectedDir, _ := targetScope(g.route, g.forwarder)
	if req := a.sampleRequest(entrance, entrance); req != nil {
		for _, d := range sampleDestinations(entrance, req.Host, append(samplePaths(entrance, entrance), req.Path)) {
			// A template may give all paths one ending, such as ".php", so try that ending in the
			// protected directory too.
			lastSegment := d.path[strings.LastIndexByte(d.path, '/'):]
			all = append(all, d, destination{path: protectedDir + lastSegment})
		}
	}
	return host, all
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
func (a *accessAudit) sampleRequest(r, forwarder *Route) *when.Request {
	req, known := a.samples[[2]*Route{r, forwarder}]
	if !known {
		goals, hints := a.initialGoals(bypassQuery{kind: otherRules, protected: r, servedBy: forwarder, otherHostOrPort: true, condition: when.All()})
		hints["host"] = append(sampleHosts(r, forwarder), "example.com")
		req, _ = a.solver.Solve(when.All(append(goals, a.matchCondition(r), a.matchCondition(forwarder))...), hints)
		if req != nil && !strings.HasPrefix(req.Path, "/") {
			req = nil
		}
		a.samples[[2]*Route{r, forwarder}] = req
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
