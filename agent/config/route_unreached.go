package config

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"backhand/gossip/text/regex"
)

// otherNamesRoute is the name of the route with which setup refuses unknown hosts.
const otherNamesRoute = "other names"

// warnRoutesWithoutSite warns about the routes without host in a file from setup. There, each site's
// route comes first, and inherits only their access rules and buffer.
func (p *parser) warnRoutesWithoutSite() {
	isRefusal := func(r Route) bool { return r.Name == otherNamesRoute && r.Answer == http.StatusNotFound }
	if !slices.ContainsFunc(p.cfg.Route, isRefusal) {
		return
	}
	for i, r := range p.cfg.Route {
		isBlock := r.Answer >= http.StatusBadRequest
		if len(r.Host)+len(r.Listen) > 0 || isBlock || !slices.ContainsFunc(p.routeTables[i].Keys(), needsHost) {
			continue
		}
		site := p.findOverridingSite(r)
		if site == nil {
			continue
		}
		p.Warnf(p.routeTables[i].Line(), "this route has no host, so the sites' own routes come first, and take "+
			`only access rules and buffer from it: add its site, as in host = ["%s"]`, strings.Join(site.Host, `", "`))
	}
}

// findOverridingSite returns a site whose requests r would match, or nil. It prefers one in the same
// file or with the same farm.
func (p *parser) findOverridingSite(r Route) (first *Route) {
	fileOf := func(r Route) string { return strings.TrimRight(r.Source, "0123456789") }
	pattern, err := regex.Compile(r.HostRegex)
	for i, site := range p.cfg.Route {
		if err != nil || !isSiteRoute(p.routeTables[i]) || !slices.ContainsFunc(site.Host, pattern.MatchString) {
			continue
		}
		if site.Farm == r.Farm || fileOf(site) == fileOf(r) {
			return &p.cfg.Route[i]
		}
		first = cmp.Or(first, &p.cfg.Route[i])
	}
	return first
}

// needsHost reports whether a setting has an effect that routes do not inherit.
func needsHost(key string) bool {
	isAccessRule := slices.Contains(accessKeys, key) || key == "burst" || strings.HasPrefix(key, "rate_")
	isDescription := slices.Contains(criteriaKeys, key) || key == "path" || key == "name"
	return !isAccessRule && !isDescription && key != "buffer"
}
