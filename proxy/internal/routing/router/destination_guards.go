package router

import (
	"cmp"
	"errors"
	"slices"

	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
)

// A request also gets the access rules of all other URLs, on the same host and port, that lead to its
// destination. other_names.go extends that to some other hosts, and Bypasses reports the rest.

// ChecksDestination reports whether a request for a normalized host may get further rules from its
// destination. terminal is the result of [Matches.Terminal].
func (t *Table) ChecksDestination(terminal *Route, host string) bool {
	r := cmp.Or(terminal, t.originRoute)
	if r == nil || r.Farm == "" || t.Routes == nil {
		return false
	}
	return r.template != nil || (!r.NoInherit && t.Routes.hasGuards && (t.Routes.hasRewrites || t.isOtherName(r, host)))
}

// isSameRule reports whether a request that has passed one rule need not pass the other. Each rate
// limit counts for itself.
func isSameRule(a, b *filter.Rule) bool {
	if a == b || a.Setting != b.Setting || a.Has(filter.CountsRequests) {
		return a == b
	}
	x, isGuard := a.Filter.(filter.Guard)
	return isGuard && x.Identity() == b.Filter.(filter.Guard).Identity()
}

func hasSameRule(rules []*filter.Rule, rule *filter.Rule) bool {
	return slices.Contains(rules, rule) || slices.ContainsFunc(rules, func(r *filter.Rule) bool { return isSameRule(r, rule) })
}

// areSameRules reports whether two lists of access rules admit the same requests.
func areSameRules(a, b []*filter.Rule) bool {
	return !slices.ContainsFunc(a, func(r *filter.Rule) bool { return !hasSameRule(b, r) }) &&
		!slices.ContainsFunc(b, func(r *filter.Rule) bool { return !hasSameRule(a, r) })
}

func declaresOpen(r *Route) bool { return r.NoInherit }

// refusesPath reports whether the route denies access, or hides a path with a status such as 404.
func refusesPath(r *Route) bool { return r.Answer/100 == 4 && !r.matchesAllPaths() }

// hidesPath reports whether the route refuses a path with a response that routes do not inherit.
func hidesPath(r *Route) bool { return refusesPath(r) && !deniesAccess(r) }

// guardKindsOf returns the kinds of r's rules that protect a destination.
func guardKindsOf(r *Route) []auditKind {
	if hidesPath(r) {
		isAnswer := func(rule *filter.Rule) bool { return rule.Has(filter.FixedResponse) }
		return []auditKind{auditKind(slices.IndexFunc(r.rules, isAnswer))}
	}
	if kinds := slices.DeleteFunc(auditKindsOf(r), func(k auditKind) bool { return k == otherRules }); len(kinds) > 0 {
		return kinds
	}
	return nil
}

// testsSegments reports whether r selects paths by more than their prefix.
func testsSegments(r *Route) bool {
	return len(r.files) > 0 || (r.when != nil && r.when.TestsPath())
}

// protectsDestinations reports whether the rules of r protect the destinations of the requests that
// forwarder serves. If forwarder sends all paths to one page, a rule for only some of them does not.
func protectsDestinations(r, forwarder *Route) bool {
	return r == forwarder || forwarder.template == nil || forwarder.template.UsesPath() || (len(r.prefix) <= len(forwarder.prefix) && !testsSegments(r))
}

// guard is a rule that protects the destinations of the requests that forwarder serves.
type guard struct {
	route, forwarder *Route
	kind             auditKind
}

func (g guard) rule() *filter.Rule { return g.route.rules[g.kind] }

// isReplacedBy reports whether r, one of the routes of a request that servedBy serves, has the
// rule or deliberately replaces it. As with inheritance, only a route whose destinations lie within
// the protected ones replaces a rule.
func (g guard) isReplacedBy(r, servedBy *Route) bool {
	k, p := g.kind, g.route
	if r == p {
		return r == servedBy || !hidesPath(p)
	}
	return (!refusesPath(p) && k.isSet(r) && k.hasSameRule(r, p)) || g.isOverriddenBy(r, servedBy)
}

// isOverriddenBy is the part of isReplacedBy that does not depend on the value of the rule.
func (g guard) isOverriddenBy(r, servedBy *Route) bool {
	k, p := g.kind, g.route
	switch isHidden := hidesPath(p); {
	case isHidden && r != servedBy:
		return false
	case isHidden, k.combinesBy(routesInEffect) && k.isSet(r):
	case !admitsKnownClients(r) || (!refusesPath(p) && !isForKnownClients(g.rule())):
		return false
	}
	inner, _ := targetScope(r, servedBy)
	outer, exact := targetScope(p, g.forwarder)
	condition := g.condition()
	return exact && prefixCovers(outer, inner) && (condition == "" || condition == r.ownCondition) && withinFiles(r, p)
}

// condition returns the condition of the guard, without the patterns for which its scope stands.
func (g guard) condition() string {
	if g.route == g.forwarder && g.forwarder.template != nil {
		return g.route.ownCondition
	}
	return g.route.When
}

// protectedRequest is the result of routing a request in order to learn the rules that protect its
// destination. Routes that respond themselves must not hide the rules behind them.
type protectedRequest struct {
	forwarder  *Route // serves the request; nil if nothing does
	refusal    *Route // may be nil
	numRouting int    // see AppendRules
}

// findProtected also returns the routes whose access rules apply, in the memory of buf.
func (t *Table) findProtected(
	buf Matches, search routeSearch, path string, w urlpath.Quirks,
) (p protectedRequest, access Matches) {
	var routing Matches
	for _, search.skip = range [...]func(*Route) bool{
		nil,
		func(r *Route) bool { return r.isTerminal && r.Farm == "" && !refusesPath(r) },
		func(r *Route) bool { return r.isTerminal && r.Farm == "" },
	} {
		routing, access = t.Routes.find(buf, search, path, w).Split()
		p.forwarder, p.numRouting = routing.Terminal(), len(routing)
		if p.forwarder == nil {
			p.forwarder = t.originRoute
		}
		if p.forwarder == nil || p.forwarder.Farm != "" {
			break
		}
		if refusesPath(p.forwarder) {
			p.refusal = p.forwarder
		}
	}
	return p, access
}

// appendGuards appends the rules that the request has to pass.
func (p protectedRequest) appendGuards(guards []guard, access Matches) []guard {
	if p.refusal != nil && protectsDestinations(p.refusal, p.forwarder) {
		guards = append(guards, guard{p.refusal, p.forwarder, guardKindsOf(p.refusal)[0]})
	}
	var buf [8]*filter.Rule
	for _, rule := range AppendRules(buf[:0], nil, access, p.numRouting) {
		for _, r := range access {
			if k := slices.Index(r.rules, rule); k >= 0 && protectsDestinations(r, p.forwarder) {
				guards = append(guards, guard{r, p.forwarder, auditKind(k)})
			}
		}
	}
	return guards
}

// Arrival is a request for a farm, as the members receive it.
type Arrival struct {
	table   *Table
	search  routeSearch // its conditions see query
	routing Matches
	access  Matches // nil: no rule is replaced, and the request's own URL is examined too
	target  urlpath.Path
	query   string // without the question mark
	// wantsAll keeps each of several equal rules, because the audit asks for a particular one.
	wantsAll bool
}

// NewArrival describes a request that its own rules have admitted. target and query are those for
// the members, and req.Values must have that query too.
func (t *Table) NewArrival(req *Request, routing, access Matches, target urlpath.Path, query string) Arrival {
	return Arrival{table: t, search: req.newSearch(), routing: routing, access: access, target: target, query: query}
}

// AppendRules appends the access rules of the destination that rules does not have yet.
func (a Arrival) AppendRules(rules []*filter.Rule) ([]*filter.Rule, error) {
	own := a.servedBy()
	if own.template != nil {
		// A member's status page is never a destination.
		if isStatus, err := a.table.MatchStatusPath(new(a.target)); isStatus || err != nil {
			return nil, failure.New(failure.ClientNotAllowed, errors.New("the rewritten path is the status page"))
		}
		var err error
		rules, err = a.appendTargetRules(rules)
		if err != nil {
			return nil, err
		}
	}
	if !a.inherits() {
		return rules, nil
	}
	var err error
	for i := 0; i < len(own.farms) && err == nil; i++ {
		rules, err = a.appendInheritedRules(rules, own.farms[i])
	}
	return rules, err
}

// servedBy returns the route with the request's farm, which may be that of the local origin.
func (a Arrival) servedBy() *Route { return cmp.Or(a.routing.Terminal(), a.table.originRoute) }

func (a Arrival) inherits() bool { return !slices.ContainsFunc(a.routing, declaresOpen) }

// appendTargetRules appends the access rules of each other way in which a client of this host and
// port can reach the target of a rewrite with captures.
func (a Arrival) appendTargetRules(rules []*filter.Rule) ([]*filter.Rule, error) {
	rs := a.table.Routes
	own := a.servedBy()
	passed := rules
	if own.NoInherit || !rs.hasGuards {
		return rules, nil
	}
	var err error
	known := map[*Route][]*filter.Rule{}
	plain := urlpath.Normalize(urlpath.WithoutParameters(urlpath.NormalizeWithSeparators(a.target.Raw)))
	// addRulesOf adds and returns the rules of the URL that forwarder maps to the target.
	addRulesOf := func(forwarder *Route) []*filter.Rule {
		found, isKnown := known[forwarder]
		switch {
		case isKnown || err != nil:
			return found
		case forwarder == nil:
			found, err = a.rulesOfURL(a.target, nil)
		case forwarder.template == nil:
			found, err = a.rulesOfURL(urlpath.Parse(cmp.Or(forwarder.prefix+plain[len(forwarder.targetDir):], "/")), forwarder)
		default:
			found = AppendRules(nil, nil, rs.withInheritedRules(forwarder, a.search), 0)
		}
		known[forwarder] = found
		for _, rule := range found {
			if !slices.Contains(rules, rule) {
				rules = append(rules, rule)
			}
		}
		return found
	}
	addRulesOf(nil)
	visit := func(c *guardClass) {
		if forwarder := c.sample.forwarder; forwarder.to != "" && prefixCovers(forwarder.targetDir, plain) && (c.isMixed || c.sample.rule().Access) {
			c.search(passed, func(forwarder *Route, rule *filter.Rule) bool {
				found := addRulesOf(forwarder)
				return rule != nil && !a.wantsAll && hasSameRule(found, rule)
			})
		}
	}
	for _, farm := range own.farms {
		rs.destinations().visit(a.search, destination{farm, plain, ""}, func(c *guardClass) {
			if c.sample.forwarder.template == nil && c.mayProtect(a.search, plain) {
				visit(c)
			}
		})
		rs.destinations().visitDirectories(a.search, farm, plain, func(c *guardClass) {
			if len(c.sample.forwarder.to) > len(own.to) { // the captures chose its directory
				visit(c)
			}
		})
	}
	return rules, err
}

// rulesOfURL returns the access rules that a client would meet if it requested path on the
// arrival's host and port. path is another URL for the arrival's target: either the target itself,
// and forwarder is nil, or a path that the route forwarder rewrites to the target.
//
// There are no rules if path goes to none of the arrival's farms, because it then names a different
// resource. It is an error if the rules depend on how a member interprets path.
func (a Arrival) rulesOfURL(path urlpath.Path, forwarder *Route) ([]*filter.Rule, error) {
	// A route that responds itself or leads elsewhere must not hide the rules behind it.
	s := a.search
	s.skip = func(r *Route) bool {
		leadsElsewhere := r.template != nil || (r.To != "" && r.to != r.prefix)
		return r != forwarder && (leadsElsewhere || (r.isTerminal && r.Farm == "" && !deniesAccess(r)))
	}
	rulesOf := func(path string, w urlpath.Quirks) []*filter.Rule {
		routing, access := a.table.Routes.find(nil, s, path, w).Split()
		if r := routing.Terminal(); r != nil && r.Farm != "" && !slices.ContainsFunc(r.farms, a.servedBy().hasFarm) {
			return nil
		}
		return AppendRules(nil, nil, access, 0)
	}
	rules := rulesOf(path.Normalized, 0)
	if w := path.FindAmbiguity(func(other string, w urlpath.Quirks) bool { return !areSameRules(rules, rulesOf(other, w)) }); w != 0 {
		return nil, failure.NewAmbiguousPath(w.AmbiguousPart(path.Raw), otherAccessRules)
	}
	return rules, nil
}

// withInheritedRules returns r and the routes whose access rules it inherits for all its requests.
// A template cannot be reversed, so there is no request with which to test conditional routes.
func (rs *Routes) withInheritedRules(r *Route, s routeSearch) Matches {
	if r.NoInherit {
		return Matches{r}
	}
	s.skip = testsRequest
	s.inheriting = true
	_, inherited := rs.find(nil, s, cmp.Or(r.prefix, "/"), 0).Split()
	return append(Matches{r}, inherited...)
}

// appendInheritedRules appends the rules that protect the target on a farm, unless the request's
// routes have or replace them.
func (a Arrival) appendInheritedRules(rules []*filter.Rule, farm string) ([]*filter.Rule, error) {
	if !a.table.Routes.hasGuards {
		return rules, nil
	}
	rules, err := a.appendRulesOfHost(rules, farm)
	if err != nil || !a.table.isOtherName(a.servedBy(), a.search.host) {
		return rules, err
	}
	return a.appendRulesOfNames(rules, farm)
}

// appendRulesOfHost is the part of appendInheritedRules for the host in a.search. It considers every
// interpretation of the target.
func (a Arrival) appendRulesOfHost(rules []*filter.Rule, farm string) ([]*filter.Rule, error) {
	var buf [4]guard
	passed := rules
	if a.wantsAll {
		passed = nil
	}
	guards := a.appendGuardsOf(buf[:0], passed, destination{farm, a.target.Normalized, a.query}, 0)
	unchecked := a.target.FindAmbiguity(func(path string, w urlpath.Quirks) bool {
		guards = a.appendGuardsOf(guards, passed, destination{farm, path, a.query}, w)
		return false
	})
	if unchecked != 0 {
		return nil, failure.NewAmbiguousPath(unchecked.AmbiguousPart(a.target.Raw), tooManyInterpretations)
	}
	slices.SortStableFunc(guards, func(a, b guard) int { return int(a.kind - b.kind) }) // in order of execution
	for _, g := range guards {
		if !slices.Contains(rules, g.rule()) && !hasSameRule(passed, g.rule()) && !a.replaces(g) {
			rules = append(rules, g.rule())
		}
	}
	return rules, nil
}

func (a Arrival) replaces(g guard) bool {
	return slices.ContainsFunc(a.access, func(r *Route) bool { return g.isReplacedBy(r, a.servedBy()) })
}

// MayFallBack reports whether a request that has passed the given rules may go to a fallback farm.
// It is too late to apply other rules, and applying them to every request would restrict the
// route's own farm. isAmbiguous is the result of [Table.IsAmbiguous].
func (a Arrival) MayFallBack(passed []*filter.Rule, farm string, isAmbiguous bool) bool {
	if isAmbiguous { // the routes of another interpretation may inherit, and replace nothing
		a.access = nil
	} else if !a.inherits() {
		return true
	}
	rules, err := a.appendInheritedRules(slices.Clip(passed), farm)
	return err == nil && len(rules) == len(passed)
}

// appendGuardsOf appends the rules of the URLs that lead to d. It may omit the request's own URL,
// rules that the request has passed or replaces, and all but one of equal rules.
func (a Arrival) appendGuardsOf(guards []guard, passed []*filter.Rule, d destination, w urlpath.Quirks) []guard {
	var buf [4]*Route
	t, own := a.table, a.servedBy()
	if own.rewrites() || !own.hasFarm(d.farm) || a.access == nil {
		// A rule for /admin on this farm covers /admin/reports, even if that URL goes to another farm.
		search := a.search
		if own.rewrites() {
			search.farm = d.farm
		}
		if p, access := t.findProtected(buf[:], search, d.path, w); p.forwarder != nil && p.forwarder.hasFarm(d.farm) && !p.forwarder.rewrites() {
			guards = p.appendGuards(guards, access)
		}
	}
	d.path = urlpath.WithoutParameters(d.path)
	known := map[*Route][2]int{} // the bounds of a route's part of guards
	t.Routes.destinations().visit(a.search, d, func(c *guardClass) {
		overrides := func(r *Route) bool { return c.sample.isOverriddenBy(r, own) }
		if (!c.isMixed && slices.ContainsFunc(a.access, overrides)) || !c.mayProtect(a.search, d.path) {
			return
		}
		c.search(passed, func(forwarder *Route, rule *filter.Rule) bool {
			if forwarder == own && forwarder.template == nil && a.access != nil {
				return false
			}
			bounds, isKnown := known[forwarder]
			if !isKnown {
				bounds[0] = len(guards)
				paths, hasArguments := forwarder.pathsTo(a.search.host, d)
				for i := 0; hasArguments && i < len(paths); i++ {
					if p, access := t.findProtected(buf[:], a.search, paths[i], w); p.forwarder == forwarder {
						guards = p.appendGuards(guards, access)
					}
				}
				bounds[1] = len(guards)
				known[forwarder] = bounds
			}
			applies := func(g guard) bool { return isSameRule(g.rule(), rule) && !a.replaces(g) }
			return rule != nil && !a.wantsAll && slices.ContainsFunc(guards[bounds[0]:bounds[1]], applies)
		})
	})
	return guards
}
