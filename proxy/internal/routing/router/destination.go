package router

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/rewrite"
)

// Several URLs can lead to one destination. This file maps URLs to destinations and back,
// destination_index.go finds the routes that lead to a destination, and destination_guards.go finds
// their access rules.

// destination is the farm that a request reaches, and the path and query that a member receives.
type destination struct {
	farm  string
	path  string // normalized
	query string // without the question mark
}

// rewrites reports whether members can receive another path than the client has sent.
func (r *Route) rewrites() bool {
	return r.To != "" && (r.template != nil || r.targetDir != r.prefix)
}

// destinationOf returns the destination of a normalized path that r serves. ok is false if the
// rewrite rejects the request. For a split, the result names the first farm.
func (r *Route) destinationOf(host, path, query string) (_ destination, ok bool) {
	switch {
	case !r.rewrites():
	case r.template == nil:
		path = cmp.Or(r.targetDir+urlpath.AfterSegments(path, strings.Count(r.prefix, "/")), "/")
	default:
		req := filter.Request{Head: &h1.Request{}, Host: host, Authority: host, Path: new(urlpath.Parse(path)), Query: query}
		req.Head.Path, req.Head.Query = []byte(path), []byte("?"+query)
		u, err := r.template.Expand(&req, r.prefix)
		return destination{r.Farm, urlpath.Normalize(u.Path), strings.TrimPrefix(u.Query, "?")}, err == nil
	}
	return destination{r.Farm, path, query}, true
}

// pathsTo returns the paths that r would send to d.path if it served them. hasArguments reports
// whether d.query includes the arguments that r adds.
func (r *Route) pathsTo(host string, d destination) (paths []string, hasArguments bool) {
	switch {
	case !r.rewrites():
		return []string{d.path}, true
	case !prefixCovers(r.targetDir, d.path):
		return nil, false
	case r.template == nil && d.path == "/":
		return []string{r.prefix, r.prefix + "/"}, true
	case r.template == nil:
		return []string{cmp.Or(r.prefix+d.path[len(r.targetDir):], "/")}, true
	}
	inv := r.inverse()
	paths, hasArguments = inv.Paths(inv.samples, d.path, d.query)
	return slices.DeleteFunc(paths, func(path string) bool {
		again, ok := r.destinationOf(host, path, "")
		return !ok || again.path != d.path
	}), hasArguments
}

// inverseTemplate reverses the rewrite of a route with captures.
type inverseTemplate struct {
	*rewrite.Inverse
	samples []string // see rewrite.Inverse.Paths
}

// invertTemplate returns the inverse of r.template. If the pattern discards a part of the path, as
// ^/v\d+/(.*) does, the samples include the values that the paths of other routes give that part.
func (r *Route) invertTemplate(guardedPrefixes []string) inverseTemplate {
	inv := inverseTemplate{Inverse: r.template.Inverse()}
	inv.samples = inv.Samples(r.prefix)
	general := slices.Clone(inv.samples)
	for _, prefix := range guardedPrefixes {
		for _, sample := range general[:min(1, len(general))] {
			for _, path := range [...]string{rewrite.ReplaceSegments(sample, prefix), prefix + "/x"} {
				if !inv.Matches(path) {
					continue
				}
				d, _ := r.destinationOf("example.com", path, "")
				if known, _ := inv.Paths(inv.samples, d.path, d.query); !slices.Contains(known, path) {
					inv.samples = append(inv.samples, path)
				}
			}
		}
	}
	return inv
}

// targetScope returns the directory or file on the members that contains the destinations of all
// requests that r matches and forwarder serves. exact is false if r's paths lead to only a part of it.
func targetScope(r, forwarder *Route) (scope string, exact bool) {
	switch isNarrower := len(r.prefix) > len(forwarder.prefix); {
	case !forwarder.rewrites():
		return max(r.prefix, forwarder.prefix), true // one begins with the other
	case forwarder.template != nil:
		return strings.TrimRight(urlpath.Normalize(forwarder.template.FixedPath()+"/"), "/"), !isNarrower
	case isNarrower:
		return forwarder.targetDir + r.prefix[len(forwarder.prefix):], true
	}
	return forwarder.targetDir, true
}

// prepareDestinations sets up the lookups of this file.
func (rs *Routes) prepareDestinations() {
	rs.destinations = sync.OnceValue(rs.indexDestinations)
	for _, r := range rs.all {
		if r.template != nil && r.To != "" {
			var prefixes []string // not rs, which every long request on r would retain
			for _, g := range rs.destinations().guardsByRoute[r] {
				if len(g.prefix) > len(r.prefix) {
					prefixes = append(prefixes, g.prefix)
				}
			}
			r.inverse = sync.OnceValue(func() inverseTemplate { return r.invertTemplate(prefixes) })
		}
	}
	if rs.hasGuards {
		rs.destinations() // so that no request waits for it
	}
}

// servingRoutes returns the routes with a farm whose requests can meet the access rules of g, or
// that would serve the requests that g refuses.
func (rs *Routes) servingRoutes(g *Route) []*Route {
	found := slices.DeleteFunc(rs.scopes().overlapping(g), func(r *Route) bool {
		return r.Farm == "" || !routesOverlap(g, r) || hostsWithRulesOf(g, r) == nil
	})
	if g.Farm != "" {
		found = slices.Insert(found, 0, g)
	}
	return found
}

// hostsWithRulesOf returns the hosts for which the order of g and r lets g guard r's requests.
func hostsWithRulesOf(g, r *Route) (hosts []string) {
	for _, host := range commonHosts(g, r) {
		isPassed := !g.isTerminal || refusesPath(g)
		if isFirst := routePrecedes(g, r, host); g == r || (isFirst && isPassed) || (!isFirst && r.inherits()) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// ReversiblePrefixes returns the route's path and the path that replaces it for members, without
// trailing slashes. Both are "" for a rewrite with captures, which responses cannot reverse.
func (r *Route) ReversiblePrefixes() (public, target string) {
	if r.template != nil {
		return "", ""
	}
	return r.prefix, r.to
}
