package component

import (
	"net/netip"
)

// Allows reports whether the address is in one of the networks.
func Allows(prefixes []netip.Prefix, addr netip.Addr) bool {
	for _, p := range prefixes {
		if p.Contains(addr.Unmap()) {
			return true
		}
	}
	return false
}
