package router

import (
	"cmp"
	"iter"
	"slices"

	"backhand/proxy/internal/routing/filter"
)

// Matches are the routes that match a request, most specific first, up to the terminal one.
// If that one inherits, the routes that it inherits from follow; see Split.
type Matches []*Route

// Split returns the routes that determine the request's farm and settings, and the routes whose
// access rules apply.
func (ls Matches) Split() (routing, access Matches) {
	routing, access = ls, ls
	for i, r := range slices.Backward(ls) {
		if r.isTerminal {
			routing = ls[:i+1]
		}
		if r.NoInherit {
			access = ls[:i+1]
		}
	}
	return routing, access
}

// Terminal returns the route that decides the destination, or nil.
func (ls Matches) Terminal() *Route {
	if n := len(ls); n > 0 && ls[n-1].isTerminal {
		return ls[n-1]
	}
	return nil
}

// ServingLabel returns the label under which a request is logged and counted: the terminal route's,
// unless another route only names the request or has the chain that chooses its member.
func (ls Matches) ServingLabel() string {
	if len(ls) > 0 && ls[0].isTerminal {
		return ls[0].label
	}
	r, terminal := ls.first(func(r *Route) bool { return r.isLabel }), ls.Terminal()
	if r == nil && terminal != nil && terminal.Farm != "" {
		r = ls.ChainOverride()
	}
	r = cmp.Or(r, terminal)
	if r == nil {
		return ""
	}
	return r.label
}

// RejectingLabel returns the label of the route that has the rule, if that route only adds rules.
// A request that the rule answers is reported under that label, so that operators find the rule.
func (ls Matches) RejectingLabel(rule *filter.Rule) string {
	for _, r := range ls {
		if !r.isTerminal && slices.Contains(r.rules, rule) {
			return r.label
		}
	}
	return ""
}

// HasRules reports whether the routes do more than name a farm and a target path.
func (ls Matches) HasRules() bool {
	return slices.ContainsFunc(ls, func(r *Route) bool { return r.hasRules })
}

// ChainOverride returns the route whose chain replaces that of the terminal route, or nil.
func (ls Matches) ChainOverride() *Route { return ls.narrowest(hasOwnChain) }

// NamesPort reports whether a route names the request's port, which exempts the request from its
// listener's redirect to HTTPS.
func (ls Matches) NamesPort() bool { return len(ls) > 0 && len(ls[0].Listen) > 0 }

// NamesHost reports whether a route lists the normalized host name itself, not just a wildcard.
func (ls Matches) NamesHost(host string) bool {
	return ls.first(func(r *Route) bool { return slices.Contains(r.hosts(), host) }) != nil
}

// first returns the first route that satisfies has, or nil.
func (ls Matches) first(has func(*Route) bool) *Route {
	if i := slices.IndexFunc(ls, has); i >= 0 {
		return ls[i]
	}
	return nil
}

// inEffect yields the routes whose access rule of one kind applies. A route replaces only the rules
// of wider routes that include all of its paths, so that a rule for a whole port or host cannot open
// a protected path.
func (ls Matches) inEffect(has func(*Route) bool) iter.Seq[*Route] {
	return func(yield func(*Route) bool) {
		var before *Route
		for _, r := range ls {
			if !has(r) || (before != nil && compareNarrowness(before, r) > 0 && withinPaths(before, r)) {
				continue
			}
			before = r
			if !yield(r) {
				return
			}
		}
	}
}

// narrowest returns the first route with the narrowest paths that satisfies has, or nil.
func (ls Matches) narrowest(has func(*Route) bool) (found *Route) {
	for _, r := range ls {
		if has(r) && (found == nil || compareNarrowness(r, found) > 0) {
			found = r
		}
	}
	return found
}
