package config

import (
	"slices"
	"strings"

	"backhand/gossip/text/document"
	"backhand/proxy"
)

// readTrustedProxies reads proxy.trusted_proxies. Besides networks, it accepts "cloudflare" and
// files. Routes must have been read.
func (p *parser) readTrustedProxies(s *section) {
	const key = "trusted_proxies"
	x := &p.cfg.Proxy
	inline, files := splitNetworkFiles(s, key)
	isCloudflare := func(it document.Item) bool { return strings.EqualFold(it.Text, "cloudflare") }
	x.Cloudflare = slices.ContainsFunc(inline, isCloudflare)
	x.Trusted, _ = p.parseNetworks(s.FullKey(key), slices.DeleteFunc(inline, isCloudflare))
	if x.Cloudflare {
		x.Trusted = append(x.Trusted, proxy.CloudflareNetworks()...)
	}
	for _, it := range files {
		f := p.readNetworkFile(s.FullKey(key), it)
		x.Trusted = append(x.Trusted, f.networks...)
		const format = "%s: %v: correct the file or its path"
		switch {
		case f.err == nil:
		case p.routesUseClientAddress(): // they would judge the proxy instead of its clients
			p.Errorf(it.Line, format, s.FullKey(key), f.err)
		default:
			a := Absent{What: s.FullKey(key) + " " + it.Text, Closes: "those proxies count as clients"}
			p.reportAbsent(it.Line, a, format, s.FullKey(key), f.err)
		}
	}
}

func (p *parser) routesUseClientAddress() bool {
	for i, r := range p.cfg.Route {
		if clientAddressSetting(p.routeTables[i], r) != "" {
			return true
		}
	}
	return false
}
