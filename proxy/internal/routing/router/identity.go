package router

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/header"
	"backhand/proxy/internal/routing/filter/template"
	"backhand/proxy/route"
)

// An identity header carries {user}, {client_subject}, {client_cert} or a value from forward_auth.
// Members trust it, so clients must not send it to any route of its virtual host, or of another
// virtual host that leads to the same farm.

// IdentityHeaders lists the headers that clients cannot send to one virtual host, in lower case.
type IdentityHeaders struct {
	Own []string // removed before routing
	// All is removed before admission. It adds the copy_headers of unrelated virtual hosts.
	All []string
}

// IdentityIndex finds the identity headers of a request.
type IdentityIndex struct {
	routes *Routes
	byHost map[virtualHost]*IdentityHeaders
	tested map[int]string // by route index, an identity header that the condition reads
}

// virtualHost stands for the requests that the same lists of routes match.
type virtualHost struct {
	port uint16 // 0: a port that no route names
	host string // see coveringHosts
}

// Find returns the identity headers for a port and a normalized host name, or nil.
func (ix *IdentityIndex) Find(port uint16, host string) *IdentityHeaders {
	if !ix.routes.NamesPort(port) {
		port = 0
	}
	for h := range coveringHosts(host) {
		if found, ok := ix.byHost[virtualHost{port, h}]; ok {
			return found
		}
	}
	return nil
}

// IdentityConditions implements [backhand/proxy.Settings.IdentityConditions].
func (t *Table) IdentityConditions() map[int]string {
	if ix := t.IndexIdentities(); ix != nil {
		return ix.tested
	}
	return nil
}

// IndexIdentities returns nil if no route has an identity header.
func (t *Table) IndexIdentities() *IdentityIndex {
	var copied []string
	for _, r := range t.Routes.All() {
		copied = addNames(copied, copiedHeaders(r))
	}
	byRoute, byFarm := t.findIdentityHeaders(copied)
	if len(byRoute) == 0 {
		return nil
	}
	for _, r := range append(slices.Clip(t.Routes.all), t.originRoute) {
		if r == nil {
			continue
		}
		for _, farm := range t.farmsReachedBy(r) {
			byRoute[r] = addNames(byRoute[r], byFarm[farm])
		}
		if r.ForwardAuth != nil {
			byRoute[r] = addNames(byRoute[r], byFarm[r.ForwardAuth.Farm])
		}
	}
	ix := &IdentityIndex{t.Routes, map[virtualHost]*IdentityHeaders{}, map[int]string{}}
	copied = slices.DeleteFunc(copied, isNeededFromClients)
	for v, routes := range t.virtualHosts() {
		var own []string
		for _, r := range routes {
			own = addNames(own, byRoute[r])
		}
		ix.byHost[v] = nil
		if len(own)+len(copied) > 0 {
			ix.byHost[v] = &IdentityHeaders{own, addNames(slices.Clip(copied), own)}
		}
		isOwn := func(name string) bool { return filter.HasName(own, []byte(name)) }
		for _, r := range routes {
			if name := r.when.FindHeader(isOwn); name != "" {
				ix.tested[r.index] = max(ix.tested[r.index], name) // the hosts are in random order
			}
		}
	}
	return ix
}

// findIdentityHeaders returns the identity headers that each route sets and each farm receives.
// copied lists the copy_headers of all routes.
func (t *Table) findIdentityHeaders(copied []string) (map[*Route][]string, map[string][]string) {
	byRoute, byFarm := map[*Route][]string{}, map[string][]string{}
	add := func(r *Route, names []string, findFarms func(*Route) []string) {
		names = slices.DeleteFunc(names, isNeededFromClients)
		if len(names) == 0 {
			return
		}
		byRoute[r] = addNames(byRoute[r], names)
		for _, farm := range findFarms(r) {
			byFarm[farm] = addNames(byFarm[farm], names)
		}
	}
	for _, r := range t.Routes.All() {
		add(r, append(copiedHeaders(r), derivedHeaders(r.RequestFields, copied)...), t.farmsWithHeadersOf)
		if a := r.ForwardAuth; a != nil {
			add(r, derivedHeaders(a.RequestFields, copied), func(*Route) []string { return []string{a.Farm} })
		}
	}
	return byRoute, byFarm
}

// farmsWithHeadersOf returns the farms that may receive the headers that r sets.
func (t *Table) farmsWithHeadersOf(r *Route) (farms []string) {
	serving := t.Routes.servingRoutes(r)
	possible := t.Routes.farmsOf(r) // without the routes that others shadow
	for _, forwarder := range serving {
		if slices.Contains(possible, forwarder.Farm) {
			farms = append(farms, t.farmsReachedBy(forwarder)...)
		}
	}
	servesAll := func(forwarder *Route) bool { return routeCovers(forwarder, r) }
	if t.HasOrigin && !r.isTerminal && !slices.ContainsFunc(serving, servesAll) {
		farms = append(farms, t.OriginFarm)
	}
	return farms
}

func copiedHeaders(r *Route) (names []string) {
	if r.ForwardAuth != nil {
		for _, name := range r.ForwardAuth.CopyHeaders {
			names = append(names, strings.ToLower(name))
		}
	}
	return names
}

// derivedHeaders returns the names of the header rules whose value contains an identity.
func derivedHeaders(fields []route.Field, copied []string) (names []string) {
	isCopied := func(p template.Part) bool {
		return p.Placeholder == template.Header && filter.HasName(copied, []byte(p.Text))
	}
	for _, f := range fields {
		rule, _ := header.Compile(header.Field(f), false) // Compile has validated it
		if value := rule.Template(); value.HasIdentity() || slices.ContainsFunc(value, isCopied) {
			names = append(names, strings.ToLower(f.Name))
			if strings.EqualFold(f.Name, "client-cert") { // RFC 9440, section 2.4
				names = append(names, "client-cert-chain")
			}
		}
	}
	return names
}

// isNeededFromClients reports whether HTTP gives a header a meaning of its own. Without
// Authorization, Cookie or Host, for example, no client could log in.
func isNeededFromClients(name string) bool {
	id := h1.IDOf(name)
	return id != h1.Unknown && id != h1.XForwardedOther
}

// addNames appends the names that list does not have yet.
func addNames(list, names []string) []string {
	for _, name := range names {
		if !slices.Contains(list, name) {
			list = append(list, name)
		}
	}
	return list
}

// virtualHosts yields each virtual host with the routes that its requests may match. The slice is
// reused.
func (t *Table) virtualHosts() iter.Seq2[virtualHost, []*Route] {
	lists, hosts := map[virtualHost][]*Route{}, map[string]bool{"": true}
	for _, r := range t.Routes.all {
		ports := r.Listen
		if len(ports) == 0 {
			ports = []uint16{0}
		}
		for _, host := range r.hosts() {
			for _, port := range ports {
				v := virtualHost{port, strings.TrimPrefix(host, "*")}
				lists[v], hosts[v.host] = append(lists[v], r), true
			}
		}
	}
	return func(yield func(virtualHost, []*Route) bool) {
		var routes []*Route
		for _, port := range slices.AppendSeq([]uint16{0}, maps.Keys(t.Routes.byPort)) {
			for host := range hosts {
				v := virtualHost{port, host}
				routes = t.appendRoutesOf(routes[:0], v, lists)
				if !yield(v, routes) {
					return
				}
			}
		}
	}
}

// appendRoutesOf visits the lists in the order of Routes.find, until no request can get further.
// Behind the routes that serve all requests, only those with a rule to inherit count.
func (t *Table) appendRoutesOf(routes []*Route, v virtualHost, lists map[virtualHost][]*Route) []*Route {
	isServed, inherits := false, false
	for _, port := range slices.Compact([]uint16{v.port, 0}) {
		for host := range coveringHosts(v.host) {
			onlyGuards := isServed
			for _, r := range lists[virtualHost{port, host}] {
				if onlyGuards && guardKindsOf(r) == nil {
					continue
				}
				routes = append(routes, r)
				isServed = isServed || (r.isTerminal && r.matchesAllPaths())
				inherits = inherits || (r.isTerminal && r.inherits())
			}
			if isServed && !inherits {
				return routes
			}
		}
	}
	if !isServed && t.originRoute != nil {
		routes = append(routes, t.originRoute)
	}
	return routes
}
