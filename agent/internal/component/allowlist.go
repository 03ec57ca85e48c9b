package component

import (
	"net/netip"
)

// ContainsAddr reports whether the address is in one of the networks.
func ContainsAddr(prefixes []netip.Prefix, addr netip.Addr) bool {
	for _, p := range prefixes {
		if p.Contains(addr.Unmap()) {
			return true
		}
	}
	return false
}
