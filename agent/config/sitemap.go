package config

import (
	"net/url"
	"slices"

	"backhand/proxy/route"
)

func (p *parser) readSitemap(s *section, r *Route) {
	text, ok := s.String("sitemap", `"/sitemap.xml"`)
	if _, err := url.ParseRequestURI(text); ok && (err != nil || !isRequestTarget(text)) {
		p.Errorf(s.LineOf("sitemap"), `route.sitemap is %q: use only its path, such as "/sitemap.xml"`, text)
	}
	r.Sitemap = text
}

// collectSitemaps sets Config.Sitemaps. A sitemap applies to all names of its route's site.
func (p *parser) collectSitemaps() {
	hosts := map[int][]string{}
	for _, s := range p.cfg.Sites {
		for _, i := range s.Routes {
			if p.cfg.Route[i].Sitemap != "" {
				hosts[i] = append(hosts[i], s.ExactNames()...)
			}
		}
	}
	for i, r := range p.cfg.Route {
		if r.Sitemap == "" {
			continue
		}
		m := route.Sitemap{Hosts: slices.Compact(slices.Sorted(slices.Values(hosts[i]))), Path: r.Sitemap}
		isSame := func(o route.Sitemap) bool { return o.Path == m.Path && slices.Equal(o.Hosts, m.Hosts) }
		switch line := p.routeTables[i].LineOf("sitemap"); {
		case r.KeepCopies <= 0:
			p.Warnf(line, `route.sitemap has no effect without copies: set keep_copies = "24h" in this route, or remove it`)
		case len(m.Hosts) == 0:
			p.Warnf(line, "route.sitemap has no effect, because the site's name is not known: set host in this "+
				"route, or check_host for its farm")
		case !slices.ContainsFunc(p.cfg.Sitemaps, isSame):
			p.cfg.Sitemaps = append(p.cfg.Sitemaps, m)
		}
	}
}
