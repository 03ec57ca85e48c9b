package router

import (
	"math/bits"
	"slices"

	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/route"
)

// combination says whose rules of one kind apply if several matching routes have one.
type combination uint8

const (
	allRoutes         combination = iota // the most specific first
	allRoutesReversed                    // so that the most specific has the last word
	allByNarrowness                      // the narrowest paths first
	firstRoute
	narrowestRoute
	narrowestOfAll  // likewise, but the routes that the request inherits from count too
	routesInEffect  // see Matches.inEffect
	inheritedRoutes // all that the request reaches only by inheritance
)

// choose reduces and orders ls in place. Each of its routes has a rule of the kind.
func (c combination) choose(ls Matches) Matches {
	switch c {
	case allRoutesReversed:
		slices.Reverse(ls)
	case allByNarrowness, narrowestRoute, narrowestOfAll:
		slices.SortStableFunc(ls, func(a, b *Route) int { return compareNarrowness(b, a) })
	case routesInEffect:
		n := 0
		for r := range ls.inEffect(func(*Route) bool { return true }) {
			ls[n], n = r, n+1
		}
		return ls[:n]
	}
	if c == firstRoute || c == narrowestRoute || c == narrowestOfAll {
		return ls[:1]
	}
	return ls
}

// kinds returns the bit set of the kinds of rules that the routes have.
func (ls Matches) kinds() (set uint64) {
	for _, r := range ls {
		set |= r.kinds
	}
	return set
}

// AppendRules appends the access rules of guards and the other rules of routes, except for those
// that list already has. The first numRouting guards are not inherited. If routes is nil, there are
// only access rules.
func AppendRules(list []*filter.Rule, routes, guards Matches, numRouting int) []*filter.Rule {
	var buf [8]*Route
	known, kinds := list, routes.kinds()|guards.kinds()
	for ; kinds != 0; kinds &= kinds - 1 {
		k := bits.TrailingZeros64(kinds)
		kind := &ruleKinds[k]
		candidates := routes
		chosen := buf[:0]
		if kind.combine == inheritedRoutes {
			candidates = guards[min(numRouting, len(guards)):]
		} else if kind.access || (kind.combine == narrowestOfAll && numRouting < len(guards) && routes != nil) {
			candidates = guards
		}
		for _, r := range candidates {
			if r.rules[k] != nil {
				chosen = append(chosen, r)
			}
		}
		if len(chosen) > 1 {
			chosen = kind.combine.choose(chosen)
		}
		for _, r := range chosen {
			if !slices.Contains(known, r.rules[k]) {
				list = append(list, r.rules[k])
			}
		}
	}
	return list
}

// OuterRules compiles the settings of a listener or the site as a route for all paths, which
// follows the routes of a request. It returns nil if there are none, and skips invalid ones.
func OuterRules(from string, settings route.Route) Matches {
	r := &Route{Route: settings}
	r.compileFilters(from, nil)
	if r.kinds == 0 {
		return nil
	}
	return Matches{r}
}
