package headers

import (
	"net/netip"

	"backhand/gossip/node"
	"backhand/proxy/h1"
)

// pseudoIPv4 has the addresses that Cloudflare can report for clients that use IPv6.
var pseudoIPv4 = netip.MustParsePrefix("240.0.0.0/4")

// KeepOnlyClient makes f describe a direct request from the client, with the client's scheme. It
// is for a CDN, which sets those two but passes on any other forwarding header that its clients
// send. The origin then needs no list of the CDN's networks.
func (f *Forwarding) KeepOnlyClient(req *h1.Request) {
	client := f.Client
	claimsPrivate := !node.IsPublicAddr(client) && !pseudoIPv4.Contains(client)
	if claimsPrivate && node.IsPublicAddr(f.peer) { // the address of a tunnel would have more rights
		client = f.peer // another customer of the CDN claims to be on a private network
	}
	*f = Forwarding{Client: client, peer: client, Proto: f.Proto, Host: UnsafeString(req.Host), ViaCDN: true}
}
