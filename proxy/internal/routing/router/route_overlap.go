package router

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/when"
)

// This file compares the scopes of routes without looking at a request.

func (r *Route) listensOn(port uint16) bool {
	return len(r.Listen) == 0 || slices.Contains(r.Listen, port)
}

func (r *Route) matchesAllPaths() bool {
	return r.prefix == "" && len(r.Files) == 0 && r.When == ""
}

// samePaths reports whether two routes differ at most in their hosts and ports.
func samePaths(a, b *Route) bool {
	return a.prefix == b.prefix && a.When == b.When && slices.Equal(a.files, b.files)
}

// withinPaths reports whether outer includes all paths of inner, whatever their hosts and ports.
func withinPaths(inner, outer *Route) bool {
	return prefixCovers(outer.prefix, inner.prefix) && (outer.When == "" || outer.When == inner.When) &&
		withinFiles(inner, outer)
}

// withinFiles reports whether outer has all file patterns of inner, or none.
func withinFiles(inner, outer *Route) bool {
	isOtherFile := func(f string) bool { return !slices.Contains(outer.files, f) }
	return len(outer.files) == 0 || (len(inner.files) > 0 && !slices.ContainsFunc(inner.files, isOtherFile))
}

// prefixCovers reports whether the path prefix outer includes inner.
func prefixCovers(outer, inner string) bool {
	rest, ok := strings.CutPrefix(inner, outer)
	return ok && (rest == "" || rest[0] == '/')
}

// hostCovers reports whether the host name or wildcard outer includes inner. "" is any host.
func hostCovers(outer, inner string) bool {
	return outer == "" || outer == inner || (outer[0] == '*' && strings.HasSuffix(inner, outer[1:]))
}

// maxScannedHosts is the longest list of hosts that is searched without a map.
const maxScannedHosts = 8

// hostsCovering returns the route's host names and wildcards that may include host.
func (r *Route) hostsCovering(host string) []string {
	if r.hostSet == nil {
		return r.hosts()
	}
	return slices.DeleteFunc(append(widerHosts(host), host), func(h string) bool { return !r.hostSet[h] })
}

// matchesHost reports whether the route includes a host name or wildcard.
func (r *Route) matchesHost(host string) bool {
	return slices.ContainsFunc(r.hostsCovering(host), func(h string) bool { return hostCovers(h, host) })
}

// commonHosts returns the host names and wildcards of either route that both routes include.
func commonHosts(a, b *Route) (common []string) {
	seen := map[string]bool{}
	for _, r := range [...]*Route{a, b} {
		for _, h := range r.hosts() {
			if a.matchesHost(h) && b.matchesHost(h) && !seen[h] {
				seen[h], common = true, append(common, h)
			}
		}
	}
	return common
}

// routesOverlap reports whether the ports, hosts and paths of two routes allow a request to match
// both.
func routesOverlap(a, b *Route) bool {
	return (len(a.Listen) == 0 || slices.ContainsFunc(a.Listen, b.listensOn)) && overlapOnAnyPort(a, b)
}

func overlapOnAnyPort(a, b *Route) bool {
	x, y := a.prefix, b.prefix
	if a.matchesPathParams || b.matchesPathParams {
		x, y = urlpath.WithoutParameters(x), urlpath.WithoutParameters(y)
	}
	return (prefixCovers(x, y) || prefixCovers(y, x)) &&
		(slices.ContainsFunc(a.hosts(), b.matchesHost) || slices.ContainsFunc(b.hosts(), a.matchesHost))
}

// hostRank orders the lists in which [Routes.find] meets routes for a host: the highest first.
func hostRank(r *Route, host string) (rank int) {
	for _, h := range r.hostsCovering(host) {
		switch {
		case h == "" || !hostCovers(h, host):
		case h[0] == '*':
			rank = max(rank, len(h))
		default:
			rank = math.MaxInt16
		}
	}
	if len(r.Listen) > 0 {
		rank += math.MaxInt16 + 1
	}
	return rank
}

// routePrecedes reports whether the router tries a before b for a host that both include.
func routePrecedes(a, b *Route, host string) bool {
	if x, y := hostRank(a, host), hostRank(b, host); x != y {
		return x > y
	}
	if order := compareSpecificity(a, b); order != 0 {
		return order < 0
	}
	return a.index < b.index
}

// routeCovers reports whether outer matches every request that inner matches.
func routeCovers(outer, inner *Route) bool {
	missesPort := func(port uint16) bool { return !outer.listensOn(port) }
	missesHost := func(host string) bool { return !outer.matchesHost(host) }
	return len(outer.Files) == 0 && outer.When == "" && prefixCovers(outer.prefix, inner.prefix) &&
		(len(outer.Listen) == 0 || (len(inner.Listen) > 0 && !slices.ContainsFunc(inner.Listen, missesPort))) &&
		!slices.ContainsFunc(inner.hosts(), missesHost)
}

// Farms returns the farms that can serve requests to which the rules of the i-th route apply.
func (rs *Routes) Farms(i int) []string { return rs.farmsOf(rs.all[i]) }

func (rs *Routes) farmsOf(r *Route) (farms []string) {
	var candidates, covering []*Route
	for _, o := range rs.scopes().overlapping(r) {
		if o.Farm == "" || !routesOverlap(r, o) {
			continue
		}
		comesFirst := func(host string) bool { return routePrecedes(o, r, host) }
		if r.Farm == "" || (o.inherits() && slices.ContainsFunc(commonHosts(r, o), comesFirst)) {
			candidates = append(candidates, o)
		}
		if routeCovers(o, r) {
			covering = append(covering, o)
		}
	}
	seen := map[string]bool{}
	isNew := func(farm string) bool { return !seen[farm] }
	addFarmsOf := func(o *Route) {
		for _, farm := range o.farms {
			if isNew(farm) {
				seen[farm], farms = true, append(farms, farm)
			}
		}
	}
	addFarmsOf(r)
	for _, o := range candidates {
		if !slices.ContainsFunc(o.farms, isNew) {
			continue
		}
		hosts := commonHosts(r, o)
		shadows := func(c *Route) bool {
			return c != o && !slices.ContainsFunc(hosts, func(h string) bool { return !routePrecedes(c, o, h) })
		}
		if !slices.ContainsFunc(covering, shadows) {
			addFarmsOf(o)
		}
	}
	return farms
}

// These functions express the scope of a route as a condition for [when.Solver].

func hostsCondition(r *Route) *when.Condition {
	var hosts []*when.Condition
	for _, h := range r.hosts() {
		hosts = append(hosts, hostCondition(h))
	}
	return when.Any(hosts...)
}

func hostCondition(host string) *when.Condition {
	if host == "" {
		return when.All()
	}
	if suffix, isWildcard := strings.CutPrefix(host, "*"); isWildcard {
		return literalCondition("host", "%s$", suffix, strings.HasSuffix)
	}
	return literalCondition("host", "^%s$", host, func(a, b string) bool { return a == b })
}

func prefixCondition(prefix string) *when.Condition {
	isUnder := func(path, prefix string) bool { return prefixCovers(prefix, path) }
	return literalCondition("path", "^%s(/|$)", strings.TrimRight(prefix, "/"), isUnder)
}

func beginsWith(text string) *when.Condition {
	return literalCondition("path", "^%s", text, strings.HasPrefix)
}

// literalCondition compares a part of the request with text. format is the equivalent regular
// expression.
func literalCondition(name, format, text string, match func(value, text string) bool) *when.Condition {
	text = strings.ToValidUTF8(text, "")
	pattern := fmt.Sprintf(format, regexp.QuoteMeta(text))
	return when.MatchesFunc(name, pattern, func(value string) bool { return match(value, text) })
}

// pathCondition returns the condition for a route's path, files and when. It ignores path
// parameters, and so holds for more requests than a route that names some.
func pathCondition(r *Route) *when.Condition {
	return when.All(prefixCondition(urlpath.WithoutParameters(r.prefix)), segmentCondition(r))
}

// segmentCondition is like pathCondition, without the route's path.
func segmentCondition(r *Route) *when.Condition {
	var all []*when.Condition
	if len(r.files) > 0 && !r.matchesPathParams {
		var patterns []string
		for _, f := range r.files {
			patterns = append(patterns, urlpath.PatternRegexp(f))
		}
		all = append(all, when.Matches("path", "(^|/)("+strings.Join(patterns, "|")+")(/|$)"))
	}
	if r.when != nil {
		all = append(all, r.when)
	}
	return when.All(all...)
}
