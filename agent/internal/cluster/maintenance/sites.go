package maintenance

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/gossip/text/spelling"
)

// namesOf returns all names of the site that has a name. A name that no route spells out, such as
// one below a wildcard, stands only for itself.
func namesOf(cfg *config.Config, name string) []string {
	for _, site := range cfg.Sites {
		if !site.IsPart && name != allSites && slices.Contains(site.Names, name) {
			return site.Names
		}
	}
	return []string{name}
}

// listsName reports whether the host of some route covers a name.
func listsName(cfg *config.Config, name string) bool {
	matches := func(host string) bool { return host == name || isBelow(name, host) }
	return slices.ContainsFunc(cfg.Sites, func(s config.Site) bool { return slices.ContainsFunc(s.Names, matches) }) ||
		slices.ContainsFunc(cfg.Route, func(r config.Route) bool { return slices.ContainsFunc(r.Host, matches) })
}

// findSiteName reports whether a name may be that of a site. Otherwise it may suggest the one that was
// meant. A route without a host serves any name, but one that resembles a site's is a typing error.
func findSiteName(cfg *config.Config, name string) (nearest string, ok bool) {
	if listsName(cfg, name) {
		return "", true
	}
	var names []string
	for _, site := range cfg.Sites {
		names, ok = append(names, site.Names...), ok || len(site.Names) == 0
	}
	nearest = spelling.Nearest(name, names)
	return nearest, ok && nearest == ""
}

// isBelow reports whether pattern is a wildcard that covers name.
func isBelow(name, pattern string) bool {
	return strings.HasPrefix(pattern, "*.") && strings.HasSuffix(name, pattern[1:])
}

// farmsOf returns the farms that serve no other names than these.
func farmsOf(cfg *config.Config, names []string) (farms []string) {
	isShared := map[string]bool{}
	for _, site := range cfg.Sites {
		isOther := func(name string) bool { return !slices.Contains(names, name) }
		isShared[site.Farm] = isShared[site.Farm] || len(site.Names) == 0 || slices.ContainsFunc(site.Names, isOther)
	}
	for farm, shared := range isShared {
		if !shared {
			farms = append(farms, farm)
		}
	}
	slices.Sort(farms)
	return farms
}

// exactNames returns the names that have a site of their own, so that no wildcard applies to them.
func exactNames(cfg *config.Config) map[string]bool {
	names := map[string]bool{}
	for _, site := range cfg.Sites {
		for _, name := range site.ExactNames() {
			names[name] = names[name] || !site.IsPart
		}
	}
	return names
}

// closedSites holds the entries that this front applies. It is immutable.
type closedSites struct {
	byName     map[string][]closure // a wildcard lacks its asterisk, so "" is for all sites
	hasOwnSite map[string]bool
}

func (s *closedSites) add(names []string, c closure) {
	for _, name := range names {
		name = strings.TrimPrefix(name, "*")
		s.byName[name] = append(s.byName[name], c)
	}
}

// find implements [proxy.Maintenance.Find].
func (s *closedSites) find(name string, client netip.Addr, now time.Time) (until time.Time, isClosed bool) {
	check := func(list []closure) {
		for _, c := range list {
			if c.IsSet(now) && !slices.ContainsFunc(c.Allow, func(p netip.Prefix) bool { return p.Contains(client) }) {
				if !isClosed || c.Expires.IsZero() || (!until.IsZero() && c.Expires.After(until)) {
					until = c.Expires
				}
				isClosed = true
			}
		}
	}
	check(s.byName[""])
	check(s.byName[name])
	if !s.hasOwnSite[name] {
		for i := range len(name) {
			if name[i] == '.' {
				check(s.byName[name[i:]])
			}
		}
	}
	return until, isClosed
}
