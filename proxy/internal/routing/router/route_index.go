package router

import (
	"iter"
	"slices"
	"strings"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/when"
)

// pathIndex holds the routes of one port and host, so that a lookup tests only the routes whose
// prefix the path has. The zero value is empty.
type pathIndex struct {
	root pathNode
	// unindexed are the routes whose prefix has parameters or an encoded separator. They match a
	// different form of the path, so every lookup tests them.
	unindexed []*Route
}

// pathNode holds the routes of one prefix, in order of precedence.
type pathNode struct {
	parent            *pathNode
	children          map[string]*pathNode // by the next segment
	denyRules, others routeList
}

// routeList holds routes in order of precedence.
type routeList struct {
	routes     []*Route
	conditions *when.Index // of routes; nil if they are few
}

// minIndexedRoutes is about the number of conditions that take as long as a search of their index.
const minIndexedRoutes = 16

// visit calls yield with each route whose condition may hold, and returns false if yield does.
func (l *routeList) visit(s *routeSearch, yield func(*Route) bool) bool {
	if l.conditions != nil && !s.prefixOnly {
		s.req.Path = s.pathNoParams
		return l.conditions.Visit(s.req, func(i int) bool { return yield(l.routes[i]) })
	}
	for _, r := range l.routes {
		if !yield(r) {
			return false
		}
	}
	return true
}

// indexConditions completes a node and its descendants, once all routes have been added.
func (n *pathNode) indexConditions() {
	for _, l := range [...]*routeList{&n.denyRules, &n.others} {
		var conditions []*when.Condition
		count := 0
		for _, r := range l.routes {
			conditions = append(conditions, r.when)
			if r.when != nil {
				count++
			}
		}
		if count >= minIndexedRoutes {
			l.conditions = when.NewIndex(conditions)
		}
	}
	for _, child := range n.children {
		child.indexConditions()
	}
}

// add adds a route. Routes must be added in order of precedence.
func (ix *pathIndex) add(r *Route) {
	if r.matchesPathParams || strings.Contains(r.prefix, "%2F") || strings.Contains(r.prefix, "%5C") {
		ix.unindexed = append(ix.unindexed, r)
		return
	}
	n := &ix.root
	for _, segment := range strings.Split(r.prefix, "/")[1:] {
		if n.children == nil {
			n.children = map[string]*pathNode{}
		}
		if n.children[segment] == nil {
			n.children[segment] = &pathNode{parent: n}
		}
		n = n.children[segment]
	}
	if r.isDenyRule {
		n.denyRules.routes = append(n.denyRules.routes, r)
	} else {
		n.others.routes = append(n.others.routes, r)
	}
}

// visit calls yield with each route that may match, in order of precedence, until yield returns
// false.
func (ix *pathIndex) visit(s *routeSearch, yield func(*Route) bool) {
	longest := &ix.root
	for rest := strings.TrimPrefix(s.pathNoParams, "/"); rest != "" && longest.children != nil; {
		var segment string
		segment, rest, _ = strings.Cut(rest, "/")
		child := longest.children[segment]
		if child == nil {
			break
		}
		longest = child
	}
	unindexed := ix.unindexed
	merge := func(r *Route) bool {
		for ; len(unindexed) > 0 && unindexed[0].rank < r.rank; unindexed = unindexed[1:] {
			if !yield(unindexed[0]) {
				return false
			}
		}
		return yield(r)
	}
	for n := longest; n != nil; n = n.parent {
		if len(n.denyRules.routes) > 0 && !n.denyRules.visit(s, merge) {
			return
		}
	}
	for n := longest; n != nil; n = n.parent {
		if !n.others.visit(s, merge) {
			return
		}
	}
	for _, r := range unindexed {
		if !yield(r) {
			return
		}
	}
}

// scopeIndex finds the routes that share hosts and paths with a route, without comparing all pairs.
// Two scopes overlap if, for both host and path, one includes the other.
type scopeIndex map[scopeKey][]*Route

// scopeKey stands for the routes with exactly this host and prefix, or with narrower ones.
type scopeKey struct{ host, prefix scopePart }

type scopePart struct {
	value    string
	narrower bool
}

// newScopeIndex indexes the routes that can pass a request to a member.
func newScopeIndex(routes []*Route) scopeIndex {
	ix := scopeIndex{}
	for _, r := range routes {
		if r.Farm != "" || !r.isTerminal {
			ix.add(r)
		}
	}
	return ix
}

func (ix scopeIndex) add(r *Route) {
	r.visitScopes(true, func(k scopeKey) { ix[k] = append(ix[k], r) })
}

// overlapping returns the indexed routes, other than r, that overlap r on any port. They are in
// their configured order.
func (ix scopeIndex) overlapping(r *Route) (found []*Route) {
	seen := map[scopeKey]bool{}
	r.visitScopes(false, func(k scopeKey) {
		if list := ix[k]; list != nil && !seen[k] {
			seen[k], found = true, append(found, list...)
		}
	})
	slices.SortFunc(found, func(a, b *Route) int { return a.index - b.index })
	return slices.DeleteFunc(slices.Compact(found), func(o *Route) bool { return o == r || !overlapOnAnyPort(r, o) })
}

// visitScopes visits the keys under which r is stored or, if store is false, those under which the
// routes that overlap r are stored.
func (r *Route) visitScopes(store bool, visit func(scopeKey)) {
	// appendOwn appends the parts for the route's own value. The wider values follow.
	appendOwn := func(parts []scopePart, own string) []scopePart {
		if store {
			return append(parts, scopePart{own, false})
		}
		return append(parts, scopePart{own, false}, scopePart{own, true})
	}
	var prefixBuf, hostBuf [8]scopePart
	path := urlpath.WithoutParameters(r.prefix)
	prefixes := appendOwn(prefixBuf[:0], path)
	for i := range len(path) {
		if path[i] == '/' {
			prefixes = append(prefixes, scopePart{path[:i], store})
		}
	}
	for _, h := range r.hosts() {
		h = strings.TrimPrefix(h, "*")
		hosts := appendOwn(hostBuf[:0], h)
		for wider := range coveringHosts(h) {
			if wider != h {
				hosts = append(hosts, scopePart{wider, store})
			}
		}
		for _, host := range hosts {
			for _, prefix := range prefixes {
				visit(scopeKey{host, prefix})
			}
		}
	}
}

// coveringHosts yields a host name and its widerHosts, with the wildcards lacking their asterisk.
func coveringHosts(host string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range len(host) + 1 {
			if (i == 0 || i == len(host) || host[i] == '.') && !yield(host[i:]) {
				return
			}
		}
	}
}

// widerHosts returns the wildcards that include a host name or wildcard, and "" for any host.
func widerHosts(host string) (wider []string) {
	if host == "" {
		return nil
	}
	for i := range len(host) {
		if host[i] == '.' && host[:i] != "*" {
			wider = append(wider, "*"+host[i:])
		}
	}
	return append(wider, "")
}
