package node

import (
	"encoding/binary"
	"net/netip"
)

var (
	nat64 = netip.MustParsePrefix("64:ff9b::/96") // RFC 6052
	// In these networks, unrelated clients share a /64.
	localNAT64 = netip.MustParsePrefix("64:ff9b:1::/48") // RFC 8215
	teredo     = netip.MustParsePrefix("2001::/32")
)

// ClientOf returns the addresses that count as one client: an IPv4 address, also behind NAT64, or
// an IPv6 /64, because a client can use any address in it. The prefix is not masked.
func ClientOf(addr netip.Addr) netip.Prefix {
	addr = addr.Unmap().WithZone("")
	if nat64.Contains(addr) {
		b := addr.As16()
		addr = netip.AddrFrom4([4]byte(b[12:]))
	}
	isTranslated := localNAT64.Contains(addr) || teredo.Contains(addr)
	if addr.Is4() || addr.IsLoopback() || isTranslated {
		return netip.PrefixFrom(addr, addr.BitLen())
	}
	return netip.PrefixFrom(addr, 64)
}

// ClientKey returns [ClientOf] as a number. Agents exchange it for shared rate limits.
func ClientKey(addr netip.Addr) uint64 {
	if !addr.Is4() {
		addr = ClientOf(addr).Masked().Addr()
	}
	b := addr.As16()
	if addr.Is4() {
		return 0xff<<56 | uint64(binary.BigEndian.Uint32(b[12:])) // multicast is never a source
	}
	return binary.BigEndian.Uint64(b[:8]) ^ binary.BigEndian.Uint64(b[8:])*0x9e3779b97f4a7c15
}
