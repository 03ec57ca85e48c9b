package control

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
)

// ParseBanNetwork returns the network that an address or prefix stands for, if it can be banned on any host.
// An IPv6 address stands for its /64, because a client can choose any address in it.
func ParseBanNetwork(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	if addr, addrErr := netip.ParseAddr(text); addrErr == nil && addr.Zone() == "" {
		p, err = node.ClientOf(addr), nil
	}
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("%q is not an IP address or network: "+
			"write, for example, 203.0.113.7 or 203.0.113.0/24", text)
	}
	p = p.Masked()
	if addr := NormalizeAddr(p.Addr()); addr != p.Addr() && p.Bits() >= 96 {
		p = netip.PrefixFrom(addr, p.Bits()-96)
	}
	if p.Bits() < minBits4 || (p.Addr().Is6() && (p.Bits() < minBits6 || p.Overlaps(nat64))) {
		return netip.Prefix{}, fmt.Errorf("%s is too large: the limits are /%d for IPv4 and /%d for "+
			"IPv6; use route.deny for more", text, minBits4, minBits6)
	}
	if slices.ContainsFunc(local, p.Overlaps) {
		return netip.Prefix{}, fmt.Errorf("%s includes localhost or the unspecified address, "+
			"which cannot be banned", text)
	}
	return p, nil
}

// The shortest prefixes that can be banned. A /32 is the usual allocation of an IPv6 provider.
const minBits4, minBits6 = 16, 32

var nat64 = netip.MustParsePrefix("64:ff9b::/96")

// local has the addresses of this host itself, and the address of clients on Unix sockets.
var local = []netip.Prefix{
	netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("0.0.0.0/32"), netip.MustParsePrefix("::/127"),
}

// NormalizeAddr returns the IPv4 address in an IPv4-mapped or NAT64 address, and removes any zone.
func NormalizeAddr(addr netip.Addr) netip.Addr { return node.ClientOf(addr).Addr() }

const MaxBanDuration = 10 * 365 * 24 * time.Hour
