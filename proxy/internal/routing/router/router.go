package router

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/netset"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
)

// Routes is an immutable list of compiled routes with its indexes.
type Routes struct {
	all           []*Route
	networks      []netset.Lists // by route index; see takeNetworks
	byPort        map[uint16]*hostRoutes
	anyPort       hostRoutes
	hasConditions bool
	hasGuards     bool // some route restricts access
	hasBuffer     bool
	hasRewrites   bool
	scopes        func() scopeIndex // built on first use, because requests do not need it
	destinations  func() *destinationIndex
}

// hostRoutes indexes routes by host.
type hostRoutes struct {
	exact    map[string]*pathIndex
	wildcard map[string]*pathIndex // by the domain after "*."
	anyHost  pathIndex
}

// Compile compiles the routes, or returns all their errors. newFarm creates the farms to
// which rules send subrequests.
func Compile(list []route.Route, newFarm FarmFactory) (*Routes, error) {
	rs := &Routes{byPort: map[uint16]*hostRoutes{}}
	seen := map[string]bool{}
	sets := netset.Cache{}
	var errs []error
	for i, r := range list {
		rt := &Route{Route: r, label: r.Label(), index: i}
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
		rs.hasGuards = rs.hasGuards || guardKindsOf(rt) != nil
		rs.hasBuffer = rs.hasBuffer || rt.Buffer != ""
		rs.hasRewrites = rs.hasRewrites || rt.rewrites()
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
	rs.anyPort.indexConditions()
	for _, hs := range rs.byPort {
		hs.indexConditions()
	}
	rs.prepareDestinations()
	return rs, nil
}

// All returns the routes in their configured order. rs may be nil.
func (rs *Routes) All() []*Route {
	if rs == nil {
		return nil
	}
	return rs.all
}

// Networks returns the allow and deny lists by route index.
func (rs *Routes) Networks() []netset.Lists { return rs.networks }

// HasConditions reports whether requests need their Values. rs may be nil.
func (rs *Routes) HasConditions() bool { return rs != nil && rs.hasConditions }

// NamesPort reports whether some route has the port in Listen. rs may be nil.
func (rs *Routes) NamesPort(port uint16) bool { return rs != nil && rs.byPort[port] != nil }

func (hs *hostRoutes) add(r *Route) {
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

func (hs *hostRoutes) indexConditions() {
	hs.anyHost.root.indexConditions()
	for _, byHost := range [...]map[string]*pathIndex{hs.exact, hs.wildcard} {
		for _, ix := range byHost {
			ix.root.indexConditions()
		}
	}
}

func compareSpecificity(a, b *Route) int {
	switch {
	case a.isDenyRule == b.isDenyRule:
		return compareNarrowness(b, a)
	case a.isDenyRule:
		return -1
	}
	return 1
}

// compareNarrowness is positive if a covers fewer paths than b, and negative if it covers more.
func compareNarrowness(a, b *Route) int {
	return cmp.Or(len(a.prefix)-len(b.prefix), min(1, len(a.Files))-min(1, len(b.Files)),
		min(1, len(a.When))-min(1, len(b.When)))
}

// routeSearch is the input and state of one route lookup.
type routeSearch struct {
	port uint16 // of the listener
	host string
	req  *when.Request     // matches sets its Path; nil if no route has a condition
	skip func(*Route) bool // reports whether to ignore a route; may be nil
	farm string            // unless it is "", routes that lead to other farms are ignored

	path         string // one interpretation of the request's path
	pathNoParams string // the same without path parameters
	pathVariant  urlpath.Quirks

	prefixOnly bool // files and conditions are left to skip
	mayInherit bool // some route has a rule that can be inherited
	inheriting bool // the terminal route was found, and the search continues for such rules
	done       bool
}

// find returns the routes for one interpretation of the path, reusing the memory of ls.
func (rs *Routes) find(ls Matches, s routeSearch, reading string, w urlpath.Quirks) Matches {
	ls = ls[:0]
	if rs == nil {
		return ls
	}
	s.path = reading
	s.pathNoParams = urlpath.WithoutParameters(reading)
	s.pathVariant = w
	s.mayInherit = rs.hasGuards || rs.hasBuffer
	if len(rs.byPort) > 0 && rs.byPort[s.port] != nil {
		ls = rs.byPort[s.port].find(ls, &s)
	}
	return rs.anyPort.find(ls, &s)
}

func (hs *hostRoutes) find(ls Matches, s *routeSearch) Matches {
	ls = s.appendMatches(ls, hs.exact[s.host])
	for domain := s.host; len(hs.wildcard) > 0 && domain != ""; {
		_, domain, _ = strings.Cut(domain, ".")
		ls = s.appendMatches(ls, hs.wildcard[domain])
	}
	return s.appendMatches(ls, &hs.anyHost)
}

// appendMatches appends the matching routes in ix, up to a terminal one that does not inherit.
// Inheritance passes through routes that respond themselves. ix may be nil.
func (s *routeSearch) appendMatches(ls Matches, ix *pathIndex) Matches {
	if s.done || ix == nil {
		return ls
	}
	ix.visit(s, func(r *Route) bool {
		if !s.selects(r) || slices.Contains(ls, r) || (r.isDenyRule && s.hasException(r, ix)) {
			return true
		}
		ls = append(ls, r)
		if r.isTerminal {
			s.inheriting = (s.mayInherit && r.inherits()) || (s.inheriting && r.Farm == "")
			s.done = !s.inheriting
		}
		return !s.done
	})
	return ls
}

// selects reports whether r matches and is not skipped.
func (s *routeSearch) selects(r *Route) bool {
	return r.matches(s) && (s.skip == nil || !s.skip(r)) && (s.farm == "" || r.Farm == "" || r.hasFarm(s.farm))
}

// hasException reports whether an earlier conditional route for the same path overrides a deny
// rule.
func (s *routeSearch) hasException(denyRule *Route, ix *pathIndex) bool {
	var r *Route
	ix.visit(s, func(o *Route) bool {
		if o.isTerminal && !o.isDenyRule && s.selects(o) {
			r = o
		}
		return r == nil
	})
	// An inheriting route passes over responses, so they cannot exempt it.
	return r != nil && r.NoInherit && mayOverrideDenyRule(r, denyRule) && !(s.inheriting && r.Farm == "")
}

// mayOverrideDenyRule reports whether r is a conditional route that precedes a refusal of the same
// path. It is an exception to that if it does not inherit.
func mayOverrideDenyRule(r, denyRule *Route) bool {
	return denyRule.isDenyRule && r.When != "" && r.prefix == denyRule.prefix && r.index < denyRule.index &&
		(len(r.Files) > 0 || len(denyRule.Files) == 0)
}
