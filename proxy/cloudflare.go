package proxy

import (
	"net/netip"
	"slices"

	"backhand/gossip/node"
	"backhand/proxy/internal/message/headers"
)

// cloudflareNetworks are those of https://www.cloudflare.com/ips/. Compare them at each release,
// because Cloudflare has given up networks before.
var cloudflareNetworks = []netip.Prefix{
	netip.MustParsePrefix("103.21.244.0/22"),
	netip.MustParsePrefix("103.22.200.0/22"),
	netip.MustParsePrefix("103.31.4.0/22"),
	netip.MustParsePrefix("104.16.0.0/13"),
	netip.MustParsePrefix("104.24.0.0/14"),
	netip.MustParsePrefix("108.162.192.0/18"),
	netip.MustParsePrefix("131.0.72.0/22"),
	netip.MustParsePrefix("141.101.64.0/18"),
	netip.MustParsePrefix("162.158.0.0/15"),
	netip.MustParsePrefix("172.64.0.0/13"),
	netip.MustParsePrefix("173.245.48.0/20"),
	netip.MustParsePrefix("188.114.96.0/20"),
	netip.MustParsePrefix("190.93.240.0/20"),
	netip.MustParsePrefix("197.234.240.0/22"),
	netip.MustParsePrefix("198.41.128.0/17"),
	netip.MustParsePrefix("2400:cb00::/32"),
	netip.MustParsePrefix("2405:8100::/32"),
	netip.MustParsePrefix("2405:b500::/32"),
	netip.MustParsePrefix("2606:4700::/32"),
	netip.MustParsePrefix("2803:f800::/32"),
	netip.MustParsePrefix("2a06:98c0::/29"),
	netip.MustParsePrefix("2c0f:f248::/32"),
}

// CloudflareNetworks returns the networks from which Cloudflare's proxy connects.
func CloudflareNetworks() []netip.Prefix { return slices.Clone(cloudflareNetworks) }

// cloudflareClientHeader is the Settings.ClientHeader for Cloudflare.
const cloudflareClientHeader = "cf-connecting-ip"

// isFromCloudflare reports whether a trusted peer is Cloudflare's proxy, or passes on its requests
// as the daemon of a tunnel does.
func (x *exchange) isFromCloudflare() bool {
	if x.site.Cloudflare && headers.ContainsAddr(cloudflareNetworks, x.connInfo.peer) {
		return true
	}
	if x.site.ClientHeader != cloudflareClientHeader || node.IsPublicAddr(x.connInfo.peer) {
		return false
	}
	_, namesVisitor := x.req.Lookup(cloudflareClientHeader)
	return namesVisitor
}
