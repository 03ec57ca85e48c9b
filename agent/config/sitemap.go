package config

import (
	"net/url"
	"slices"
	"strings"

	"backhand/proxy"
)

func (p *parser) readSitemap(s *section, r *Route) {
	text, ok := s.String("sitemap", `"/sitemap.xml"`)
	if _, err := url.ParseRequestURI(text); ok && (err != nil || !isRequestTarget(text)) {
		p.Errorf(s.LineOf("sitemap"), `route.sitemap is %q: use only its path, such as "/sitemap.xml"`, text)
	}
	r.Sitemap = text
}

// collectSitemaps sets Config.Sitemaps. All tables must have been read.
func (p *parser) collectSitemaps() {
	for i, r := range p.cfg.Route {
		if r.Sitemap == "" {
			continue
		}
		hosts, line := p.listNamedHosts(r), p.routeTables[i].LineOf("sitemap")
		isSame := func(m proxy.Sitemap) bool { return m.Path == r.Sitemap && slices.Equal(m.Hosts, hosts) }
		switch {
		case r.KeepCopies <= 0:
			p.Warnf(line, `route.sitemap has no effect without copies: set keep_copies = "24h" in this route, or remove it`)
		case len(hosts) == 0:
			p.Warnf(line, "route.sitemap has no effect, because the site's name is not known: set host in this "+
				"route, or check_host for its farm")
		case !slices.ContainsFunc(p.cfg.Sitemaps, isSame):
			p.cfg.Sitemaps = append(p.cfg.Sitemaps, proxy.Sitemap{Hosts: hosts, Path: r.Sitemap})
		}
	}
}

// listNamedHosts returns the hosts of a route without wildcards. A route for all hosts has its
// farm's check_host, and the names with an automatic certificate that no other site has.
func (p *parser) listNamedHosts(r Route) []string {
	hosts := slices.Clone(r.Host)
	if len(hosts) == 0 {
		hosts = slices.Concat(p.cfg.ACME.Names, p.cfg.ACME.DNS.Covered)
		for i, other := range p.cfg.Route {
			if other.Farm != "" && takesAllPaths(p.routeTables[i]) {
				hosts = slices.DeleteFunc(hosts, func(host string) bool { return slices.Contains(other.Host, host) })
			}
		}
		if host, err := normalizeHost(p.findCheckHost(r.Farm)); err == nil && host != "localhost" {
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	return slices.DeleteFunc(slices.Compact(hosts), func(host string) bool { return strings.HasPrefix(host, "*") })
}

func (p *parser) findCheckHost(farm string) string {
	if i := slices.IndexFunc(p.cfg.Serve, func(s Serve) bool { return s.Farm == farm }); i >= 0 {
		return p.cfg.Serve[i].CheckHost
	}
	if i := p.farmPosition(farm); i >= 0 {
		return peekString(p.farmTables[i], "check_host")
	}
	return ""
}
