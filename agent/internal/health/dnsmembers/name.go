package dnsmembers

import (
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// HasHostName reports whether a member's URL names its server by a DNS name.
func HasHostName(u *url.URL) bool {
	if u.Opaque != "" { // a Unix socket
		return false
	}
	_, err := netip.ParseAddr(u.Hostname())
	return err != nil
}

// IsSRV reports whether the host of a member's URL is the name of SRV records. The configuration
// gives all other URLs a port.
func IsSRV(u *url.URL) bool { return strings.HasPrefix(u.Host, "_") && u.Port() == "" }

// URL returns the URL that names the replica at addr. For _http._tcp.example.com, its host is
// example.com and not the record's target, which DNS does not authenticate (RFC 6125, section
// 6.2.1).
func URL(member *url.URL, addr string) *url.URL {
	if !IsSRV(member) {
		return member
	}
	labels := strings.SplitN(member.Host, ".", 3)
	_, port, _ := net.SplitHostPort(addr)
	u := *member
	u.Host = net.JoinHostPort(labels[len(labels)-1], port)
	return &u
}

// Family is an IP address family.
type Family int

// The address families. Their values are part of the upgrade protocol.
const (
	Undecided Family = 0
	IPv4      Family = 4
	IPv6      Family = 6
)

// Filter returns the addresses that belong to f.
func (f Family) Filter(addrs []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return a.Is4() != (f == IPv4) })
}

// NeedsFamily reports whether addrs stand for several servers in two families. The same servers are
// usually behind both, so only one family is used.
func NeedsFamily(addrs []netip.Addr) bool {
	return len(addrs) > 2 && isDualStack(addrs)
}

func isDualStack(addrs []netip.Addr) bool {
	return slices.ContainsFunc(addrs, netip.Addr.Is4) && slices.ContainsFunc(addrs, netip.Addr.Is6)
}
