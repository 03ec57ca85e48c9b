package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"

	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/netset"
	"backhand/proxy/internal/urlpath"
	"backhand/proxy/internal/when"
)

// routeSet is an immutable list of compiled routes with its indexes.
type routeSet struct {
	all           []*compiledRoute
	networks      []netset.Lists // by route index; see takeNetworks
	byPort        map[uint16]*hostRoutes
	anyPort       hostRoutes
	hasConditions bool
	scopes        func() scopeIndex // built on first use, because requests do not need it
	destinations  func() *destinationIndex
}

// hostRoutes indexes routes by host.
type hostRoutes struct {
	exact    map[string]*pathIndex
	wildcard map[string]*pathIndex // by the domain after "*."
	anyHost  pathIndex
}

// compileRoutes compiles the routes, or returns all their errors. newFarm creates the farms to
// which rules send subrequests.
func compileRoutes(list []Route, newFarm farmFactory) (*routeSet, error) {
	rs := &routeSet{byPort: map[uint16]*hostRoutes{}}
	seen := map[string]bool{}
	sets := netset.Cache{}
	var errs []error
	for i, r := range list {
		rt := &compiledRoute{Route: r, label: r.Label(), index: i}
		rt.allowed, rt.denied = sets.Get(r.Allow), sets.Get(r.Deny)
		errs = append(errs, rt.compile(newFarm)...)
		rs.networks = append(rs.networks, rt.takeNetworks())
		for _, key := range rt.uniqueKeys() {
			if seen[key] {
				errs = append(errs, fmt.Errorf("route %s: another route has the same %s", rt.label, key))
			}
			seen[key] = true
		}
		rs.all, rs.hasConditions = append(rs.all, rt), rs.hasConditions || rt.When != ""
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	rs.scopes = sync.OnceValue(func() scopeIndex { return newScopeIndex(rs.all) })
	for rank, rt := range slices.SortedStableFunc(slices.Values(rs.all), compareSpecificity) {
		rt.rank = rank
		if len(rt.Listen) == 0 {
			rs.anyPort.add(rt)
		}
		for _, port := range rt.Listen {
			rs.byPort[port] = cmp.Or(rs.byPort[port], &hostRoutes{})
			rs.byPort[port].add(rt)
		}
	}
	rs.prepareDestinations()
	return rs, nil
}

// list returns the routes in their configured order. rs may be nil.
func (rs *routeSet) list() []*compiledRoute {
	if rs == nil {
		return nil
	}
	return rs.all
}

func (hs *hostRoutes) add(r *compiledRoute) {
	if hs.exact == nil {
		hs.exact, hs.wildcard = map[string]*pathIndex{}, map[string]*pathIndex{}
	}
	for _, h := range r.hosts() {
		switch domain, isPattern := strings.CutPrefix(h, "*."); {
		case h == "":
			hs.anyHost.add(r)
		case isPattern:
			hs.wildcard[domain] = cmp.Or(hs.wildcard[domain], &pathIndex{})
			hs.wildcard[domain].add(r)
		default:
			hs.exact[h] = cmp.Or(hs.exact[h], &pathIndex{})
			hs.exact[h].add(r)
		}
	}
}

func compareSpecificity(a, b *compiledRoute) int {
	switch {
	case a.isDenyRule == b.isDenyRule:
		return compareNarrowness(b, a)
	case a.isDenyRule:
		return -1
	}
	return 1
}

// compareNarrowness is positive if a covers fewer paths than b, and negative if it covers more.
func compareNarrowness(a, b *compiledRoute) int {
	return cmp.Or(len(a.prefix)-len(b.prefix), min(1, len(a.Files))-min(1, len(b.Files)),
		min(1, len(a.When))-min(1, len(b.When)))
}

// routeSearch is the input and state of one route lookup.
type routeSearch struct {
	port uint16 // of the listener
	host string
	req  *when.Request             // matches sets its Path; nil if no route has a condition
	skip func(*compiledRoute) bool // reports whether to ignore a route; may be nil
	farm string                    // unless it is "", routes that lead to other farms are ignored

	path         string // one interpretation of the request's path
	pathNoParams string // the same without path parameters
	pathVariant  urlpath.Quirks

	inheriting bool // the terminal route was found, and the search continues for access rules
	done       bool
}

// matchedRoutes are the routes that match a request, most specific first, up to the terminal one.
// If that one inherits, the routes that it inherits from follow; see split.
type matchedRoutes []*compiledRoute

// split returns the routes that determine the request's farm and settings, and the routes whose
// access rules apply.
func (ls matchedRoutes) split() (routing, access matchedRoutes) {
	routing, access = ls, ls
	for i, r := range slices.Backward(ls) {
		if r.isTerminal {
			routing = ls[:i+1]
		}
		if r.Inherit == InheritNothing {
			access = ls[:i+1]
		}
	}
	return routing, access
}

// terminal returns the route that decides the destination, or nil.
func (ls matchedRoutes) terminal() *compiledRoute {
	if n := len(ls); n > 0 && ls[n-1].isTerminal {
		return ls[n-1]
	}
	return nil
}

// servingLabel returns the label under which a request is logged and counted: the terminal route's,
// unless another route only names the request or has the chain that chooses its member.
func (ls matchedRoutes) servingLabel() string {
	r, terminal := ls.first(func(r *compiledRoute) bool { return r.isLabel }), ls.terminal()
	if r == nil && terminal != nil && terminal.Farm != "" {
		r = ls.narrowest(hasOwnChain)
	}
	if r = cmp.Or(r, terminal); r == nil {
		return ""
	}
	return r.label
}

// rejectingLabel returns the label of the route that has the rule, if that route only adds rules.
// A request that the rule answers is reported under that label, so that operators find the rule.
func (ls matchedRoutes) rejectingLabel(rule *filter.Rule) string {
	for _, r := range ls {
		if !r.isTerminal && slices.Contains(r.rules, rule) {
			return r.label
		}
	}
	return ""
}

// first returns the first route that satisfies has, or nil.
func (ls matchedRoutes) first(has func(*compiledRoute) bool) *compiledRoute {
	if i := slices.IndexFunc(ls, has); i >= 0 {
		return ls[i]
	}
	return nil
}

// inEffect yields the routes whose access rule of one kind applies. Only a route for narrower paths
// replaces a rule, so that a rule for a whole port or host cannot open a protected path. A route
// that inherits explicitly, or whose response is passed over, replaces only the rules of routes
// that include all of its paths.
func (ls matchedRoutes) inEffect(has func(*compiledRoute) bool) iter.Seq[*compiledRoute] {
	return func(yield func(*compiledRoute) bool) {
		var before *compiledRoute
		for _, r := range ls {
			if !has(r) || before != nil && compareNarrowness(before, r) > 0 &&
				(!before.keepsUnrelatedRules() || withinPaths(before, r)) {
				continue
			}
			before = r
			if !yield(r) {
				return
			}
		}
	}
}

func (r *compiledRoute) keepsUnrelatedRules() bool {
	return r.Inherit == InheritAccess || r.isTerminal && r.Farm == ""
}

// narrowest returns the first route with the narrowest paths that satisfies has, or nil.
func (ls matchedRoutes) narrowest(has func(*compiledRoute) bool) (found *compiledRoute) {
	for _, r := range ls {
		if has(r) && (found == nil || compareNarrowness(r, found) > 0) {
			found = r
		}
	}
	return found
}

// find returns the routes for one interpretation of the path, reusing the memory of ls.
func (rs *routeSet) find(ls matchedRoutes, s routeSearch, reading string, w urlpath.Quirks) matchedRoutes {
	ls = ls[:0]
	if rs == nil {
		return ls
	}
	s.path, s.pathNoParams, s.pathVariant = reading, urlpath.WithoutParameters(reading), w
	if len(rs.byPort) > 0 && rs.byPort[s.port] != nil {
		ls = rs.byPort[s.port].find(ls, &s)
	}
	return rs.anyPort.find(ls, &s)
}

func (hs *hostRoutes) find(ls matchedRoutes, s *routeSearch) matchedRoutes {
	ls = s.appendMatches(ls, hs.exact[s.host])
	for domain := s.host; len(hs.wildcard) > 0 && domain != ""; {
		_, domain, _ = strings.Cut(domain, ".")
		ls = s.appendMatches(ls, hs.wildcard[domain])
	}
	return s.appendMatches(ls, &hs.anyHost)
}

// appendMatches appends the matching routes in ix, up to a terminal one that does not inherit.
// Inheritance passes through routes that respond themselves. ix may be nil.
func (s *routeSearch) appendMatches(ls matchedRoutes, ix *pathIndex) matchedRoutes {
	if s.done || ix == nil {
		return ls
	}
	ix.visit(s.pathNoParams, func(r *compiledRoute) bool {
		if !s.selects(r) || slices.Contains(ls, r) || r.isDenyRule && s.hasException(r, ix) {
			return true
		}
		ls = append(ls, r)
		if r.isTerminal {
			s.inheriting = r.Inherit == InheritAccess || s.inheriting && r.Farm == ""
			s.done = !s.inheriting
		}
		return !s.done
	})
	return ls
}

// selects reports whether r matches and is not skipped.
func (s *routeSearch) selects(r *compiledRoute) bool {
	return r.matches(s) && (s.skip == nil || !s.skip(r)) && (s.farm == "" || r.Farm == "" || r.hasFarm(s.farm))
}

// hasException reports whether an earlier conditional route for the same path overrides a deny
// rule.
func (s *routeSearch) hasException(denyRule *compiledRoute, ix *pathIndex) bool {
	var r *compiledRoute
	ix.visit(s.pathNoParams, func(o *compiledRoute) bool {
		if o.isTerminal && !o.isDenyRule && s.selects(o) {
			r = o
		}
		return r == nil
	})
	// An inheriting route passes over responses, so they cannot exempt it.
	return r != nil && overridesDenyRule(r, denyRule) && !(s.inheriting && r.Farm == "")
}

// overridesDenyRule reports whether r is a conditional route that precedes a refusal of the same
// path.
func overridesDenyRule(r, denyRule *compiledRoute) bool {
	return denyRule.isDenyRule && r.When != "" && r.prefix == denyRule.prefix && r.index < denyRule.index &&
		(len(r.Files) > 0 || len(denyRule.Files) == 0) && r.Inherit != InheritAccess
}

func (x *exchange) newRouteSearch() routeSearch {
	s := routeSearch{host: x.hostName}
	if x.listener != nil {
		s.port = x.listener.Port
	}
	if rs := x.site.Routes.compiled(); rs != nil && rs.hasConditions {
		s.req = x.conditionRequest(s.host)
	}
	return s
}

// findRoute routes a client's request and applies the rules.
func (x *exchange) findRoute() error {
	s := x.newRouteSearch()
	found := x.site.Routes.compiled().find(x.routesBuf[:], s, x.path.Normalized, 0)
	if x.site.Routes.compiled().matchesOtherRoutes(found, s, &x.path) {
		check := ambiguityCheck{site: x.site, search: s, path: &x.path, isHTTPS: x.client.Proto == "https"}
		check.listenerRedirects = x.listener != nil && x.listener.ToHTTPS
		if err := check.run(found); err != nil {
			return err
		}
	}
	x.routes, x.accessRoutes = found.split()
	hasRules := x.site.rules != nil || x.listener != nil && (x.listener.headerRules != nil || x.listener.ToHTTPS)
	if len(x.routes) > 0 {
		first := x.routes[0] // if it has no rules, it is the only one
		hasRules = hasRules || first.hasRules || first.To != ""
		if x.outcome.Route = first.label; !first.isTerminal {
			x.outcome.Route = x.routes.servingLabel()
		}
	}
	switch rt := x.routes.terminal(); {
	case rt != nil && rt.Farm != "":
		x.route, x.outcome.Farm = x.site.Routes.all[rt.index], rt.Farm
		if own := x.routes.narrowest(hasOwnChain); own != nil {
			x.route = x.site.Routes.all[own.index].applyChain(x.route)
		}
		if rt.Split != nil {
			x.route = chooseSide(x)
			x.outcome.Farm = x.route.Farm
		}
	case rt == nil && x.site.defaultOrigin != nil:
		x.outcome.Farm = x.site.defaultOrigin.Farm
	}
	if err := checkLoop(x); err != nil {
		return err
	}
	if hasRules {
		if err := x.applyRules(); err != nil {
			if rejection, ok := err.(*filter.Rejection); ok {
				x.outcome.Route = cmp.Or(found.rejectingLabel(rejection.Rule), x.outcome.Route)
				return rejection.Err
			}
			return err
		}
	}
	if x.route == nil && x.site.defaultOrigin == nil {
		return failure.Newf(failure.NoRoute, "host %q, path %q", s.host, x.path.Normalized)
	}
	return x.checkMaxForwards()
}

// conditionRequest is the request as route conditions see it.
type conditionRequest struct {
	when.Request
	headers.RequestValues
}

// AppendHeader includes headers listed in Connection, such as Upgrade, so clients cannot hide any.
func (a *conditionRequest) AppendHeader(dst []string, name string) []string {
	for i := range a.Section.Fields {
		if f := &a.Section.Fields[i]; headers.EqualFold(f.Name, name) {
			dst = append(dst, headers.UnsafeString(f.Value))
		}
	}
	return dst
}

// AppendQuery appends a parameter's values both with and without ";" as a separator.
func (a *conditionRequest) AppendQuery(dst []string, name string) []string {
	add := func(arg string) {
		if n, value, _ := strings.Cut(arg, "="); unescapeLenient(n) == name {
			dst = append(dst, unescapeLenient(value))
		}
	}
	for arg := range strings.SplitSeq(a.RawQuery, "&") {
		add(arg)
		if strings.Contains(arg, ";") {
			for part := range strings.SplitSeq(arg, ";") {
				add(part)
			}
		}
	}
	return dst
}

// unescapeLenient decodes like PHP and browsers: it keeps an invalid escape and decodes the rest.
func unescapeLenient(s string) string {
	if !strings.ContainsAny(s, "%+") {
		return s
	}
	b := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c == '+' {
			c = ' '
		} else if c == '%' && i+2 < len(s) {
			if n, err := strconv.ParseUint(s[i+1:i+3], 16, 8); err == nil {
				c, i = byte(n), i+2
			}
		}
		b = append(b, c)
	}
	return headers.UnsafeString(b)
}

func (x *exchange) conditionRequest(host string) *when.Request {
	if x.conditionReq == nil {
		x.conditionReq = &conditionRequest{}
	}
	a := x.conditionReq
	a.RequestValues = headers.RequestValues{Section: &x.req.Section, RawQuery: x.query}
	// Some servers accept "post" as POST.
	a.Method, a.Scheme, a.Host = strings.ToUpper(headers.UnsafeString(x.req.Method)), x.client.Proto, host
	a.Query, a.Client, a.Fields = x.query, x.client.Client, a
	return &a.Request
}
