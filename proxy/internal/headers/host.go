package headers

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"backhand/gossip/node"
)

// HostName returns the name of a Host field in lower case, without port, brackets and a dot at its end. An address of IPv6 is in
// its shortest form.
func HostName(host string) string {
	if strings.IndexByte(host, ':') >= 0 {
		if h, _, err := net.SplitHostPort(host); err == nil {
			host = h
		} else {
			host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
		}
		if strings.IndexByte(host, ':') >= 0 { // only those of IPv6 can be written in several ways
			if a, err := netip.ParseAddr(host); err == nil {
				return a.String()
			}
		}
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// Port returns the port that stands behind a host; "" if there is none.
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

// PortOrDefault returns the port at which a client has asked for a host: that which it named, else that of the scheme.
func PortOrDefault(host, proto string) string {
	if port := Port(host); port != "" {
		return port
	}
	if proto == "https" {
		return "443"
	}
	return "80"
}

// StripPort returns a host as it is written, up to its port.
func StripPort(host string) string {
	if i := strings.LastIndexByte(host, ':'); i > strings.LastIndexByte(host, ']') {
		return host[:i]
	}
	return host
}

// Authority returns the address of a member as it may stand in a URL, or in Host.
func Authority(addr string) string {
	if _, isSocket := node.SocketPath(addr); isSocket {
		return node.SocketHost + ":80"
	}
	return addr
}

// ValidServerName reports whether a name, in lower case, may stand in a handshake (RFC 6066, section 3).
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
		if c := name[i]; !('a' <= c && c <= 'z' || '0' <= c && c <= '9' || c == '-' || c == '_' || c == '.') {
			return false
		}
	}
	_, err := netip.ParseAddr(name)
	return err != nil
}

// NormalizeAddr returns the address without zone, and as IPv4 if it is such an address in IPv6.
func NormalizeAddr(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

// AddrPort returns an address of TCP; of anything else, such as a Unix socket, 0.0.0.0:0.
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
