package routedrift

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/candidacy"
	"backhand/proxy"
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
	// Load balancers that have one of these in common have the same default site.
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
	// Load balancers that share an address get the same requests, so they need the same sites.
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

// describeRoute returns the settings of r, without its hosts and without the values that are local
// to a host: ports, paths and contents of files, header values that name the node, and environment
// variables in headers and the body. Networks are left to the comparison of access rules.
func describeRoute(cfg *config.Config, r config.Route) string {
	local := fmt.Sprint(len(r.Listen) > 0, r.Users != "", r.Allow != nil, r.Deny != nil)
	r.Name = ""
	r.Host = nil
	r.InheritedFarms = nil
	r.Listen = nil
	r.Users = ""
	r.Allow = nil
	r.Deny = nil
	r.Files = slices.Sorted(slices.Values(r.Files))
	r.Body = cfg.Hide(r.Body)
	r.Source = ""
	return string(appendSettings([]byte(local), cfg, reflect.ValueOf(r)))
}

// appendSettings appends a description of v. It covers new settings without being changed, and
// omits those that are unset, so that versions with different settings agree.
func appendSettings(b []byte, cfg *config.Config, v reflect.Value) []byte {
	if chain, ok := reflect.TypeAssert[*candidacy.Chain](v); ok {
		return fmt.Appendf(b, "%q", chain.Text())
	}
	if f, ok := reflect.TypeAssert[proxy.Field](v); ok {
		if f.Value != "" && (f.Value == cfg.Node.Name || f.Value == cfg.Node.Zone) {
			f.Value = "{node}"
		}
		if f.Regex != "" { // other rules keep the description of earlier versions
			b = fmt.Appendf(b, "regex %q ", cfg.Hide(f.Regex))
		}
		return fmt.Appendf(b, "%q %q %t", strings.ToLower(f.Name), cfg.Hide(f.Value), f.Add)
	}
	b = append(b, '(')
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			b = appendSettings(b, cfg, v.Elem())
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && !value.IsZero() {
				b = appendSettings(append(b, field.Name...), cfg, value)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			b = appendSettings(b, cfg, v.Index(i))
		}
	case reflect.Map:
		byKey := map[string]reflect.Value{}
		for key, value := range v.Seq2() {
			byKey[fmt.Sprint(key)] = value
		}
		for _, key := range slices.Sorted(maps.Keys(byKey)) {
			b = appendSettings(append(b, key...), cfg, byKey[key])
		}
	default:
		b = fmt.Appendf(b, "%#v", v)
	}
	return append(b, ')')
}

func isConditional(r *config.Route) bool { return r.ProxyRoute().IsConditional() }

func servesFarm(cfg *config.Config, farm string) bool {
	return slices.ContainsFunc(cfg.Serve, func(s config.Serve) bool { return s.Farm == farm })
}
