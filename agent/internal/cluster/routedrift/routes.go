package routedrift

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
)

// siteListPrefix and a shared address name an entry whose routes are the names of all sites. It
// sorts after the real sites.
const siteListPrefix = "~sites at "

// siteListOfHosts is such an entry for the setting hosts.
const siteListOfHosts = "~sites of hosts"

// routeTable returns the sites of cfg, or nil if it takes no part in the comparison.
func routeTable(cfg *config.Config) *Table {
	if cfg.Proxy.NoCompareRoutes || !component.AcceptsClients(cfg) {
		return nil
	}
	type outline struct{ scope, order, text string }
	bySite, isMember := map[string][]outline{}, false
	// Fronts that have one of these in common have the same default site.
	var signs []string
	for _, r := range cfg.Route {
		o := outline{scope: fmt.Sprint(r.Path, len(r.Listen) > 0, len(r.Files) > 0), text: describeRoute(cfg, r)}
		if !isConditional(&r) {
			o.order = o.text // only conditional routes are tried in the order of the file
		}
		hosts := r.Host
		switch {
		case len(hosts) > 0:
		case r.HostRegex != "":
			hosts = []string{"host_regex " + r.HostRegex}
		default:
			hosts = []string{""}
		}
		for _, host := range hosts {
			bySite[host] = append(bySite[host], o)
		}
		for _, farm := range component.RouteFarms(&r) {
			isMember = isMember || servesFarm(cfg, farm)
			if isCatchAll(&r) && !isAuthFarm(&r, farm) {
				signs = append(signs, "farm "+farm)
			}
		}
	}
	var sites []Site
	for name, routes := range bySite {
		slices.SortStableFunc(routes, func(a, b outline) int {
			return cmp.Or(cmp.Compare(a.scope, b.scope), cmp.Compare(a.order, b.order))
		})
		site := Site{Name: name}
		for _, o := range routes {
			site.Routes = fmt.Appendln(site.Routes, o.text)
		}
		sites = append(sites, site)
	}
	// Fronts that share an address get the same requests, so they need the same sites.
	names := fmt.Appendf(nil, "%q", slices.Sorted(maps.Keys(bySite)))
	for _, addr := range cfg.Addresses.Shared {
		sites = append(sites, Site{Name: siteListPrefix + addr.String(), Routes: names})
	}
	// So do the hosts that setup has made identical.
	isFromSetup := func(r config.Route) bool { return r.Name == "other names" || r.Name == "certificates" }
	if len(cfg.Hosts) > 1 && slices.ContainsFunc(cfg.Route, isFromSetup) {
		sites = append(sites, Site{Name: siteListOfHosts, Routes: names})
	}
	if bySite[""] != nil {
		for _, addr := range cfg.Addresses.Shared {
			signs = append(signs, "address "+addr.String())
		}
		for _, sign := range signs {
			sites = append(sites, Site{Name: sign})
		}
	}
	return NewTable(sites, isMember)
}

// isCatchAll reports whether r matches every request to its ports.
func isCatchAll(r *config.Route) bool {
	return r.TakesAllPaths() && len(r.Host) == 0
}

// isAuthFarm reports whether r uses the farm only for forward_auth.
func isAuthFarm(r *config.Route, farm string) bool {
	return r.ForwardAuth != nil && r.ForwardAuth.Farm == farm && !slices.Contains(r.Farms(), farm)
}

func isConditional(r *config.Route) bool { return r.IsConditional() }

func servesFarm(cfg *config.Config, farm string) bool {
	return slices.ContainsFunc(cfg.Serve, func(s config.Serve) bool { return s.Farm == farm })
}
