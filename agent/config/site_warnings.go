package config

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"backhand/proxy"
)

// otherNamesRoute is the name of the route with which setup refuses unknown hosts.
const otherNamesRoute = "other names"

// warnRoutesWithoutSite warns about the routes without host in a file from setup. There, each site's
// route comes first, and inherits only their access rules.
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
			`only access rules from it: add its site, as in host = ["%s"]`, strings.Join(site.Host, `", "`))
	}
}

// findOverridingSite returns a site whose requests r would match, or nil. It prefers one in the same
// file or with the same farm.
func (p *parser) findOverridingSite(r Route) (first *Route) {
	fileOf := func(r Route) string { return strings.TrimRight(r.Source, "0123456789") }
	pattern, err := regexp.Compile(r.HostRegex)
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

// needsHost reports whether a setting has an effect that inherit = true does not pass on.
func needsHost(key string) bool {
	isAccessRule := slices.Contains(accessKeys, key) || key == "burst" || strings.HasPrefix(key, "rate_")
	isDescription := slices.Contains(criteriaKeys, key) || key == "path" || key == "name"
	return !isAccessRule && !isDescription
}

// warnUnguardedAliases warns if an access rule covers a site from setup only with or only without
// "www.". The router's analysis takes those for two sites.
func (p *parser) warnUnguardedAliases() {
	type guard struct{ host, path, key string }
	farms, isGuarded := map[string]string{}, map[guard]bool{}
	keysOf := func(i int) []string {
		keys := slices.DeleteFunc(slices.Clone(accessKeys), func(key string) bool { return !p.routeTables[i].Has(key) })
		if p.cfg.Route[i].Answer >= http.StatusBadRequest {
			keys = append(keys, "answer")
		}
		return keys
	}
	for i, r := range p.cfg.Route {
		isFromSetup := r.Inherit == proxy.InheritAccess && isSiteRoute(p.routeTables[i]) && plainSessionChain(p.routeTables[i]) != nil
		for _, host := range r.Host {
			if isFromSetup {
				farms[host] = r.Farm
			}
			for _, key := range keysOf(i) {
				isGuarded[guard{host, r.Path, key}] = true
			}
		}
	}
	for i, r := range p.cfg.Route {
		for _, host := range r.Host {
			alias, hasPrefix := strings.CutPrefix(host, "www.")
			if !hasPrefix {
				alias = "www." + host
			}
			if farms[host] == "" || farms[host] != farms[alias] {
				continue
			}
			if keys := slices.DeleteFunc(keysOf(i), func(key string) bool { return isGuarded[guard{alias, r.Path, key}] }); len(keys) > 0 {
				problem := fmt.Sprintf("route.%s does not apply to %s, which has the same pages", keys[0], alias)
				p.warnAccess(p.routeTables[i].LineOf(keys[0]), problem, "add that name to host")
			}
		}
	}
}
