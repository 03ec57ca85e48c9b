package config

import (
	"slices"
	"strings"

	"backhand/gossip/text/regex"
)

// Site is a group of host names that one farm serves. Names belong together if one route sends all
// their paths to the farm, or if they differ only by "www.".
type Site struct {
	// Names may have wildcards. A site whose route has no host has the names with an automatic
	// certificate that no other route takes, and its farm's check_host. It may have none.
	Names []string
	Farm  string
	// IsPart is set if the farm gets only some of the site's paths or clients.
	IsPart bool
	// Routes has the indexes in Config.Route of the site's routes to the farm. Those for all paths
	// come first, and have the site's chain, copies and sitemap. A host that only serves has none.
	Routes []int
}

// ExactNames returns the names that are no wildcards.
func (s *Site) ExactNames() []string {
	return slices.DeleteFunc(slices.Clone(s.Names), func(name string) bool { return name[0] == '*' })
}

// siteList builds Config.Sites.
type siteList struct {
	all       []Site
	positions map[siteKey]int
}

// siteKey has a name without "www.", or "" for the routes without host.
type siteKey struct{ name, farm string }

// add gives a route and its names to the farm's site that has one of the aliases, or to a new one.
func (l *siteList) add(route int, farm string, names, aliases []string) *Site {
	keyOf := func(name string) siteKey { return siteKey{strings.TrimPrefix(name, "www."), farm} }
	at := len(l.all)
	for _, name := range aliases {
		if i, ok := l.positions[keyOf(name)]; ok {
			at = min(at, i)
		}
	}
	if at == len(l.all) {
		l.all = append(l.all, Site{Farm: farm, IsPart: true})
	}
	for _, name := range slices.Concat(names, aliases) {
		l.positions[keyOf(name)] = at
	}
	s := &l.all[at]
	s.Names = append(s.Names, without(names, s.Names)...)
	if !slices.Contains(s.Routes, route) {
		s.Routes = append(s.Routes, route)
	}
	return s
}

// TakesAllPaths reports whether the route selects its requests only by their host and port.
func (r Route) TakesAllPaths() bool {
	return r.Path == "/" && len(r.Files) == 0 && !r.IsConditional()
}

// collectSites sets Config.Sites. All tables must have been read.
func (p *parser) collectSites() {
	l, isTaken := siteList{positions: map[siteKey]int{}}, map[string]bool{}
	for _, r := range p.cfg.Route {
		if r.TakesAllPaths() && (r.Farm != "" || r.Responds()) {
			for _, host := range r.Host {
				isTaken[host] = true
			}
		}
	}
	certified := slices.Concat(p.cfg.ACME.Names, p.cfg.ACME.DNS.Covered)
	certified = slices.DeleteFunc(certified, func(name string) bool { return isTaken[name] || name[0] == '*' })
	add := func(i int, farm string, hosts, aliases []string) *Site {
		if len(hosts) > 0 {
			return l.add(i, farm, hosts, aliases)
		}
		pattern, err := regex.Compile(p.cfg.Route[i].HostRegex)
		isOther := func(name string) bool { return isTaken[name] || err != nil || !pattern.MatchString(name) }
		names := slices.Concat(certified, without(p.findCheckHost(farm), certified))
		return l.add(i, farm, slices.DeleteFunc(names, isOther), []string{""})
	}
	for i, r := range p.cfg.Route {
		for _, farm := range r.Farms() {
			if r.TakesAllPaths() {
				s := add(i, farm, r.Host, slices.Concat(r.Host, peekHosts(p.dividedSites[p.routeTables[i]])))
				s.IsPart = s.IsPart && r.Split != nil
			}
		}
	}
	for i, r := range p.cfg.Route { // a narrower route does not join two sites
		for _, farm := range r.Farms() {
			for host := range slices.Chunk(r.Host, 1) {
				add(i, farm, host, host)
			}
			if len(r.Host) == 0 {
				add(i, farm, nil, nil)
			}
		}
	}
	for _, s := range p.cfg.Serve {
		if !slices.ContainsFunc(l.all, func(site Site) bool { return site.Farm == s.Farm }) {
			l.all = append(l.all, Site{Names: p.findCheckHost(s.Farm), Farm: s.Farm})
		}
	}
	p.cfg.Sites = l.all
}

// findCheckHost returns the check_host of a farm as a list, which is empty unless it names a site.
func (p *parser) findCheckHost(farm string) []string {
	text := ""
	if i := slices.IndexFunc(p.cfg.Serve, func(s Serve) bool { return s.Farm == farm }); i >= 0 {
		text = p.cfg.Serve[i].CheckHost
	} else if i := p.farmPosition(farm); i >= 0 {
		text = peekString(p.farmTables[i], "check_host")
	}
	if host, err := normalizeHost(text); err == nil && host != "localhost" {
		return []string{host}
	}
	return nil
}
