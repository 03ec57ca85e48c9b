package proxy

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"backhand/proxy/internal/urlpath"
	"backhand/proxy/internal/when"
)

// Bypass describes requests that a route is meant to cover but that are served without its rules.
type Bypass struct {
	Route    int      // index of the route whose rules are skipped
	Settings []string // the skipped settings, by their names in the configuration file
	// By is the index of the route that serves the requests or replaces the rules. It is -1 if no
	// route matches and the local origin serves them.
	By int
	// Elsewhere reports that the requests differ from the route's in their host or port.
	Elsewhere bool
	// Inheritable reports that the settings are access rules, which [InheritAccess] passes on.
	Inheritable bool
	// Example is such a request, as in "GET http://example.com/cart".
	Example string
	// Unproven reports that the conditions were too complex to confirm or rule out the bypass. The
	// example is then approximate.
	Unproven bool
}

const (
	maxBypasses       = 10
	maxSolverAttempts = 32 // for one rule, route, port and host
	// maxSolvedNetworks is the longest allow list for which the example's client is chosen outside
	// it.
	maxSolvedNetworks = 64
)

// Bypasses returns the ways around the rules of the site's routes, except for those that a route
// with [InheritNothing] declares intended. It returns at most ten for a route, and only one for
// settings that do not restrict access.
//
// For each rule and each route that could take its requests, a solver proposes a request that
// matches both, and the router decides whether the rule applies. If a third route interferes, the
// search continues without the requests of that route.
func (s *Site) Bypasses() (all []Bypass) {
	a := accessAudit{site: newSite(s), conditions: map[*route]*when.Condition{}, pathConditions: map[*route]*when.Condition{}}
	for _, p := range s.Routes.list() {
		kinds := slices.DeleteFunc(slices.Clone(auditKinds), func(k auditKind) bool {
			// Other rules are irrelevant.
			return !k.isSet(p) || deniesAccess(p) && k.setting != "answer"
		})
		if len(kinds) == 0 {
			continue
		}
		a.found = nil
		for _, o := range s.Routes.scopes().overlapping(p) {
			if len(a.found) < maxBypasses && routesOverlap(p, o) {
				a.checkShadowing(p, o, kinds)
			}
		}
		a.checkOtherHostsAndPorts(p, kinds)
		all = append(all, a.found...)
	}
	return all
}

// auditKind is a kind of rule that a route can have.
type auditKind struct {
	setting     string // "" for all settings that are not access rules
	isSet       func(*route) bool
	preserves   func(r, p *route) bool // r has or deliberately replaces the rule of p
	replaceable bool                   // see matchedRoutes.inEffect
	inheritable bool
}

var auditKinds = []auditKind{
	{"deny", hasDeny, func(r, p *route) bool { return r.denied.Equal(p.denied) }, false, true},
	{"allow", hasAllow, func(r, p *route) bool {
		return hasAllow(r) && (withinPaths(r, p) || r.allowed.Equal(p.allowed))
	}, true, true},
	{"client_cert", requiresClientCert, func(r, _ *route) bool { return requiresClientCert(r) }, false, true},
	{"rate", hasRate, func(r, p *route) bool {
		return hasRate(r) && (withinPaths(r, p) || r.Rate == p.Rate)
	}, true, true},
	{"users", hasUsers, func(r, p *route) bool {
		return hasUsers(r) && (withinPaths(r, p) || r.Users == p.Users)
	}, true, true},
	{"answer", deniesAccess, replacesRoute, false, true},
	{"", hasOtherRules, replacesRoute, false, false},
}

// hasOtherRules reports whether a route without a farm does something other than access control.
// A response for all remaining requests does not count: other routes are meant to precede it.
func hasOtherRules(r *route) bool {
	if r.isTerminal {
		return r.Farm == "" && !r.matchesAllPaths()
	}
	other := r.Rules
	other.Allow, other.Deny, other.ClientCert, other.Rate, other.Users = nil, nil, false, Rate{}, ""
	other.Inherit = InheritDefault
	return r.Redirect != "" || !other.IsZero()
}

// replacesRoute reports whether r replaces p, a route without a farm, for some hosts or ports.
func replacesRoute(r, p *route) bool {
	restricts := hasAllow(r) || hasUsers(r) || requiresClientCert(r)
	return samePaths(r, p) && (restricts || r.Farm == "" && r.isTerminal == p.isTerminal)
}

// stillApplies reports whether requests matching r still get p's rule or a deliberate replacement.
func (k auditKind) stillApplies(r, p *route) bool {
	return r == p || r.Inherit == InheritNothing || k.preserves(r, p)
}

// accessAudit is the state of one call of Bypasses.
type accessAudit struct {
	site           *site
	solver         when.Solver
	conditions     map[*route]*when.Condition // see matchCondition
	pathConditions map[*route]*when.Condition
	found          []Bypass // for the current route
}

// bypassQuery asks whether requests that meet a condition reach servedBy without a rule of
// protected.
type bypassQuery struct {
	kind                auditKind
	protected, servedBy *route // servedBy is nil for the local origin
	listener            Listener
	host                string // a host name, a wildcard or "" for any host
	condition           *when.Condition
	otherHostOrPort     bool // see Bypass.Elsewhere
}

// checkShadowing looks for requests of p that match o first and so lose a rule.
func (a *accessAudit) checkShadowing(p, o *route, kinds []auditKind) {
	for _, k := range kinds {
		replaces := k.replaceable && k.isSet(o) && compareNarrowness(o, p) > 0
		if o.Farm == "" && !replaces || k.stillApplies(o, p) || k.inheritable && o.Inherit == InheritAccess {
			continue
		}
		for _, l := range a.listenersOf(p, o) {
			for _, host := range commonHosts(p, o) {
				// A narrower route is a deliberate exception to a response or a header. It may be
				// one to an access rule too, but that has to be declared.
				overtakes := hostRank(o, host) > hostRank(p, host) && (compareNarrowness(o, p) <= 0 || p.isDenyRule)
				if k.inheritable && routePrecedes(o, p, host) || overtakes || isExceptionTo(o, p, host) {
					// initialGoals adds the host.
					both := when.All(a.pathCondition(p), a.pathCondition(o))
					a.runQuery(bypassQuery{k, p, o, l, host, both, false})
				}
			}
		}
	}
}

// checkOtherHostsAndPorts looks for requests that differ from those of p only in host or port and
// reach the same farm. Routes for entirely different hosts are other sites, and do not count.
func (a *accessAudit) checkOtherHostsAndPorts(p *route, kinds []auditKind) {
	if len(p.Host)+len(p.Listen) == 0 {
		return
	}
	farms, fallback := a.site.Routes.farmsOf(p), a.site.defaultOrigin
	slices.Sort(farms)
	others := slices.DeleteFunc(a.site.Routes.scopes().overlapping(p), func(o *route) bool {
		_, found := slices.BinarySearch(farms, o.Farm)
		return !found
	})
	for _, l := range a.listenersOf() {
		if l.ToHTTPS && !a.mayBeHTTPS(l) {
			continue
		}
		outside := pathCondition(p)
		if p.listensOn(l.Port) {
			outside = when.All(outside, when.Not(hostsCondition(p)))
		}
		for _, k := range kinds {
			if !k.inheritable {
				continue
			}
			if fallback != nil && (slices.Contains(farms, fallback.Farm) || p.Farm == "" && farms == nil) {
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

// mayBeHTTPS reports whether requests on a listener can escape a redirect to HTTPS.
func (a *accessAudit) mayBeHTTPS(l Listener) bool {
	return l.TLS || l.BehindTLS || len(a.site.Trusted) > 0
}

// listenersOf returns the listeners on which clients can reach all the given routes.
func (a *accessAudit) listenersOf(routes ...*route) []Listener {
	all := slices.Clone(a.site.Listeners)
	if len(all) == 0 {
		all = []Listener{{Port: 80}}
	}
	return slices.DeleteFunc(all, func(l Listener) bool {
		return l.NoClients || slices.ContainsFunc(routes, func(r *route) bool { return !r.listensOn(l.Port) })
	})
}

// runQuery records a bypass if it finds a request that satisfies the query.
func (a *accessAudit) runQuery(pr bypassQuery) {
	b := Bypass{Route: pr.protected.index, By: -1, Elsewhere: pr.otherHostOrPort, Inheritable: pr.kind.inheritable}
	if pr.servedBy != nil {
		b.By = pr.servedBy.index
	}
	settings := settingsOf(pr.kind, pr.protected)
	if len(settings) == 0 {
		return // the route's rules are empty
	}
	known := slices.IndexFunc(a.found, func(o Bypass) bool {
		return o.By == b.By && o.Elsewhere == b.Elsewhere && o.Inheritable == b.Inheritable
	})
	isOther := func(o Bypass) bool { return !o.Inheritable }
	if len(a.found) == maxBypasses || isOther(b) && slices.ContainsFunc(a.found, isOther) ||
		known >= 0 && slices.Contains(a.found[known].Settings, settings[0]) {
		return
	}
	req, verdict := a.findRequest(pr)
	switch {
	case verdict == when.Impossible:
	case known >= 0:
		a.found[known].Settings = append(a.found[known].Settings, settings...)
	default:
		b.Settings, b.Example, b.Unproven = settings, describeRequest(req, pr.listener), verdict == when.Unknown
		a.found = append(a.found, b)
	}
}

// settingsOf returns the names of the settings of a kind that a route has.
func settingsOf(k auditKind, r *route) (names []string) {
	var responses ResponseRules
	if r.Responses != nil {
		responses = *r.Responses
	}
	for name, isSet := range map[string]bool{
		"redirect": r.Redirect != "", "answer": r.Answer != 0 && r.Redirect == "",
		"max_body": hasMaxBody(r), "response_head": hasResponseHead(r), "buffer": hasBuffer(r),
		"request_headers": len(r.RequestFields) > 0, "response_headers": len(r.ResponseFields) > 0,
		"error_pages": responses.ErrorPages != nil, "intercept_errors": responses.InterceptErrors != nil,
		"compress": responses.Compress != nil, "compress_types": responses.CompressTypes != nil,
		"compress_min_size": responses.CompressMinSize != 0,
	} {
		if isSet {
			names = append(names, name)
		}
	}
	if slices.Sort(names); k.inheritable {
		return []string{k.setting}
	}
	return names
}

func (a *accessAudit) findRequest(pr bypassQuery) (req *when.Request, verdict when.Verdict) {
	goals, hints := a.initialGoals(pr)
	for range maxSolverAttempts {
		if req, verdict = a.solver.Solve(when.All(goals...), hints); verdict != when.Found {
			return req, verdict
		}
		path := req.Path
		ls := a.site.Routes.find(nil, routeSearch{port: pr.listener.Port, host: req.Host, req: req}, path, 0)
		req.Path = path
		obstacle := a.findObstacle(pr, ls)
		if obstacle == nil {
			if pr.servedBy != nil && !slices.Contains(ls, pr.servedBy) {
				break // a route with path parameters, which matchCondition only approximates
			}
			return req, when.Found
		}
		goals = append(goals, when.Not(a.blockedBy(obstacle, pr, req.Host)))
	}
	return req, when.Unknown
}

// blockedBy returns the condition that an obstacle prevents the bypass. A redirect or response does
// so only if no inheriting route serves the request first.
func (a *accessAudit) blockedBy(obstacle *route, pr bypassQuery, host string) *when.Condition {
	all := []*when.Condition{a.matchCondition(obstacle)}
	if pr.servedBy != nil && pr.servedBy.isTerminal && isExceptionTo(pr.servedBy, obstacle, host) {
		// The exception has failed because another route of the same list matches before it.
		var earlier []*when.Condition
		for _, r := range a.site.Routes.list() {
			if r.isTerminal && !r.isDenyRule && r.listensOn(pr.listener.Port) &&
				hostRank(r, host) == hostRank(obstacle, host) && routePrecedes(r, pr.servedBy, host) {
				earlier = append(earlier, a.matchCondition(r))
			}
		}
		return when.All(all[0], when.Any(earlier...))
	}
	if !obstacle.isTerminal || obstacle.Farm != "" || deniesAccess(obstacle) || !pr.kind.inheritable || pr.servedBy == nil {
		return all[0]
	}
	if pr.kind.stillApplies(obstacle, pr.protected) && pr.servedBy.Farm != "" {
		return all[0] // an inheriting route would get the rule from it
	}
	for _, r := range a.site.Routes.scopes().overlapping(obstacle) {
		if r.Farm == "" || r.Inherit != InheritAccess || !r.listensOn(pr.listener.Port) {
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
func (a *accessAudit) findObstacle(pr bypassQuery, ls matchedRoutes) *route {
	served, reached := false, false
	for _, r := range ls {
		inherits := r.Inherit == InheritAccess && r.Farm != "" && pr.kind.inheritable && pr.servedBy != nil
		switch {
		case pr.otherHostOrPort && r.Redirect == RedirectHTTPS && !a.mayBeHTTPS(pr.listener):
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
	// The rule survives its replacement if an inheriting route has replaced that in turn.
	if slices.Contains(slices.Collect(ls.inEffect(pr.kind.isSet)), pr.protected) {
		inheritor := ls.first(func(r *route) bool { return pr.kind.isSet(r) && r.keepsUnrelatedRules() })
		return cmp.Or(inheritor, pr.protected)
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
	if l := pr.listener; l.TLS || l.BehindTLS || l.ToHTTPS && pr.otherHostOrPort {
		goals = append(goals, overHTTPS)
	}
	if a.site.StatusPath != "" {
		goals = append(goals, when.Not(prefixCondition(urlpath.Normalize(a.site.StatusPath))))
	}
	if pr.kind.setting == "allow" && len(pr.protected.Allow) > 0 && len(pr.protected.Allow) <= maxSolvedNetworks {
		goals = append(goals, when.Not(when.ClientIn(pr.protected.Allow)))
	}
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
	hints["host"] = []string{strings.Replace(cmp.Or(pr.host, "example.com"), "*", "www", 1), "192.0.2.1"}
	if pr.otherHostOrPort && pr.host == "" && len(pr.protected.Host) > 0 || pr.servedBy == nil {
		hints["host"] = []string{"192.0.2.1"}
	}
	prefix := max(pr.protected.prefix, by.prefix) // one begins with the other
	hints["path"] = []string{cmp.Or(prefix, "/"), prefix + "/x"}
	sample := strings.NewReplacer("*", "x", "?", "x")
	for _, f := range slices.Concat(pr.protected.files, by.files) {
		hints["path"] = append(hints["path"], urlpath.Normalize(prefix+"/"+sample.Replace(f)))
	}
	return goals, hints
}

// matchCondition returns the condition that a request matches the route, apart from its port.
func (a *accessAudit) matchCondition(r *route) *when.Condition {
	if a.conditions[r] == nil {
		a.conditions[r] = when.All(hostsCondition(r), a.pathCondition(r))
	}
	return a.conditions[r]
}

func (a *accessAudit) pathCondition(r *route) *when.Condition {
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

// AccessDigests returns a digest of the access rules for each farm that clients can reach through
// the site. The digest is 0 for a farm without rules. Agents compare digests to find a host that
// serves what another host protects.
//
// Digests are sent to other hosts, so they must not reveal secrets. They do not depend on
// passwords or on the values with which conditions compare headers, cookies and the query, and
// they are too short to identify a path or a network. They also ignore port numbers and file
// names, which may differ between hosts with the same rules.
func (s *Site) AccessDigests() map[string]uint16 {
	if !slices.ContainsFunc(s.Listeners, func(l Listener) bool { return !l.NoClients }) {
		return nil
	}
	rules := map[string][]string{}
	fallback := newSite(s).defaultOrigin
	everything := &route{hostNames: []string{""}}
	if slices.ContainsFunc(s.Routes.list(), func(r *route) bool { return r.isTerminal && routeCovers(r, everything) }) {
		fallback = nil
	}
	if fallback != nil {
		rules[fallback.Farm] = nil
	}
	for _, r := range s.Routes.list() {
		if _, known := rules[r.Farm]; r.Farm != "" && !known {
			rules[r.Farm] = nil
		}
		rule := r.accessOutline()
		if rule == "" {
			continue
		}
		farms := s.Routes.farmsOf(r)
		if fallback != nil && r.Farm == "" && farms == nil {
			farms = []string{fallback.Farm}
		}
		for _, farm := range farms {
			rules[farm] = append(rules[farm], rule)
		}
	}
	digests := map[string]uint16{}
	for farm, list := range rules {
		if digests[farm] = 0; slices.ContainsFunc(list, func(rule string) bool { return rule[0] == '+' }) {
			sum := sha256.Sum256(fmt.Append(nil, slices.Sorted(slices.Values(list))))
			digests[farm] = max(1, binary.BigEndian.Uint16(sum[:]))
		}
	}
	return digests
}

// accessOutline describes the scope and the access rules of a route. It begins with + for a route
// that restricts access and with - for one that only opens. It is "" for all other routes.
func (r *route) accessOutline() string {
	b := []byte("+")
	if !deniesAccess(r) && !hasAllow(r) && !hasDeny(r) && !requiresClientCert(r) && !hasRate(r) && !hasUsers(r) {
		if r.Inherit != InheritNothing {
			return ""
		}
		b[0] = '-'
	}
	b = fmt.Appendln(b, len(r.Listen) > 0, slices.Sorted(slices.Values(r.hosts())), r.prefix,
		slices.Sorted(slices.Values(r.files)), deniesAccess(r), r.ClientCert, r.Rate, hasUsers(r),
		r.Inherit == InheritNothing, r.allowed.Checksum(), r.denied.Checksum())
	if r.when != nil {
		b = r.when.AppendOutline(b)
	}
	return string(b)
}
