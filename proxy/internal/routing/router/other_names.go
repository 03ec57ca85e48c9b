package router

import (
	"fmt"
	"slices"
	"strings"

	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/when"
)

// Most applications serve their pages under any host, so a rule for a site's name would be useless if
// a route without a host led to the same farm. Requests for an IP address therefore get the rules of
// the farm's guarded names. An unlisted name may be a public site of the same application, so it gets
// them only if the routes are known to list every real name. Otherwise the audit reports it, and
// the operator has to decide.

// maxGuardedNames bounds the work for one request. A farm with more refuses other names altogether.
const maxGuardedNames = 64

// indexGuardedNames sets t.guardedNames.
func (t *Table) indexGuardedNames() {
	servesOtherNames := func(r *Route) bool { return r.Farm != "" && len(r.Host) == 0 && !r.NoInherit }
	if !t.HasOrigin && !slices.ContainsFunc(t.Routes.All(), servesOtherNames) {
		return
	}
	t.guardedNames = map[string][]string{}
	for _, r := range t.Routes.All() {
		refusesSomebody := func(k auditKind) bool { return !r.rules[k].Has(filter.CountsRequests) }
		if len(r.Host) == 0 || !slices.ContainsFunc(guardKindsOf(r), refusesSomebody) {
			continue
		}
		name, farms := r.hosts()[0], t.Routes.farmsOf(r)
		if t.HasOrigin {
			farms = append(farms, t.OriginFarm)
		}
		for _, farm := range farms {
			if names := t.guardedNames[farm]; len(names) <= maxGuardedNames && !slices.Contains(names, name) {
				t.guardedNames[farm] = append(names, name)
			}
		}
	}
}

// isOtherName reports whether a request that r serves gets the rules of the guarded names.
func (t *Table) isOtherName(r *Route, host string) bool {
	return len(t.guardedNames) > 0 && len(r.Host) == 0 && r.HostRegex == "" &&
		(t.ListsAllNames || isAddress(host)) && !t.Routes.listsHost(host)
}

// isAddress reports whether a normalized host is an IP address, or missing.
func isAddress(host string) bool {
	return strings.Contains(host, ":") || strings.Trim(host, "0123456789.") == ""
}

// listsHost reports whether some route has the host, or a wildcard for it.
func (rs *Routes) listsHost(host string) bool {
	for _, hs := range rs.byPort {
		if hs.lists(host) {
			return true
		}
	}
	return rs.anyPort.lists(host)
}

func (hs *hostRoutes) lists(host string) bool {
	for domain := host; domain != ""; {
		_, domain, _ = strings.Cut(domain, ".")
		if hs.wildcard[domain] != nil {
			return true
		}
	}
	return hs.exact[host] != nil
}

// appendRulesOfNames appends the rules that protect the target under the guarded names of a farm.
func (a Arrival) appendRulesOfNames(rules []*filter.Rule, farm string) (_ []*filter.Rule, err error) {
	names := a.table.guardedNames[farm]
	if len(names) > maxGuardedNames {
		return nil, failure.New(failure.ClientNotAllowed, fmt.Errorf("no route lists the host, and more than %d "+
			"names of the farm have access rules: add a route for it", maxGuardedNames))
	}
	a.access = nil // a route without a host replaces no rule of a name
	for i := 0; i < len(names) && err == nil; i++ {
		a.search.host = names[i]
		rules, err = a.appendRulesOfHost(rules, farm)
	}
	return rules, err
}

// passesByOtherName reports whether a request that gets around a rule of p would be stopped if the
// routes were known to list every name, or has only avoided host_regex. A rate limit keeps nobody
// out. farm is as in isStoppedAtDestination.
func (a *accessAudit) passesByOtherName(req *when.Request, l Listener, p *Route, k auditKind, farm string) bool {
	rule := p.rules[k]
	if !isForSomeNames(p) || !p.listensOn(l.Port) || rule.Has(filter.CountsRequests) {
		return false
	}
	if p.HostRegex != "" {
		via, _ := a.route(req, l).Split()
		return via.Terminal() == nil || !isForSomeNames(via.Terminal())
	}
	closed := *a.table
	closed.ListsAllNames = true
	return closed.isStoppedAtDestination(req, l, a.route(req, l), rule, farm)
}

func isForSomeNames(r *Route) bool { return len(r.Host) > 0 || r.HostRegex != "" }

// checkUnlistedNames looks for unlisted names that get around a hidden path or a rule with
// host_regex. A listed name may: that is no access rule, or the pattern tells the sites apart. others
// are the routes that lead to p's farms, and mayFallBack says that the local origin serves one too.
func (a *accessAudit) checkUnlistedNames(p *Route, l Listener, others []*Route, mayFallBack bool) {
	if !isForSomeNames(p) || (p.HostRegex == "" && !hidesPath(p)) {
		return
	}
	anyHost, names := p.withoutHostRegex(), hostsCondition(p)
	if anyHost.Answer >= 400 && anyHost.matchesAllPaths() { // it only turns those names away
		return
	}
	if p.HostRegex != "" {
		names = when.All(names, when.Matches("host", p.HostRegex))
	}
	outside := when.All(pathCondition(anyHost), when.Not(names))
	for _, k := range guardKindsOf(p) {
		try := func(o *Route, condition *when.Condition) {
			if b, ok := a.findBypass(bypassQuery{k, p, o, l, "", condition, true}); ok && b.OtherName {
				a.record(b)
			}
		}
		if mayFallBack {
			try(nil, outside)
		}
		for _, o := range others {
			if !isForSomeNames(o) && o.listensOn(l.Port) && !k.stillApplies(o, p) {
				try(o, when.All(outside, a.matchCondition(o)))
			}
		}
	}
}

// withoutHostRegex returns a copy of r whose condition omits host_regex.
func (r *Route) withoutHostRegex() *Route {
	c := *r
	c.HostRegex, c.When, c.when = "", r.ownCondition, nil
	c.To, c.Redirect = "", ""
	if _, err := c.compileRegex(); err == nil && c.When != "" {
		c.when, _ = when.Compile(c.When) // it is a part of r's
	}
	return &c
}

// exampleOtherHosts returns hosts with which a client may reach the routes without a host: some names
// that have no farm of their own, and one that no route lists.
func (t *Table) exampleOtherHosts() (hosts []string) {
	for _, r := range t.Routes.All() {
		for _, host := range sampleHosts(r) {
			if r.isTerminal || !t.ListsAllNames || len(hosts) == maxScannedHosts || slices.Contains(hosts, host) {
				continue
			}
			routing, _ := t.Routes.find(nil, routeSearch{host: host, prefixOnly: true, skip: testsRequest}, "/", 0).Split()
			if via := routing.Terminal(); via == nil || len(via.Host) == 0 {
				hosts = append(hosts, host)
			}
		}
	}
	return append(hosts, "other.example")
}

func testsRequest(r *Route) bool { return r.when != nil || len(r.Files) > 0 }
