package config

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy"
)

// maxLockoutProxies limits the trusted networks that FindLockout tries.
const maxLockoutProxies = 64

// FindLockout returns a route that admits a trusted proxy but none of its visitors, although they
// get in with old. setting is "allow" or "when". Both are empty if there is no such route.
func (c *Config) FindLockout(old *Config) (route, setting string) {
	var before, after, untrusting *proxy.Proxy
	for _, r := range c.Route {
		for _, peer := range c.listSuspectProxies(r) {
			if before == nil {
				plain := *c
				plain.Proxy.Trusted = nil
				before, after, untrusting = old.newExplainer(), c.newExplainer(), plain.newExplainer()
			}
			for _, q := range c.listVisits(r, peer) {
				admits := func(h *proxy.Proxy) bool { return h.Explain(q).Status != http.StatusForbidden }
				if admits(after) || !admits(before) || !admits(untrusting) {
					continue
				}
				e := after.Explain(q)
				if slices.ContainsFunc(e.Rules, func(m proxy.AppliedRule) bool { return m.Key == "allow" }) {
					return e.Route, "allow"
				}
				return e.Route, "when"
			}
		}
	}
	return "", ""
}

// listSuspectProxies returns an address of each trusted network that r may take for its visitors.
// Cloudflare's networks have no visitors. Others may, so a rule must name only those, for all paths.
func (c *Config) listSuspectProxies(r Route) (peers []netip.Addr) {
	if len(r.Allow) == 0 && !clientOperand.MatchString(r.When) {
		return nil
	}
	trusted := c.Proxy.Trusted
	isWithin := func(all []netip.Prefix, n netip.Prefix) bool {
		return slices.ContainsFunc(all, func(p netip.Prefix) bool { return p.Bits() <= n.Bits() && p.Contains(n.Addr()) })
	}
	hasVisitors := func(n netip.Prefix) bool { return !isWithin(trusted, n) && !n.Addr().IsLoopback() }
	admitsOnlyProxies := r.Path == "/" && len(r.Allow) > 0 && !slices.ContainsFunc(r.Allow, hasVisitors)
	cloudflare := proxy.CloudflareNetworks()
	for _, n := range slices.Concat(trusted, r.Allow) {
		isSuspect := isWithin(cloudflare, n) || admitsOnlyProxies
		isAdmitted := isWithin(trusted, n) && (len(r.Allow) == 0 || isWithin(r.Allow, n))
		if isSuspect && isAdmitted && len(peers) < maxLockoutProxies {
			peers = append(peers, n.Addr())
		}
	}
	return peers
}

// listVisits returns a visitor's request for r through a proxy, on each listener.
func (c *Config) listVisits(r Route, peer netip.Addr) (all []proxy.Question) {
	const visitor = "192.88.99.77" // see RFC 7526
	header := http.Header{"X-Forwarded-For": {visitor}, "X-Forwarded-Proto": {"https"}}
	header.Set(cmp.Or(c.Proxy.ClientHeader, "CF-Connecting-IP"), visitor)
	host := strings.Replace(cmp.Or(orZero(r.Host)[0], "example.com"), "*", "www", 1)
	if i := slices.IndexFunc(c.Route, func(o Route) bool { return len(o.Host) > 0 }); i >= 0 && len(r.Host) == 0 {
		site := r
		site.Host = c.Route[i].Host
		all = c.listVisits(site, peer)
	}
	for _, l := range c.Listen {
		q := proxy.Question{Scheme: "http", Host: fmt.Sprint(host, ":", l.Port()), Target: r.Path, Client: peer, Header: header, RouteOnly: true}
		if l.TLS() {
			q.Scheme = "https"
		}
		all = append(all, q)
	}
	return all
}

func (c *Config) newExplainer() *proxy.Proxy {
	site, err := c.Site()
	if err != nil { // parsing has compiled the same routes
		site = new(proxy.Settings)
	}
	empty := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	return proxy.New(proxy.Config{Snapshot: func() *node.Snapshot { return empty }}, site)
}
