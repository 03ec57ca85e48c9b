package setup

import (
	"net/url"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/gossip/node"
)

func withoutWWW(name string) string { return strings.TrimPrefix(name, "www.") }

// isAliasIn reports whether names has name, with or without "www.".
func isAliasIn(names []string, name string) bool {
	return slices.ContainsFunc(names, func(other string) bool { return withoutWWW(other) == withoutWWW(name) })
}

// isListed reports whether a route has the name. A site may know it only from its health check.
func isListed(cfg *config.Config, name string) bool {
	return slices.ContainsFunc(cfg.Route, func(r config.Route) bool { return slices.Contains(r.Host, name) })
}

// listFarmNames returns the listed names of the sites that a farm serves.
func listFarmNames(cfg *config.Config, farm string) (names []string) {
	for _, site := range cfg.Sites {
		if site.Farm == farm {
			names = append(names, site.Names...)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return !isListed(cfg, name) })
}

func isNamed(cfg *config.Config, farm string) bool { return len(listFarmNames(cfg, farm)) > 0 }

// findSiteRoute returns the route that serves all paths of a listed name, or nil. With the name "",
// it returns the one for all other names.
func findSiteRoute(cfg *config.Config, name string) *config.Route {
	for _, site := range cfg.Sites {
		for _, i := range site.Routes {
			r := &cfg.Route[i]
			takesOthers := len(r.Host) == 0 && (name == "" || (slices.Contains(site.Names, name) && isListed(cfg, name)))
			if r.TakesAllPaths() && (takesOthers || slices.Contains(r.Host, name)) {
				return r
			}
		}
	}
	return nil
}

// findServe returns the [[serve]] of a farm, or nil.
func findServe(cfg *config.Config, farm string) *config.Serve {
	if i := slices.IndexFunc(cfg.Serve, func(s config.Serve) bool { return s.Farm == farm }); i >= 0 {
		return &cfg.Serve[i]
	}
	return nil
}

// hasOrigin reports whether this host serves a farm as --origin says, if that is given.
func (w *wizard) hasOrigin(farm string) bool {
	serve := findServe(w.parsed, farm)
	if serve == nil || w.config.Origin == "" {
		return w.config.Origin == ""
	}
	if file, isSocket := node.SocketPath(node.HostPort(serve.Origin)); isSocket {
		return w.config.Origin == "unix:"+file
	}
	u, err := url.Parse(strings.ToLower(w.config.Origin))
	return err == nil && u.Scheme == serve.Origin.Scheme && node.HostPort(u) == node.HostPort(serve.Origin)
}

// findSite returns the route of the site that the flags refer to, or nil for a new site. Without
// routes or without --domain, a site is known by its farm.
func (w *wizard) findSite() *config.Route {
	if (len(w.parsed.Route) == 0 || len(w.config.Domains) == 0) && findServe(w.parsed, w.nameFarm()) != nil {
		return &config.Route{Farm: w.nameFarm()}
	}
	fits := func(r *config.Route) bool {
		return r != nil && w.hasOrigin(r.Farm) && (!w.opt.HasFarm || w.opt.Farm == r.Farm)
	}
	for _, name := range w.config.Domains {
		r := findSiteRoute(w.parsed, name)
		if r == nil {
			continue
		}
		leavesCatchAll := len(r.Host) == 0 && !fits(r) && (w.opt.HasFarm || len(w.listOtherSites(r.Farm)) > 0)
		if !leavesCatchAll {
			return r
		}
	}
	for _, name := range w.config.Domains {
		for _, alias := range []string{withoutWWW(name), "www." + name} {
			if r := findSiteRoute(w.parsed, alias); fits(r) {
				return r
			}
		}
	}
	// The site for all names gets its first ones, unless members have joined a farm for the domain.
	r := findSiteRoute(w.parsed, "")
	if len(w.config.Domains) == 0 || !fits(r) || (w.config.Origin != "" && hasOwnCertificates(w.parsed)) {
		return nil
	}
	if w.opt.HasFarm || (!isNamed(w.parsed, r.Farm) && !slices.Contains(w.listServedFarms(), w.nameFarm())) {
		return r
	}
	return nil
}

// listOtherSites returns the names that a farm serves and --domain lacks.
func (w *wizard) listOtherSites(farm string) []string {
	return slices.DeleteFunc(listFarmNames(w.parsed, farm), func(name string) bool { return isAliasIn(w.config.Domains, name) })
}

// listServedFarms returns the farms with members in the file, or in the status of a running agent.
func (w *wizard) listServedFarms() (farms []string) {
	for _, s := range w.parsed.Serve {
		farms = append(farms, s.Farm)
	}
	for _, f := range w.parsed.Farm {
		if len(f.Member) > 0 {
			farms = append(farms, f.Name)
		}
	}
	view, _ := w.env.View(w.ctx, w.opt.ConfigPath) // it is empty without an agent
	for _, f := range view.AllFarms {
		if f.Members > 0 {
			farms = append(farms, f.Name)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(farms)))
}
