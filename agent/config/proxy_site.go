package config

import (
	"cmp"
	"net/netip"
	"slices"

	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/proxy/route"
)

// Site compiles the routes, and returns a new site with the settings that apply before a member is
// chosen. To serve requests, the caller adds the status page and the connection settings, and
// replaces Origins, which have only Farm, URL and Default.
func (c *Config) Site() (*proxy.Settings, error) {
	list := make([]route.Route, 0, len(c.Route))
	for _, r := range c.Route {
		list = append(list, r.Route)
	}
	routes, err := proxy.NewRoutes(list)
	if err != nil {
		return nil, err
	}
	site := new(c.Proxy.Settings)
	site.BufferDir = cmp.Or(site.BufferDir, c.Node.StateDir)
	site.Routes = routes
	site.Cluster, site.Cookie = c.Cluster, c.Cookie
	site.HTTPSPort = c.HTTPSPort
	site.NamedPages = c.CheckPages
	site.ListsAllNames = c.listsAllNames()
	site.StatusPath, site.StatusUsers = c.Status.Path, c.Status.Users
	site.StatusAllow = append([]netip.Prefix{}, c.Status.Allow...)
	for _, l := range c.Listen {
		listener := l.proxyListener()
		if len(l.StatusAllow) > 0 {
			listener.StatusAllow = slices.Concat(c.Status.Allow, l.StatusAllow)
		}
		site.Listeners = append(site.Listeners, listener)
	}
	for _, s := range c.Serve {
		site.Origins = append(site.Origins, &proxy.Origin{Farm: s.Farm, URL: s.Origin, Default: s.Default})
		site.UsesH2C = site.UsesH2C || isH2C(s.Origin)
	}
	site.ForwardStatus = map[string]int{}
	site.Fallbacks = map[string][]string{}
	site.UnpinnedFarms = map[string]bool{}
	for _, f := range c.Farm {
		if f.NoSticky {
			site.UnpinnedFarms[f.Name] = true
		}
		if f.ForwardStatus != 0 { // long requests retain this map, so it must stay small
			site.ForwardStatus[f.Name] = f.ForwardStatus
		}
		all := []node.Forward{f.Forwards.Down, f.Forwards.Off}
		for _, m := range f.Member {
			all = append(all, m.Forwards.Down, m.Forwards.Off)
			site.UsesH2C = site.UsesH2C || isH2C(m.URL)
		}
		for _, to := range all {
			if to.Farm != "" {
				site.Fallbacks[f.Name] = append(site.Fallbacks[f.Name], to.Farm)
			}
		}
	}
	return site, nil
}

// listsAllNames reports whether visitors use only the names in the routes. They need a certificate
// for their name, and automatic ones are ordered only for those. setup gives its route for other
// names a farm if the web server has names that a route cannot list.
func (c *Config) listsAllNames() bool {
	hasOtherCertificates := func(l Listen) bool { return len(l.Certificates) > 0 || l.BehindTLS }
	servesOtherNames := func(r Route) bool { return r.Name == otherNamesRoute && r.Farm != "" }
	return len(c.ACME.Names) > 0 && len(c.Proxy.Trusted) == 0 &&
		!slices.ContainsFunc(c.Listen, hasOtherCertificates) && !slices.ContainsFunc(c.Route, servesOtherNames)
}

func (l Listen) proxyListener() proxy.Listener {
	return proxy.Listener{
		Name: l.Key(), Port: l.Port(), TLS: l.TLS(), BehindTLS: l.BehindTLS, NoClients: l.NoClients,
		ToHTTPS: l.ToHTTPS, ClientCAs: l.ClientCAs, ResponseFields: l.ResponseFields,
	}
}

// auditedSite is like [Config.Site], but includes the listeners that still lack a certificate.
func (p *parser) auditedSite() (*proxy.Settings, error) {
	site, err := p.cfg.Site()
	if err != nil {
		return nil, err
	}
	site.Listeners = nil
	for _, l := range p.listeners {
		listener := l.conf.proxyListener()
		listener.TLS = l.usesTLS()
		site.Listeners = append(site.Listeners, listener)
	}
	return site, nil
}
