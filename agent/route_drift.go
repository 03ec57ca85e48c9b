package agent

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/component"
	"backhand/agent/internal/routedrift"
	"backhand/candidacy"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status"
)

const (
	// maxRouteDriftFindings leaves room for other findings.
	maxRouteDriftFindings = 8
	// siteListPrefix and a shared address name an entry whose routes are the names of all sites.
	// It sorts after the real sites.
	siteListPrefix = "~sites at "
)

// routeComparer is the component that compares this agent's routes with those of its peers.
type routeComparer struct {
	component.Base
	agent    *Agent
	detector routedrift.Detector
}

func (c *routeComparer) Prepare(_, cfg *config.Config) (component.Change, error) {
	var table *routedrift.Table
	if !c.agent.opt.Announce && !cfg.Gossip.Alone() {
		table = routeTable(cfg)
	}
	return component.Change{Commit: func(*component.Group) { c.detector.SetTable(table, time.Now()) }}, nil
}

// observe passes the beats in a new snapshot to the detector.
func (c *routeComparer) observe(s *node.Snapshot, now time.Time) {
	var live []*node.Node
	for _, n := range s.Nodes {
		if len(n.RouteDigests) > 0 && n.ID != s.Self && cluster.IsAlive(s, n, s.Clock(now)) {
			live = append(live, n)
		}
	}
	c.detector.Observe(live, now)
}

func (c *routeComparer) AddStatus(info *status.Info, now time.Time) {
	self, drifts := c.agent.config.Load().Node, c.detector.Drifts(now)
	for i, d := range drifts[:min(len(drifts), maxRouteDriftFindings)] {
		var peers []string
		for _, n := range d.Peers {
			peers = append(peers, fmt.Sprintf("%s (%v)", n.Name, n.Addr))
		}
		slices.Sort(peers)
		subject := "the routes for " + cmp.Or(d.Site, "the default site (routes without host)")
		if addr, ok := strings.CutPrefix(d.Site, siteListPrefix); ok {
			subject = "the lists of sites (route.host) at the shared address " + addr
		}
		if i == maxRouteDriftFindings-1 && len(drifts) > maxRouteDriftFindings {
			subject += " and further sites"
		}
		problem := fmt.Sprintf("%s differ between %s (%v) and %s",
			subject, self.Name, self.Address, component.JoinTruncated(peers))
		const remedy = "give them the same routes and reload, or set proxy.compare_routes = false " +
			"if the difference is intended"
		info.Findings = append(info.Findings, component.NewFinding(finding.RoutesDiffer, problem, remedy, d.Since))
	}
}

// routeTable returns the sites of cfg, or nil if it takes no part in the comparison.
func routeTable(cfg *config.Config) *routedrift.Table {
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
	var sites []routedrift.Site
	for name, routes := range bySite {
		slices.SortStableFunc(routes, func(a, b outline) int {
			return cmp.Or(cmp.Compare(a.scope, b.scope), cmp.Compare(a.order, b.order))
		})
		site := routedrift.Site{Name: name}
		for _, o := range routes {
			site.Routes = fmt.Appendln(site.Routes, o.text)
		}
		sites = append(sites, site)
	}
	// Load balancers that share an address get the same requests, so they need the same sites.
	names := fmt.Appendf(nil, "%q", slices.Sorted(maps.Keys(bySite)))
	for _, addr := range cfg.Addresses.Shared {
		sites = append(sites, routedrift.Site{Name: siteListPrefix + addr.String(), Routes: names})
	}
	if bySite[""] != nil {
		for _, addr := range cfg.Addresses.Shared {
			signs = append(signs, "address "+addr.String())
		}
		for _, sign := range signs {
			sites = append(sites, routedrift.Site{Name: sign})
		}
	}
	return routedrift.NewTable(sites, isMember)
}

// isCatchAll reports whether r matches every request to its ports.
func isCatchAll(r *config.Route) bool {
	return r.Path == "/" && len(r.Host)+len(r.Files) == 0 && !isConditional(r)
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
	r.Name, r.Host, r.InheritedFarms, r.Listen, r.Users, r.Allow, r.Deny = "", nil, nil, nil, "", nil, nil
	r.Files, r.Body, r.Source = slices.Sorted(slices.Values(r.Files)), cfg.Hide(r.Body), ""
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
