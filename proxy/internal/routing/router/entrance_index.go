package router

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	"backhand/proxy/internal/routing/filter/rewrite"
)

// entrance is a route by which requests reach a farm, directly or as a fallback.
type entrance struct {
	*Route
	farm       string
	isFallback bool
	order      int // of the routes and their farms
}

// entranceIndex finds the entrances to a destination for the access audit. It reuses scopeIndex,
// with the farm as the first segment of the path.
type entranceIndex struct {
	groups []*entranceGroup
	scopes scopeIndex // a scope has the index of its group
	// directories holds only the scopes of the rewrites into a directory.
	directories scopeIndex
}

// entranceGroup holds the entrances with the same hosts, destination scope and kinds of rules.
// The audit can often rule out all of them at once.
type entranceGroup struct {
	members []entrance
	views   []entranceView
	// differing is the bit set of the kinds of access rules whose value differs between members.
	differing uint64
	// The last argument and result of matchesAllMembers.
	lastGuard *Route
	isMatched bool
}

// entranceView sorts the members of a group by one part of the fixed text of their targets. Two
// templates can give the same URL only if the key of one begins with the key of the other.
type entranceView struct {
	keyOf  func(rewrite.Literals) string
	sorted []keyedEntrance
}

type keyedEntrance struct {
	key string
	entrance
}

func (a *accessAudit) indexEntrances() {
	routes := slices.Clone(a.table.Routes.All())
	if len(a.table.Fallbacks) == 0 && !slices.ContainsFunc(routes, (*Route).rewrites) {
		return
	}
	if a.table.originRoute != nil {
		routes = append(routes, a.table.originRoute)
	}
	var scopes []*Route
	ix := &a.entrances
	byKey := map[string]*entranceGroup{}
	order := 0
	for _, r := range routes {
		if r.Farm == "" || r.NoInherit {
			continue
		}
		for i, farm := range a.table.farmsReachedBy(r) {
			scope := destinationScope(r, r, farm)
			key := fmt.Sprintf("%q %q %d %q %q", scope.prefix, r.hosts(), r.kinds, r.ownCondition, r.files)
			if byKey[key] == nil {
				byKey[key], scope.index = &entranceGroup{}, len(scopes)
				scopes, ix.groups = append(scopes, scope), append(ix.groups, byKey[key])
			}
			order++
			byKey[key].add(entrance{r, farm, i >= len(r.farms), order})
		}
	}
	for _, group := range ix.groups {
		group.buildViews()
	}
	ix.scopes = newScopeIndex(scopes)
	ix.directories = newScopeIndex(slices.DeleteFunc(scopes, func(scope *Route) bool {
		return !slices.ContainsFunc(ix.groups[scope.index].members, entrance.entersDirectory)
	}))
}

func literalsOf(r *Route) rewrite.Literals {
	if r.template == nil {
		return rewrite.Literals{}
	}
	return r.template.Literals()
}

// buildViews sorts the members by the beginning of the path, by its end, and by each query argument
// of the first member.
func (g *entranceGroup) buildViews() {
	g.views = []entranceView{
		{keyOf: func(l rewrite.Literals) string { return l.Head }},
		{keyOf: func(l rewrite.Literals) string {
			tail := []byte(l.Tail)
			slices.Reverse(tail)
			return string(tail)
		}},
	}
	for _, argument := range literalsOf(g.members[0].Route).Arguments {
		name, _, _ := strings.Cut(argument, "=")
		g.views = append(g.views, entranceView{keyOf: func(l rewrite.Literals) string {
			i := slices.IndexFunc(l.Arguments, func(a string) bool { return strings.HasPrefix(a, name+"=") })
			if i < 0 || l.AddsQuery {
				return ""
			}
			return l.Arguments[i] + "&"
		}})
	}
	for _, o := range g.members {
		text := literalsOf(o.Route)
		for i, v := range g.views {
			g.views[i].sorted = append(v.sorted, keyedEntrance{v.keyOf(text), o})
		}
	}
	for _, v := range g.views {
		slices.SortFunc(v.sorted, func(a, b keyedEntrance) int { return strings.Compare(a.key, b.key) })
	}
}

func (g *entranceGroup) add(o entrance) {
	g.members = append(g.members, o)
	for k, rule := range o.rules {
		if rule != nil && rule.Access && !auditKind(k).hasSameRule(o.Route, g.members[0].Route) {
			g.differing |= 1 << k
		}
	}
}

// destinationScope returns a route whose hosts and path stand for the destinations, on a farm, of
// the requests that r matches and forwarder serves.
func destinationScope(r, forwarder *Route, farm string) *Route {
	scope, _ := targetScope(r, forwarder)
	return &Route{prefix: fmt.Sprintf("/%x%s", farm, scope), hostNames: commonHosts(r, forwarder)}
}

// findEntrances returns, in order, the entrances that may bypass the rules by which p protects the
// destinations of forwarder.
func (a *accessAudit) findEntrances(p, forwarder *Route, kinds []auditKind) (found []entrance) {
	text := literalsOf(forwarder)
	var scopes []*Route
	for _, farm := range forwarder.farms {
		scopes = append(scopes, a.entrances.scopes.overlapping(destinationScope(p, forwarder, farm))...)
	}
	for _, scope := range scopes {
		group := a.entrances.groups[scope.index]
		if slices.ContainsFunc(kinds, func(k auditKind) bool { return a.mayBypass(group, guard{p, forwarder, k}) }) {
			found = group.appendCompatible(found, text)
		}
	}
	slices.SortFunc(found, func(a, b entrance) int { return a.order - b.order })
	return found
}

// entersDirectory reports whether the route sends all paths of its hosts into one directory.
func (r *Route) entersDirectory() bool { return r.prefix == "" && r.rewrites() && r.targetDir != "" }

// findEntrancesOfOtherSites is like findEntrances, for hosts that p does not have. Members usually
// tell such sites apart by the Host header. But if a site is rewritten into a directory, they
// probably have one tree of files for all sites.
func (a *accessAudit) findEntrancesOfOtherSites(p, forwarder *Route) (found []entrance) {
	index := a.entrances.scopes
	dir, _ := targetScope(p, forwarder)
	if !forwarder.entersDirectory() {
		index = a.entrances.directories
	}
	if dir == "" || (!admitsKnownClients(p) && !deniesAccess(p) && p.Deny == nil) {
		return nil
	}
	for _, farm := range forwarder.farms {
		own := destinationScope(p, forwarder, farm)
		for _, scope := range index.overlapping(&Route{prefix: own.prefix, hostNames: []string{""}}) {
			for _, o := range a.entrances.groups[scope.index].members {
				// Public sites in one directory are tenants of an application that reads the Host header.
				areTenants := !p.matchesAllPaths() && o.entersDirectory() && forwarder.entersDirectory() && o.targetDir == forwarder.targetDir
				if !areTenants && (forwarder.entersDirectory() || o.entersDirectory()) && !overlapOnAnyPort(own, scope) {
					found = append(found, o)
				}
			}
		}
	}
	return found
}

// mayBypass reports whether checkEntrance has to examine the members of a group.
func (a *accessAudit) mayBypass(group *entranceGroup, g guard) bool {
	o := group.members[0].Route
	p := g.route
	k := g.kind
	hasSameHosts := slices.Equal(p.hosts(), o.hosts()) && slices.Equal(g.forwarder.hosts(), o.hosts())
	isOneSite := hasSameHosts && len(a.table.Routes.byPort) == 0
	switch {
	case (hidesPath(p) || isOneSite) && (p.Farm == "" || hostsWithRulesOf(p, g.forwarder) != nil):
		return false
	case !refusesPath(p) && k.isSet(o) && group.differing&(1<<k) == 0 && k.hasSameRule(o, p):
		return false
	}
	return !g.isOverriddenBy(o, o) &&
		!((isOneSite || len(p.Host)+len(p.Listen) == 0) && a.matchesEveryAlias(g, o) && a.matchesAllMembers(p, group))
}

// matchesAllMembers reports whether matchesEveryAlias holds for the whole group if it holds for one
// member.
func (a *accessAudit) matchesAllMembers(p *Route, group *entranceGroup) bool {
	if group.lastGuard != p {
		group.lastGuard, group.isMatched = p, !slices.ContainsFunc(group.members, func(o entrance) bool {
			return !a.matchesEveryAlias(guard{route: p, forwarder: o.Route}, o.Route)
		})
	}
	return group.isMatched
}

// appendCompatible appends the members that may give the same URL as a target with the given text,
// according to the view that leaves the fewest.
func (g *entranceGroup) appendCompatible(found []entrance, text rewrite.Literals) []entrance {
	var best [][]keyedEntrance
	fewest := len(g.members) + 1
	for _, v := range g.views {
		position := func(key string) int {
			return sort.Search(len(v.sorted), func(i int) bool { return v.sorted[i].key >= key })
		}
		key := v.keyOf(text)
		longer := v.sorted[position(key):]
		longer = longer[:sort.Search(len(longer), func(i int) bool { return !strings.HasPrefix(longer[i].key, key) })]
		runs, count := [][]keyedEntrance{longer}, len(longer)
		for n := range len(key) {
			equal := v.sorted[position(key[:n]):position(key[:n]+"\x00")]
			runs, count = append(runs, equal), count+len(equal)
		}
		if count < fewest {
			best, fewest = runs, count
		}
	}
	for _, o := range slices.Concat(best...) {
		found = append(found, o.entrance)
	}
	return found
}
