package bans

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"backhand/gossip/node"
)

// The shortest prefixes that can be banned. A /32 is the usual allocation of an IPv6 provider.
const (
	minBits4 = 16
	minBits6 = 32
)

var (
	nat64 = netip.MustParsePrefix("64:ff9b::/96")

	// local has the addresses of this host itself, and the address of clients on Unix sockets.
	local = []netip.Prefix{
		netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("0.0.0.0/32"), netip.MustParsePrefix("::/127"),
	}
)

// normalize returns the IPv4 address in an IPv4-mapped or NAT64 address, and removes any zone.
func normalize(addr netip.Addr) netip.Addr { return node.ClientOf(addr).Addr() }

// Parse returns the network that an address or prefix stands for, if it can be banned on any host.
// An IPv6 address stands for its /64, because a client can choose any address in it.
func Parse(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	if addr, addrErr := netip.ParseAddr(text); addrErr == nil && addr.Zone() == "" {
		p, err = node.ClientOf(addr), nil
	}
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("%q is not an IP address or network: "+
			"write, for example, 203.0.113.7 or 203.0.113.0/24", text)
	}
	p = p.Masked()
	if addr := normalize(p.Addr()); addr != p.Addr() && p.Bits() >= 96 {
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

// Format returns the text from which [Parse] gets p. It omits the length of an IPv4 address.
func Format(p netip.Prefix) string {
	if p.Addr().Is4() {
		return strings.TrimSuffix(p.String(), "/32")
	}
	return p.String()
}

// Protected holds the addresses to which no ban applies, each with a description such as
// "a trusted proxy". It is immutable once it is shared.
type Protected struct {
	addresses map[netip.Addr]string
	networks  []protectedNetwork
}

type protectedNetwork struct {
	netip.Prefix
	description string
}

// AddAddress protects addr, unless it is invalid.
func (p *Protected) AddAddress(addr netip.Addr, description string) {
	if p.addresses == nil {
		p.addresses = map[netip.Addr]string{}
	}
	if addr.IsValid() {
		p.addresses[normalize(addr)] = description
	}
}

// AddNetworks protects the networks.
func (p *Protected) AddNetworks(networks []netip.Prefix, description string) {
	for _, n := range networks {
		p.networks = append(p.networks, protectedNetwork{n, description})
	}
}

// Contains reports whether a client's address is protected.
func (p *Protected) Contains(client netip.Addr) bool {
	addr := normalize(client)
	for _, n := range p.networks {
		if n.Contains(addr) || n.Contains(client) {
			return true
		}
	}
	return p.addresses[addr] != ""
}

// Overlap describes one protected address in network, or returns "" if there is none.
func (p *Protected) Overlap(network netip.Prefix) string {
	for _, n := range p.networks {
		if n.Overlaps(network) {
			return fmt.Sprintf("%s (%s)", n.description, Format(n.Prefix))
		}
	}
	if network.IsSingleIP() && p.addresses[network.Addr()] == "" {
		return ""
	}
	var lowest netip.Addr
	for addr := range p.addresses {
		if network.Contains(addr) && (!lowest.IsValid() || addr.Less(lowest)) {
			lowest = addr
		}
	}
	if !lowest.IsValid() {
		return ""
	}
	return fmt.Sprintf("%s (%v)", p.addresses[lowest], lowest)
}
