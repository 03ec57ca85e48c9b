package node

import (
	"net/netip"
	"slices"
)

// internalNetworks are not routed on the Internet, and are used by VPNs and container networks.
var internalNetworks = []netip.Prefix{
	netip.MustParsePrefix("100.64.0.0/10"), // RFC 6598
	netip.MustParsePrefix("198.18.0.0/15"), // RFC 2544
	netip.MustParsePrefix("240.0.0.0/4"),   // RFC 1112
}

// IsPublicAddr reports whether a is a unicast address outside private address space.
func IsPublicAddr(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() &&
		!slices.ContainsFunc(internalNetworks, func(p netip.Prefix) bool { return p.Contains(a.Unmap()) })
}
