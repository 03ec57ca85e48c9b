package agent

import (
	"cmp"
	"fmt"
	"iter"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status"
)

// frontSite returns the part of a site that follows from the file alone: all that decides before a member is chosen.
func frontSite(cfg *config.Config) (*proxy.Site, error) {
	list := make([]proxy.Route, 0, len(cfg.Route))
	for _, r := range cfg.Route {
		list = append(list, proxyRoute(r))
	}
	table, err := proxy.NewRoutes(list)
	if err != nil {
		return nil, fmt.Errorf("routes: %w", err)
	}
	site := cfg.Proxy.Site()
	site.BufferDir = cmp.Or(site.BufferDir, cfg.Node.StateDir)
	site.Routes, site.Cookie, site.HTTPSPort = table, cfg.Cookie, cfg.HTTPSPort
	site.StatusPath, site.StatusUsers, site.StatusAllow = cfg.Status.Path, cfg.Status.Users, append([]netip.Prefix{}, cfg.Status.Allow...)
	for _, l := range cfg.Listen {
		site.Listeners = append(site.Listeners, proxy.Listener{
			Name: l.Key(), Port: l.Port(), TLS: l.TLS(), BehindTLS: l.BehindTLS,
			NoClients: l.NoClients, ToHTTPS: l.ToHTTPS, ClientCAs: l.ClientCAs, ResponseFields: l.ResponseFields,
		})
	}
	return site, nil
}

// ExplainFile tells which route, chain, fields and limits a request would meet at an agent with that file. None needs to run.
func ExplainFile(cfg *config.Config, q Question) (Explanation, error) {
	site, err := frontSite(cfg)
	if err != nil {
		return Explanation{}, err
	}
	if _, port, err := net.SplitHostPort(q.Host); err == nil && !slices.ContainsFunc(site.Listeners, func(l proxy.Listener) bool { return fmt.Sprint(l.Port) == port }) {
		return Explanation{}, fmt.Errorf("no [[listen]] uses port %s: "+
			"specify the port on which the agent receives the request", port)
	}
	site.Status = http.NotFoundHandler() // it is not asked
	for _, s := range cfg.Serve {
		site.Origins = append(site.Origins, &proxy.Origin{Farm: s.Farm, URL: s.Origin, Default: s.Default})
	}
	nobody := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	if q.Scheme == "" && slices.ContainsFunc(cfg.Listen, config.Listen.TLS) {
		q.Scheme = "https" // a path alone is asked for as most clients would
	}
	q.Scheme, q.RouteOnly = cmp.Or(q.Scheme, "http"), true
	return hidden(cfg, proxy.New(proxy.Config{Snapshot: func() *node.Snapshot { return nobody }}, site).Explain(q)), nil
}

// farmRoutes returns the routes that name a farm, and a route that only sets a chain once for each
// farm that it inherits.
func farmRoutes(cfg *config.Config) iter.Seq[config.Route] {
	return func(yield func(config.Route) bool) {
		for _, r := range cfg.Route {
			if r.Farm != "" && !yield(r) {
				return
			}
			for _, r.Farm = range r.InheritedFarms {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// inPlaceOfChain says what a route without a farm does.
func inPlaceOfChain(r config.Route) string {
	switch {
	case r.Redirect != "":
		return fmt.Sprintf("redirect %d %s", cmp.Or(r.Answer, http.StatusPermanentRedirect), r.Redirect)
	case r.Answer != 0:
		return fmt.Sprintf("answer %d", r.Answer)
	}
	return "same as the route that would otherwise match"
}

// locksOut returns why a file of users that a reload brings cannot be used. A start does without one; here there is something to lose.
func locksOut(old, cfg *config.Config) error {
	files := func(c *config.Config) []string {
		all := []string{"", c.Status.Users}
		for _, r := range c.Route {
			all = append(all, r.Users)
		}
		return all
	}
	before := files(old)
	for _, file := range files(cfg) {
		if _, err := os.Stat(file); err != nil && !slices.Contains(before, file) {
			return fmt.Errorf("users: %w: correct the path, or create the file with 'htpasswd -cB'",
				err)
		}
	}
	return nil
}

// Show adds what keeps the rules of routes from doing what they are meant to.
func (rs *routes) Show(info *status.Info, _ time.Time) {
	for _, f := range rs.agent.handler.Findings() {
		info.Findings = append(info.Findings, status.Finding{Kind: f.Kind, Text: f.Text, Remedy: f.Remedy, Since: f.Since})
	}
}
