package component

import (
	"net/netip"
)

// ContainsAddr reports whether any of the prefixes contains addr.
func ContainsAddr(prefixes []netip.Prefix, addr netip.Addr) bool {
	for _, p := range prefixes {
		if p.Contains(addr.Unmap()) {
			return true
		}
	}
	return false
}
