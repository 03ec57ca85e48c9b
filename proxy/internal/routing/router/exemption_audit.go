package router

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
)

// A file pattern matches any segment of a path. That is safe in an access rule, but an exemption
// for *.css also opens /users/1.css/edit.

// exemptsFiles reports whether a route may open its files to all clients.
func exemptsFiles(r *Route) bool {
	allowsAll := slices.ContainsFunc(r.Allow, func(p netip.Prefix) bool { return p.Bits() == 0 })
	return len(r.files) > 0 && !r.Responds() && (allowsAll || (r.NoInherit && !admitsKnownClients(r)))
}

// indexGuards indexes the routes that have an access rule.
func (t *Table) indexGuards() scopeIndex {
	ix := scopeIndex{}
	for _, r := range t.Routes.All() {
		if slices.ContainsFunc(auditKindsOf(r), auditKind.inheritable) {
			ix.add(r)
		}
	}
	return ix
}

// checkExemption looks for a request that loses an access rule only because one of its directories
// matches the files of e.
func (a *accessAudit) checkExemption(e *Route, guards scopeIndex) (_ route.Opening, found bool) {
	var patterns []string
	for _, f := range e.files {
		patterns = append(patterns, readableRegexp(f))
	}
	endsInFile := "/(" + strings.Join(patterns, "|") + ")"
	for _, p := range guards.overlapping(e) {
		if !routesOverlap(p, e) {
			continue
		}
		paths := samplePaths(p, e)
		for i := range paths {
			paths[i] += "/edit"
		}
		condition := when.All(a.pathCondition(p), a.pathCondition(e), when.Not(when.Matches("path", endsInFile+"/?$")))
		query := bypassQuery{kind: otherRules, protected: p, servedBy: e, condition: condition}
		example := a.findExample(query, paths, func(req *when.Request, l Listener, ls Matches) (bool, *Route) {
			plain := *req
			plain.Path = e.replaceFileSegments(req.Path)
			if slices.Contains(ls, e) && a.table.losesRule(p, a.route(&plain, l), ls) {
				return true, nil
			}
			return false, ls.first(func(r *Route) bool { return r != e && r != p && r.isTerminal })
		})
		if example != "" {
			return route.Opening{Route: p.index, By: e.index, Example: example, FilesRegex: endsInFile + "$"}, true
		}
	}
	return route.Opening{}, false
}

// readableRegexp translates a file pattern to a regular expression for the operator.
func readableRegexp(pattern string) string {
	if strings.ContainsAny(pattern, "[\\'`") {
		return urlpath.PatternRegexp(pattern)
	}
	return strings.NewReplacer(`\*`, "[^/]*", `\?`, "[^/]").Replace(regexp.QuoteMeta(pattern))
}

// replaceFileSegments returns path with another name for each segment that matches r's files.
func (r *Route) replaceFileSegments(path string) string {
	segments := strings.Split(path, "/")
	for i, s := range segments {
		if s != "" && r.matchesFile(s) {
			segments[i] = "-"
		}
	}
	return strings.Join(segments, "/")
}

// losesRule reports whether an access rule of p guards the requests with the routes guarded, while
// those with the routes open reach the same farm without it.
func (t *Table) losesRule(p *Route, guarded, open Matches) bool {
	resolve := func(ls Matches) (*Route, []*filter.Rule) {
		routing, access := ls.Split()
		return cmp.Or(routing.Terminal(), t.originRoute), AppendRules(nil, routing, access, len(routing))
	}
	from, before := resolve(guarded)
	to, after := resolve(open)
	if from == nil || to == nil || to.Farm == "" {
		return false
	}
	return (from == p && deniesAccess(p)) || (t.reachesAny(to, from.farms) && slices.ContainsFunc(before, func(rule *filter.Rule) bool {
		return rule.Access && slices.Contains(p.rules, rule) && !slices.Contains(after, rule)
	}))
}
