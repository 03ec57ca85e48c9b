package classify

import (
	"net/netip"

	"backhand/gossip/node"
)

// NetworkOf returns the /16 of an IPv4 client, or the /32 of an IPv6 client.
func NetworkOf(client netip.Addr) netip.Prefix {
	bits := 32
	client = node.ClientOf(client).Addr()
	if client.Is4() {
		bits = 16
	}
	network, _ := client.Prefix(bits) // the length is valid
	return network
}
