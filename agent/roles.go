package agent

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"

	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/node"
)

// A host can be both a front and a web server. An operator's drain takes out both roles,
// and a deployment only the web server. Beats announce the state of the web server.

// balancesDuringDeployment reports whether the host should keep its clients although it is
// draining. A host that cannot pass requests on has no role besides its web server.
func (a *Agent) balancesDuringDeployment() bool {
	if !a.deployer.Announced().KeepsClients() {
		return false
	}
	for r := range config.FarmRoutes(a.config.Load()) {
		if r.WhenEmpty == "any" || !disablesBalancing(r.Chain) {
			return true
		}
	}
	return false
}

func disablesBalancing(c *candidacy.Chain) bool { return slices.Contains(c.Text(), "off") }

const (
	// localRoutesMessage is the channel message that asks a node for describeLocalRoutes.
	localRoutesMessage = "local_routes"
	maxLocalRoutes     = 8
)

// describeLocalRoutes returns a warning for each route that keeps using this host's web server
// while it is out of service, although other members could take the requests. farm may be "" for
// all.
func (a *Agent) describeLocalRoutes(farm string) (warnings []string) {
	cfg, s := a.config.Load(), a.snapshot.Load()
	site, err := cfg.Site()
	if err != nil || a.opt.Announce {
		return nil
	}
	routes := slices.Collect(site.ReachableRoutes(nil))
	for i := range cfg.Route {
		if len(routes) > 0 && cfg.Route[i].InheritedFarms != nil { // it only replaces the chain
			routes = append(routes, i)
		}
	}
	for _, i := range routes {
		for _, o := range cfg.Serve {
			f := s.Farm(o.Farm)
			switch {
			case farm != "" && farm != o.Farm, f == nil || len(f.Members)+f.Others.Members < 2:
			case i >= 0:
				if remedy := findLocalRouteRemedy(cfg, cfg.Route[i], o, s); remedy != "" {
					warnings = append(warnings, fmt.Sprintf("route %s keeps using the web server of %s, and "+
						"fails while that is stopped: %s", cfg.Route[i].Label(), cfg.Node.Name, remedy))
				}
			case (o.Default || len(cfg.Serve) == 1) && a.dispatch.count.Load() > 0: // it has clients
				warnings = append(warnings, fmt.Sprintf("requests without a route keep using the web "+
					`server of %s: add a [[route]] with path = "/" and farm = %q`, cfg.Node.Name, o.Farm))
			}
		}
	}
	if more := len(warnings) - maxLocalRoutes; more > 1 {
		warnings = append(warnings[:maxLocalRoutes], fmt.Sprintf("%d more routes do the same", more))
	}
	return warnings
}

// findLocalRouteRemedy says how to keep r away from the drained origin o, or returns "" if r
// already avoids it.
func findLocalRouteRemedy(cfg *config.Config, r config.Route, o config.Serve, s *node.Snapshot) string {
	isOrigin := func(m *node.Member) bool { return m.URL != nil && m.HostPort() == node.HostPort(o.Origin) }
	fallsBack := func(r config.Route) bool {
		return slices.Contains(r.Farms(), o.Farm) && (r.WhenEmpty == "" || r.WhenEmpty == "self")
	}
	for _, name := range append(r.Farms(), r.InheritedFarms...) {
		switch f := s.Farm(name); {
		case f == nil:
		case slices.ContainsFunc(f.Candidates, isOrigin):
			return fmt.Sprintf("name the farm %s instead of the server's address", o.Farm)
		case name != o.Farm, !f.Forwards.Down.IsZero(), !disablesBalancing(r.Chain) && !dropsOtherMembers(r, f, s):
		case r.InheritedFarms != nil && slices.ContainsFunc(cfg.Route, fallsBack):
			return `set when_empty = "any" on the route that names its farm, and reload`
		case fallsBack(r):
			return `set when_empty = "any" on the route, and reload`
		}
	}
	return ""
}

// dropsOtherMembers reports whether f has other live candidates, and the route's chain keeps none.
func dropsOtherMembers(r config.Route, f *node.Farm, s *node.Snapshot) bool {
	others := slices.DeleteFunc(slices.Clone(f.Candidates), func(m *node.Member) bool {
		return m.Self || m.IsSilent(s.Taken)
	})
	if len(others) == 0 {
		return false
	}
	stages := r.Chain.Explain(&candidacy.Request{
		Farm: f, Now: s.Taken, Method: http.MethodGet, Path: r.Path, Rand: rand.New(rand.NewPCG(1, 1)),
	}, others)
	return !slices.ContainsFunc(stages[len(stages)-1].Kept, func(k candidacy.Mark) bool { return !k.Member.Self })
}
