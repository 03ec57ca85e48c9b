package router

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
)

const (
	maxBypasses       = 10
	maxSolverAttempts = 32 // for one rule, route, port and host
	// maxSolvedNetworks is the longest allow list for which the example's client is chosen outside
	// it.
	maxSolvedNetworks = 64
)

// Bypasses implements [backhand/proxy.Settings.Bypasses].
//
// For each rule and each route that could take its requests, a solver proposes a request that
// matches both, and the router decides whether the rule applies. If a third route interferes, the
// search continues without the requests of that route.
func (t *Table) Bypasses() (all []route.Bypass) {
	a := newAccessAudit(t)
	var site []string
	for _, p := range t.Routes.All() {
		kinds := auditKindsOf(p)
		if len(kinds) == 0 {
			continue
		}
		if !slices.Equal(site, p.Host) { // the results for thousands of sites would fill the memory
			clear(a.conditions)
			clear(a.pathConditions)
			clear(a.samples)
		}
		site, a.found = p.Host, nil
		for _, o := range t.Routes.scopes().overlapping(p) {
			if slices.Contains(kinds, otherRules) && routesOverlap(p, o) {
				a.checkShadowing(p, o)
			}
		}
		a.checkOtherHostsAndPorts(p, kinds)
		a.checkDestinations(p)
		for _, b := range a.found {
			b.ByInherits = b.By >= 0 && t.Routes.inheritsAccessRule(t.Routes.All()[b.By])
			all = append(all, b)
		}
	}
	return all
}

// inheritsAccessRule reports whether o comes before a route with an access rule for some request.
func (rs *Routes) inheritsAccessRule(o *Route) bool {
	return slices.ContainsFunc(rs.scopes().overlapping(o), func(r *Route) bool {
		comesFirst := func(host string) bool {
			if (len(o.Listen) > 0) != (len(r.Listen) > 0) {
				return len(o.Listen) > 0
			}
			return routePrecedes(o, r, host)
		}
		return r != o && slices.ContainsFunc(auditKindsOf(r), auditKind.inheritable) && routesOverlap(o, r) &&
			slices.ContainsFunc(commonHosts(o, r), comesFirst)
	})
}

// auditKind is the index of an access rule in ruleKinds, or otherRules.
type auditKind int

// otherRules stands for all settings that are not access rules.
const otherRules auditKind = -1

func (k auditKind) inheritable() bool { return k != otherRules }

func (k auditKind) combinesBy(c combination) bool {
	return k != otherRules && ruleKinds[k].combine == c
}

// isSet reports whether r has a rule of the kind. Other rules count only without a farm. A response
// for all remaining requests does not count: other routes are meant to precede it.
func (k auditKind) isSet(r *Route) bool {
	if k != otherRules {
		return r.rules[k] != nil
	}
	return !(r.isTerminal && (r.Farm != "" || r.matchesAllPaths())) && k.settingsOf(r) != nil
}

// settingsOf returns the sorted names of the settings of the kind that a route has.
func (k auditKind) settingsOf(r *Route) (names []string) {
	for i, rule := range r.rules {
		if rule != nil && (auditKind(i) == k || (k == otherRules && !rule.Access)) {
			names = append(names, rule.Setting)
		}
	}
	slices.Sort(names)
	return names
}

// auditKindsOf returns the kinds of r's rules. Beside a refusal, all others are irrelevant.
func auditKindsOf(r *Route) (kinds []auditKind) {
	for i, rule := range r.rules {
		if k := auditKind(i); rule != nil && k.combinesBy(inheritedRoutes) {
			return []auditKind{k}
		} else if rule != nil && rule.Access {
			kinds = append(kinds, k)
		}
	}
	if otherRules.isSet(r) {
		kinds = append(kinds, otherRules)
	}
	return kinds
}

// replacesRoute reports whether r replaces p, a route without a farm, for some hosts or ports.
func replacesRoute(r, p *Route) bool {
	return samePaths(r, p) && (admitsKnownClients(r) || (r.Farm == "" && r.isTerminal == p.isTerminal))
}

// isForKnownClients reports whether a rule, which may be nil, refuses every unknown client.
func isForKnownClients(rule *filter.Rule) bool {
	return rule.Has(filter.KnownClients)
}

func admitsKnownClients(r *Route) bool {
	return slices.ContainsFunc(r.rules, isForKnownClients)
}

// stillApplies reports whether requests matching r still get p's rule or a deliberate replacement.
func (k auditKind) stillApplies(r, p *Route) bool {
	switch {
	case r == p || r.NoInherit:
		return true
	case k == otherRules || k.combinesBy(inheritedRoutes):
		return replacesRoute(r, p)
	}
	return k.isSet(r) && ((k.combinesBy(routesInEffect) && withinPaths(r, p)) || k.hasSameRule(r, p))
}

// hasSameRule reports whether two routes with an access rule of the kind admit the same requests.
func (k auditKind) hasSameRule(r, p *Route) bool {
	return r.rules[k].Filter.(filter.Guard).Identity() == p.rules[k].Filter.(filter.Guard).Identity()
}

// accessAudit is the state of one call of Bypasses.
type accessAudit struct {
	table          *Table
	listeners      []Listener // those without ToHTTPS first
	solver         when.Solver
	notStatusPage  *when.Condition
	conditions     map[*Route]*when.Condition // see matchCondition
	pathConditions map[*Route]*when.Condition
	pathSamples    map[*Route]string // see pathSample
	otherHosts     []string          // see Table.exampleOtherHosts
	found          []route.Bypass    // for the current route

	entrances   entranceIndex               // empty if no route rewrites and no farm has a fallback
	samples     map[[2]*Route]*when.Request // see sampleRequest
	keptMatches map[[2]*Route]bool          // see keepsMatch
}

func newAccessAudit(t *Table) *accessAudit {
	a := &accessAudit{
		table: t, conditions: map[*Route]*when.Condition{}, pathConditions: map[*Route]*when.Condition{},
		samples: map[[2]*Route]*when.Request{}, keptMatches: map[[2]*Route]bool{}, notStatusPage: when.All(),
		pathSamples: map[*Route]string{}, otherHosts: t.exampleOtherHosts(),
	}
	if t.StatusPath != "" {
		a.notStatusPage = when.Not(prefixCondition(t.StatusPath))
	}
	for _, toHTTPS := range [...]bool{false, true} { // examples are clearer on the first
		for _, l := range t.Listeners {
			if l.ToHTTPS == toHTTPS {
				a.listeners = append(a.listeners, l)
			}
		}
	}
	a.indexEntrances()
	return a
}

// bypassQuery asks whether requests that meet a condition reach servedBy without a rule of
// protected.
type bypassQuery struct {
	kind                auditKind
	protected, servedBy *Route // servedBy is nil for the local origin
	listener            Listener
	host                string // a host name, a wildcard or "" for any host
	condition           *when.Condition
	otherHostOrPort     bool // see route.Bypass.Elsewhere
}

// checkShadowing looks for requests of p that match o first, and so lose the settings that are not
// inherited. A narrower route is a deliberate exception to a response or a header.
func (a *accessAudit) checkShadowing(p, o *Route) {
	if o.Farm == "" || otherRules.stillApplies(o, p) || (compareNarrowness(o, p) > 0 && !p.isDenyRule) {
		return
	}
	for _, l := range a.listenersOf(p, o) {
		for _, host := range commonHosts(p, o) {
			if hostRank(o, host) > hostRank(p, host) {
				both := when.All(a.pathCondition(p), a.pathCondition(o)) // initialGoals adds the host
				a.runQuery(bypassQuery{otherRules, p, o, l, host, both, false})
			}
		}
	}
}

// checkOtherHostsAndPorts looks for requests that differ from those of p only in host or port and
// reach the same farm. Routes for entirely different hosts are other sites, and do not count.
func (a *accessAudit) checkOtherHostsAndPorts(p *Route, kinds []auditKind) {
	if len(p.Host)+len(p.Listen) == 0 && p.HostRegex == "" {
		return
	}
	farms, fallback := a.table.Routes.farmsOf(p), a.table.originRoute
	if p.isTerminal && p.Farm == "" && !refusesPath(p) { // its requests reach no farm
		farms, fallback = nil, nil
		for _, heir := range a.table.Routes.servingRoutes(p) {
			farms = append(farms, heir.farms...)
		}
	}
	slices.Sort(farms)
	overlapping := a.table.Routes.scopes().overlapping(p)
	servesAll := func(o *Route) bool { return o.Farm != "" && routeCovers(o, p) }
	if fallback != nil && !slices.Contains(farms, fallback.Farm) && (p.Farm != "" || slices.ContainsFunc(overlapping, servesAll)) {
		fallback = nil // the rule protects other farms
	}
	others := slices.DeleteFunc(overlapping, func(o *Route) bool {
		return !slices.ContainsFunc(o.farms, func(farm string) bool {
			_, found := slices.BinarySearch(farms, farm)
			return found
		}) || a.entersOtherDirectory(o, p)
	})
	for _, l := range a.listenersOf() {
		if l.ToHTTPS && !a.table.mayBeHTTPS(l) {
			continue
		}
		a.checkUnlistedNames(p, l, others, fallback != nil)
		if len(p.Host)+len(p.Listen) == 0 {
			continue
		}
		outside := pathCondition(p)
		if p.listensOn(l.Port) {
			outside = when.All(outside, when.Not(hostsCondition(p)))
		}
		for _, k := range kinds {
			if !k.inheritable() {
				continue
			}
			if fallback != nil {
				a.runQuery(bypassQuery{k, p, nil, l, "", outside, true})
			}
			for _, o := range others {
				for _, host := range o.hosts() {
					if o.listensOn(l.Port) && !k.stillApplies(o, p) && !(p.listensOn(l.Port) && p.matchesHost(host)) {
						a.runQuery(bypassQuery{k, p, o, l, host, when.All(outside, a.matchCondition(o)), true})
					}
				}
			}
		}
	}
}

// entersOtherDirectory reports whether o sends its hosts into a directory that is apart from all
// destinations of p.
func (a *accessAudit) entersOtherDirectory(o, p *Route) bool {
	if !o.entersDirectory() {
		return false
	}
	serving := a.table.Routes.servingRoutes(p)
	return !slices.ContainsFunc(serving, func(forwarder *Route) bool {
		shadows := func(r *Route) bool {
			loses := func(host string) bool { return !routePrecedes(r, forwarder, host) }
			return routeCovers(r, p) && !slices.ContainsFunc(p.hosts(), loses)
		}
		dir, _ := targetScope(p, forwarder)
		return (prefixCovers(dir, o.targetDir) || prefixCovers(o.targetDir, dir)) && !slices.ContainsFunc(serving, shadows)
	})
}

// listenersOf returns the listeners on which clients can reach all the given routes.
func (a *accessAudit) listenersOf(routes ...*Route) []Listener {
	all := slices.Clone(a.listeners)
	if len(all) == 0 {
		all = []Listener{{Port: 80}}
	}
	return slices.DeleteFunc(all, func(l Listener) bool {
		return l.NoClients || slices.ContainsFunc(routes, func(r *Route) bool { return !r.listensOn(l.Port) })
	})
}

// runQuery records a bypass if it finds a request that satisfies the query.
func (a *accessAudit) runQuery(pr bypassQuery) {
	if b, ok := a.findBypass(pr); ok {
		a.record(b)
	}
}

// findBypass returns a bypass that satisfies the query, unless one like it is known.
func (a *accessAudit) findBypass(pr bypassQuery) (_ route.Bypass, ok bool) {
	b := route.Bypass{Route: pr.protected.index, By: -1, Elsewhere: pr.otherHostOrPort, Inheritable: pr.kind.inheritable()}
	if pr.servedBy != nil {
		b.By = pr.servedBy.index
	}
	b.Settings = pr.kind.settingsOf(pr.protected)
	if a.isKnown(b) {
		return b, false
	}
	req, result := a.findRequest(pr)
	if result == when.Impossible {
		return b, false
	}
	req = a.withoutInventedPath(req, pr.protected, pr.servedBy)
	b.Example, b.Unproven = describeRequest(req, pr.listener), result == when.Unknown
	b.OtherName = !b.Unproven && b.Inheritable && a.passesByOtherName(req, pr.listener, pr.protected, pr.kind, "")
	return b, true
}

// isKnown reports whether a bypass like b has been found, or enough others have.
func (a *accessAudit) isKnown(b route.Bypass) bool {
	return len(a.found) == maxBypasses || slices.ContainsFunc(a.found, func(o route.Bypass) bool {
		return o.Inheritable == b.Inheritable && (!b.Inheritable ||
			(o.By == b.By && o.Elsewhere == b.Elsewhere && slices.Contains(o.Settings, b.Settings[0])))
	})
}

// record adds a bypass, or adds its settings to one with the same example.
func (a *accessAudit) record(b route.Bypass) {
	i := slices.IndexFunc(a.found, func(o route.Bypass) bool {
		return o.By == b.By && o.Elsewhere == b.Elsewhere && o.Inheritable == b.Inheritable && o.Example == b.Example
	})
	if i < 0 {
		a.found = append(a.found, b)
	} else {
		a.found[i].Settings = append(a.found[i].Settings, b.Settings...)
		a.found[i].OtherName = a.found[i].OtherName || b.OtherName
	}
}

// route returns the routes that match a request.
func (a *accessAudit) route(req *when.Request, l Listener) Matches {
	return a.table.Routes.find(nil, routeSearch{port: l.Port, host: req.Host, req: new(*req)}, req.Path, 0)
}

func (a *accessAudit) findRequest(pr bypassQuery) (req *when.Request, result when.Result) {
	goals, hints := a.initialGoals(pr)
	hasAlias := false
	for range maxSolverAttempts {
		req, result = a.solver.Solve(when.All(goals...), hints)
		if result != when.Found {
			return req, result
		}
		ls := a.route(req, pr.listener)
		if obstacle := a.findObstacle(pr, ls); obstacle != nil {
			goals = append(goals, when.Not(a.blockedBy(obstacle, pr, req.Host)))
			continue
		}
		if pr.servedBy != nil && !slices.Contains(ls, pr.servedBy) {
			break // a route with path parameters, which matchCondition only approximates
		}
		if !pr.kind.inheritable() {
			return req, when.Found
		}
		if goal := a.avoidPlainHTTP(req, pr.listener, ls); goal != nil {
			goals = append(goals, goal)
			continue
		}
		if !a.table.isStoppedAtDestination(req, pr.listener, ls, pr.protected.rules[pr.kind], "") {
			return req, when.Found
		}
		if hasAlias {
			return nil, when.Impossible
		}
		// A rewrite leads this request back to the rule. Look for one that it leads elsewhere.
		routing, _ := ls.Split()
		d, _ := cmp.Or(routing.Terminal(), a.table.originRoute).destinationOf(req.Host, req.Path, "")
		alias := aliasBetween(req.Path, d.path)
		goals, hasAlias = append(goals, beginsWith(alias.From), when.Not(alias.Condition(a.pathCondition(pr.protected)))), true
	}
	return req, when.Unknown
}

// needsTLS reports whether a rule refuses or redirects the request because it lacks TLS.
func needsTLS(rule *filter.Rule, req *when.Request, l Listener) bool {
	return (rule.Has(filter.NeedsTLS) && !l.TLS) || (rule.Has(filter.NeedsHTTPS) && req.Scheme == "http")
}

// avoidPlainHTTP returns nil if a request can pass its routes with its scheme and listener, and
// otherwise a condition that excludes the cause. Such a request reaches no member.
func (a *accessAudit) avoidPlainHTTP(req *when.Request, l Listener, ls Matches) *when.Condition {
	routing, access := ls.Split()
	cause := when.All()
	if !l.ToHTTPS || req.Scheme != "http" || ls.NamesPort() {
		rules := AppendRules(nil, routing, access, len(routing))
		i := slices.IndexFunc(rules, func(rule *filter.Rule) bool { return needsTLS(rule, req, l) })
		if i < 0 {
			return nil
		}
		cause = a.matchCondition(ls.first(func(r *Route) bool { return slices.Contains(r.rules, rules[i]) }))
	}
	if req.Scheme == "http" && a.table.mayBeHTTPS(l) {
		return when.Any(overHTTPS, when.Not(cause))
	}
	return when.Not(cause)
}

// blockedBy returns the condition that an obstacle prevents the bypass. A redirect or response does
// so only if no inheriting route serves the request first.
func (a *accessAudit) blockedBy(obstacle *Route, pr bypassQuery, host string) *when.Condition {
	all := []*when.Condition{a.matchCondition(obstacle)}
	if !obstacle.isTerminal || obstacle.Farm != "" || deniesAccess(obstacle) || !pr.kind.inheritable() || pr.servedBy == nil {
		return all[0]
	}
	if pr.kind.stillApplies(obstacle, pr.protected) && pr.servedBy.Farm != "" {
		return all[0] // an inheriting route would get the rule from it
	}
	for _, r := range a.table.Routes.scopes().overlapping(obstacle) {
		if r.Farm == "" || r.NoInherit || !r.listensOn(pr.listener.Port) {
			continue
		}
		for _, host := range commonHosts(r, obstacle) {
			if routePrecedes(r, obstacle, host) {
				all = append(all, when.Not(when.All(hostCondition(host), a.matchCondition(r))))
			}
		}
	}
	return when.All(all...)
}

// findObstacle returns the first of a request's routes that prevents the bypass, or nil.
func (a *accessAudit) findObstacle(pr bypassQuery, ls Matches) *Route {
	served, reached := false, false
	for _, r := range ls {
		inherits := !r.NoInherit && r.Farm != "" && pr.kind.inheritable() && pr.servedBy != nil
		switch {
		case pr.otherHostOrPort && r.Redirect == route.RedirectHTTPS && !a.table.mayBeHTTPS(pr.listener):
			return r
		case r.isTerminal && r.Farm == "" && (!served || deniesAccess(r)):
			return r
		case pr.kind.stillApplies(r, pr.protected) && (!reached || pr.otherHostOrPort):
			return r
		case r == pr.servedBy && r.Farm != "" && !inherits:
			return nil
		case r.Farm != "" && !inherits && !reached:
			return r
		}
		served, reached = served || r.isTerminal, reached || r == pr.servedBy
	}
	// The rule survives its replacement if another route has replaced that in turn.
	if slices.Contains(slices.Collect(ls.inEffect(pr.kind.isSet)), pr.protected) {
		return ls.first(pr.kind.isSet)
	}
	return nil
}

// The forms of a normalized request.
var (
	validMethod = when.Matches("method", `^[A-Z]+$`)
	validHost   = when.Matches("host", `^[a-z0-9_:-]+(\.[a-z0-9_-]+)*$`)
	validPath   = when.All(when.Matches("path", `^/`), when.Not(when.Matches("path", `//|/\.\.?(/|$)`)))
	overHTTPS   = when.Matches("scheme", `^https$`)
	overAny     = when.Matches("scheme", `^https?$`)
)

// initialGoals returns the conditions for a query's request, and values that make it readable.
func (a *accessAudit) initialGoals(pr bypassQuery) (goals []*when.Condition, hints map[string][]string) {
	goals = []*when.Condition{validMethod, validHost, validPath, overAny, pr.condition}
	hints = map[string][]string{"method": {"GET", "POST"}, "scheme": {"http", "https"}}
	if l := pr.listener; l.TLS || l.BehindTLS || (l.ToHTTPS && pr.otherHostOrPort) {
		goals = append(goals, overHTTPS)
	}
	goals = append(goals, a.notStatusPage, clientOutside(pr.kind, pr.protected))
	by := cmp.Or(pr.servedBy, pr.protected)
	if pr.host != "" {
		goals = append(goals, hostCondition(pr.host))
	}
	if !pr.otherHostOrPort && (pr.host == "" || pr.host[0] == '*') {
		// Each has its own query.
		for _, h := range slices.Concat(pr.protected.hosts(), by.hosts()) {
			if h != pr.host && hostCovers(pr.host, h) {
				goals = append(goals, when.Not(hostCondition(h)))
			}
		}
	}
	hints["host"] = []string{strings.Replace(cmp.Or(pr.host, "example.com"), "*", "www", 1), "other.example"}
	if (pr.otherHostOrPort && pr.host == "" && isForSomeNames(pr.protected)) || pr.servedBy == nil {
		hints["host"] = a.otherHosts
	}
	hints["path"] = a.examplePaths(pr.protected, by)
	return goals, hints
}

// samplePaths returns readable paths that may match two routes.
func samplePaths(a, b *Route) []string {
	prefix := max(a.prefix, b.prefix) // one begins with the other
	paths := []string{cmp.Or(prefix, "/"), prefix + "/x"}
	for _, f := range slices.Concat(a.files, b.files) {
		paths = append(paths, urlpath.Normalize(prefix+"/"+strings.NewReplacer("*", "x", "?", "x").Replace(f)))
	}
	return paths
}

// clientOutside returns the condition that a short allow list of p does not admit the client.
func clientOutside(k auditKind, p *Route) *when.Condition {
	if k.inheritable() && p.rules[k].Has(filter.AllowList) && len(p.Allow) > 0 && len(p.Allow) <= maxSolvedNetworks {
		return when.Not(when.ClientIn(p.Allow))
	}
	return when.All()
}

// matchCondition returns the condition that a request matches the route, apart from its port.
func (a *accessAudit) matchCondition(r *Route) *when.Condition {
	if a.conditions[r] == nil {
		a.conditions[r] = when.All(hostsCondition(r), a.pathCondition(r))
	}
	return a.conditions[r]
}

func (a *accessAudit) pathCondition(r *Route) *when.Condition {
	if a.pathConditions[r] == nil {
		a.pathConditions[r] = pathCondition(r)
	}
	return a.pathConditions[r]
}

// describeRequest formats a request for a message.
func describeRequest(r *when.Request, l Listener) string {
	host := r.Host
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	if l.Port != 0 && l.Port != map[string]uint16{"http": 80, "https": 443}[r.Scheme] {
		host += ":" + strconv.Itoa(int(l.Port))
	}
	s := r.Method + " " + r.Scheme + "://" + host + r.Path
	if extras := r.DescribeExtras(); extras != nil {
		s += " with a matching " + strings.Join(extras, " and ")
	}
	if r.Client.IsValid() && r.Client != netip.MustParseAddr("203.0.113.7") {
		s += " from " + r.Client.String()
	}
	return s
}
