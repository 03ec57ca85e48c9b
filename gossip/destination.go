package gossip

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// Destination is a multicast or broadcast address for beats. It is written like the argument of
// mod_backhand's MulticastStats directive: "address:port[,ttl]".
type Destination struct {
	Addr netip.AddrPort
	// TTL is the multicast hop limit (not a timeout), from 0 (this host only) to 255. The default
	// is 1, the local network. Broadcast has no TTL. An IPv6 group also has a scope: regardless of
	// the TTL, routers forward ff05::/16 only within the site, and never ff02::/16.
	TTL int
}

// ParseDestination parses a multicast destination, "239.255.221.20:4445,1" or
// "[ff05::db8:4445]:4445,1", or a broadcast one, "10.58.4.255:4445" (first octet below 224).
func ParseDestination(s string) (Destination, error) {
	addr, ttl, hasTTL := strings.Cut(s, ",")
	ap, err := netip.ParseAddrPort(strings.TrimSpace(addr))
	if err != nil {
		return Destination{}, fmt.Errorf("destination %q: want address:port[,ttl], such as 239.255.221.20:4445,1 or "+
			"[ff05::db8:4445]:4445,1", s)
	}
	d := Destination{Addr: netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())}
	if problem := d.addressProblem(); problem != "" {
		return Destination{}, fmt.Errorf("destination %q: %s", s, problem)
	}
	if !d.Multicast() {
		if hasTTL {
			return Destination{}, fmt.Errorf("destination %q: a broadcast address has no "+
				"TTL; remove %q", s, ","+ttl)
		}
		return d, nil
	}
	d.TTL = 1
	if hasTTL {
		n, err := strconv.ParseUint(strings.TrimSpace(ttl), 10, 8)
		if err != nil {
			return Destination{}, fmt.Errorf("destination %q: invalid TTL %q: "+
				"want a number from 0 to 255", s, ttl)
		}
		d.TTL = int(n)
	}
	return d, nil
}

// addressProblem explains why beats cannot be sent to the address, or returns "" if they can.
func (d Destination) addressProblem() string {
	a := d.Addr.Addr()
	switch {
	case d.Addr.Port() == 0:
		return "want a port from 1 to 65535"
	case a.Zone() != "":
		return fmt.Sprintf("remove %q: set the interface with gossip.interface", "%"+a.Zone())
	case a.Is4() && a.As4()[0] >= 240 && a != netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return fmt.Sprintf("%v is reserved, want 224.0.0.0 to 239.255.255.255 for multicast", a)
	case a.Is6() && !a.IsMulticast():
		return "IPv6 has no broadcast: use a multicast group such as ff05::db8:4445, " +
			"or list hosts in gossip.peers"
	case a.Is6() && (multicastScope(a) == 0 || multicastScope(a) == 15):
		return fmt.Sprintf("the scope of %v is reserved: use ff05::/16 (site-local) or another "+
			"scope from ff01::/16 to ff0e::/16", a)
	}
	return ""
}

// multicastScope returns the scope of an IPv6 group: 1 is host, 2 link, 5 site and 14 global.
func multicastScope(a netip.Addr) byte { return a.As16()[1] & 0x0f }

// Multicast reports whether d is a multicast group rather than a broadcast address.
func (d Destination) Multicast() bool { return d.Addr.Addr().IsMulticast() }

// String returns d in the form that ParseDestination accepts.
func (d Destination) String() string {
	if d.Multicast() {
		return fmt.Sprintf("%v,%d", d.Addr, d.TTL)
	}
	return d.Addr.String()
}
