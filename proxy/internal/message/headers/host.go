package headers

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"backhand/gossip/node"
)

// HostName normalizes a Host value: lower case, no port, brackets or trailing dot, and IPv6
// addresses in their shortest form.
func HostName(host string) string {
	if strings.IndexByte(host, ':') >= 0 {
		if h, _, err := net.SplitHostPort(host); err == nil {
			host = h
		} else {
			host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
		}
		if strings.IndexByte(host, ':') >= 0 { // only IPv6 addresses have several spellings
			if a, err := netip.ParseAddr(host); err == nil {
				return a.String()
			}
		}
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// Port returns the port in host, or "".
func Port(host string) string {
	i := strings.LastIndexByte(host, ':')
	if i < 0 || i < strings.LastIndexByte(host, ']') {
		return ""
	}
	port := host[i+1:]
	for j := range len(port) {
		if port[j] < '0' || '9' < port[j] {
			return ""
		}
	}
	return port
}

// PortOrDefault returns the port in host, or the default port of the scheme.
func PortOrDefault(host, proto string) string {
	if port := Port(host); port != "" {
		return port
	}
	if proto == "https" {
		return "443"
	}
	return "80"
}

// StripPort removes the port from host and changes nothing else.
func StripPort(host string) string {
	if i := strings.LastIndexByte(host, ':'); i > strings.LastIndexByte(host, ']') {
		return host[:i]
	}
	return host
}

// Authority returns a member's address in a form that is valid in a URL or a Host header.
func Authority(addr string) string {
	if _, isSocket := node.SocketPath(addr); isSocket {
		return node.SocketHost + ":80"
	}
	return addr
}

// ValidServerName reports whether a lower-case name is allowed in TLS SNI (RFC 6066, section 3).
func ValidServerName(name string) bool {
	if len(name) == 0 || len(name) > 253 {
		return false
	}
	for label := range strings.SplitSeq(name, ".") {
		if len(label) == 0 || len(label) > 63 {
			return false
		}
	}
	for i := range len(name) {
		if c := name[i]; !(('a' <= c && c <= 'z') || ('0' <= c && c <= '9') || c == '-' || c == '_' || c == '.') {
			return false
		}
	}
	_, err := netip.ParseAddr(name)
	return err != nil
}

// NormalizeAddr removes the zone and unmaps an IPv4-mapped address.
func NormalizeAddr(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

// AddrPort converts a TCP address. For others, such as Unix sockets, it returns 0.0.0.0:0.
func AddrPort(a net.Addr) netip.AddrPort {
	if tcp, ok := a.(*net.TCPAddr); ok {
		if ap := tcp.AddrPort(); ap.IsValid() {
			return netip.AddrPortFrom(NormalizeAddr(ap.Addr()), ap.Port())
		}
	}
	return netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
}

func ContainsAddr(list []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Contains(a) })
}
