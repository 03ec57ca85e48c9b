package router

import (
	"cmp"
	"iter"
	"slices"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/route"
)

// maxNestedExceptions bounds the search for one route, port and host. It counts the exceptions to
// one obstacle that meet another. Beyond it, the route counts as reachable.
const maxNestedExceptions = 256

// ReachableRoutes implements [backhand/proxy.Settings.ReachableRoutes].
//
// For each terminal route, it looks up the most general request that the route matches. If a rule
// stops that request, it narrows the request to each overlapping route in search of an exception.
// Conditions are not evaluated: any one can hold or fail, unless it is written like one that holds.
func (t *Table) ReachableRoutes(isClosed func(index int, setting string) bool) iter.Seq[int] {
	return func(yield func(int) bool) {
		s := newReachSearch(t, isClosed)
		for _, r := range append(slices.Clip(t.Routes.All()), t.originRoute) {
			if r != nil && r.isTerminal && s.isReachable(r) && !yield(r.index) {
				return
			}
		}
	}
}

// reachSearch is the state of one run of ReachableRoutes.
type reachSearch struct {
	table   *Table
	scopes  scopeIndex            // of all routes
	closed  map[*filter.Rule]bool // the rules that refuse every client
	toHTTPS Matches               // the rule of a listener with ToHTTPS
	hasTLS  bool                  // some listener accepts the clients that are redirected to HTTPS
	budget  int                   // see maxNestedExceptions
}

func newReachSearch(t *Table, isClosed func(index int, setting string) bool) *reachSearch {
	s := &reachSearch{
		table: t, scopes: scopeIndex{}, closed: map[*filter.Rule]bool{},
		toHTTPS: OuterRules("listen", route.Route{Redirect: route.RedirectHTTPS}),
		hasTLS:  slices.ContainsFunc(t.Listeners, func(l Listener) bool { return !l.NoClients && (l.TLS || l.BehindTLS) }),
	}
	for _, r := range t.Routes.All() {
		s.scopes.add(r)
		for _, rule := range r.rules {
			if rule != nil && rule.Access {
				s.closed[rule] = rule.Has(filter.FixedResponse) || (isClosed != nil && isClosed(r.index, rule.Setting))
			}
		}
	}
	return s
}

// requestClass stands for the requests that match some routes, and as few others as possible.
type requestClass struct {
	listener Listener
	host     string // a name, a wildcard for its other hosts, or "" for all other hosts
	prefix   string
	routes   []*Route // the first is the terminal route to reach
}

func (s *reachSearch) isReachable(r *Route) bool {
	for _, l := range s.table.Listeners {
		if l.NoClients || l.Closed || !r.listensOn(l.Port) {
			continue
		}
		for _, host := range r.hosts() {
			c := requestClass{l, host, r.prefix, []*Route{r}}
			s.budget = maxNestedExceptions
			if obstacles, ok := s.findObstacles(c); ok && s.canAvoid(c, obstacles) {
				return true
			}
		}
	}
	return false
}

// findObstacles returns the rules that stop the requests. ok is false if another route takes them.
func (s *reachSearch) findObstacles(c requestClass) (obstacles []*filter.Rule, ok bool) {
	t := s.table
	search := routeSearch{port: c.listener.Port, host: c.host, prefixOnly: true, skip: c.canMiss}
	routing, access := t.Routes.find(nil, search, cmp.Or(c.prefix, "/"), 0).Split()
	if cmp.Or(routing.Terminal(), t.originRoute) != c.routes[0] {
		return nil, false
	}
	routes := routing
	if c.listener.ToHTTPS && !routing.NamesPort() {
		routes = slices.Concat(routing, s.toHTTPS)
	}
	// Without a listener for HTTPS, requests presumably get that scheme from the PROXY protocol.
	isPlain := s.hasTLS && !t.mayBeHTTPS(c.listener)
	for _, rule := range AppendRules(nil, routes, access, len(routing)) {
		if s.closed[rule] || (isPlain && rule.Has(filter.NeedsHTTPS)) {
			obstacles = append(obstacles, rule)
		}
	}
	return obstacles, true
}

// canAvoid reports whether some narrower class than c, or c itself, meets no obstacle.
func (s *reachSearch) canAvoid(c requestClass, obstacles []*filter.Rule) bool {
	s.budget--
	if len(obstacles) == 0 || s.budget < 0 {
		return true
	}
	scope := &Route{hostNames: []string{c.host}, prefix: urlpath.WithoutParameters(c.prefix)}
	for _, o := range s.scopes.overlapping(scope) {
		for _, host := range commonHosts(scope, o) {
			narrower := c.narrowTo(o, host)
			left, ok := s.findObstacles(narrower)
			if ok && !slices.Contains(left, obstacles[0]) && s.canAvoid(narrower, left) {
				return true
			}
		}
	}
	return false
}

// narrowTo returns the requests of c that also match an overlapping route on one of its hosts.
func (c requestClass) narrowTo(o *Route, host string) requestClass {
	own, other := urlpath.WithoutParameters(c.prefix), urlpath.WithoutParameters(o.prefix)
	if o.matchesPathParams {
		c.prefix = o.prefix + own[min(len(own), len(other)):]
	} else {
		c.prefix += other[min(len(own), len(other)):]
	}
	c.host, c.routes = host, append(slices.Clip(c.routes), o)
	return c
}

// canMiss reports whether the requests need not match the files or the condition of r.
func (c requestClass) canMiss(r *Route) bool {
	return !slices.ContainsFunc(c.routes, func(o *Route) bool { return withinFiles(o, r) }) ||
		(r.When != "" && !slices.ContainsFunc(c.routes, func(o *Route) bool { return o.When == r.When }))
}
