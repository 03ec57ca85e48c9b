package gossip

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

const (
	// DefaultPort is the default gossip port, taken from mod_backhand's examples.
	DefaultPort = 4445

	// MaxPeers limits the peers and their total addresses. Each address costs a datagram per beat.
	MaxPeers = 1024

	maxHostName  = 253 // maximum bytes in a name and in a label (RFC 1035)
	maxHostLabel = 63
)

// Peer is a destination of a [Unicast] transport: an IP address, a host name or an SRV name.
type Peer struct {
	// Host is an IP address, a host name, or the name of SRV records.
	Host string
	// Port is 0 for an SRV name, whose records include the port.
	Port uint16
}

// ParsePeer parses a peer such as "10.58.4.9:4445", "[fd58:4::9]:4445", "web.example.com:4445" or
// "_backhand._udp.example.com".
func ParsePeer(s string) (Peer, error) {
	p, problem := parsePeer(strings.TrimSpace(s))
	if problem != "" {
		return Peer{}, fmt.Errorf("peer %q: %s", s, problem)
	}
	return p, nil
}

// parsePeer parses s, or explains why it is invalid.
func parsePeer(s string) (p Peer, problem string) {
	const example = "want address:port, name:port or an SRV name, such as 10.58.4.9:4445, " +
		"web.example.com:4445 or _backhand._udp.example.com"
	if a, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil && !strings.Contains(s, "]:") {
		return Peer{}, fmt.Sprintf("want a port, such as %s", net.JoinHostPort(a.String(), strconv.Itoa(DefaultPort)))
	}
	host, digits, err := net.SplitHostPort(s)
	isSRV := strings.HasPrefix(s, "_") && strings.Contains(s, "._")
	switch {
	case isSRV && err == nil:
		return Peer{}, fmt.Sprintf("SRV records include the port; remove %q", ":"+digits)
	case isSRV && isHostName(s):
		return Peer{Host: strings.ToLower(s)}, ""
	case err != nil && isHostName(s):
		return Peer{}, fmt.Sprintf("want a port, such as %s", net.JoinHostPort(s, strconv.Itoa(DefaultPort)))
	case err != nil || host == "":
		return Peer{}, example
	}
	port, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || port == 0 {
		return Peer{}, fmt.Sprintf("invalid port %q: want 1 to 65535", digits)
	}
	p = Peer{Host: strings.ToLower(host), Port: uint16(port)}
	if a, err := netip.ParseAddr(host); err == nil {
		p.Host = a.Unmap().String()
		return p, peerAddrProblem(a)
	}
	if !isHostName(host) {
		return Peer{}, example
	}
	return p, ""
}

// peerAddrProblem explains why a cannot be the address of a peer, or returns "" if it can.
func peerAddrProblem(a netip.Addr) string {
	switch {
	case a.Zone() != "":
		return fmt.Sprintf("%v has a zone: want an address that all hosts can use", a)
	case a.IsMulticast():
		return fmt.Sprintf("%v is a multicast group: put it in gossip.send", a)
	case !IsHostAddr(a):
		return fmt.Sprintf("%v is not a host address that other nodes can reach", a)
	}
	return ""
}

// IsHostAddr reports whether a is a unicast address that means the same on every host.
func IsHostAddr(a netip.Addr) bool {
	a = a.Unmap()
	return a.IsValid() && a.Zone() == "" && !a.IsUnspecified() && !a.IsMulticast() &&
		a != netip.AddrFrom4([4]byte{255, 255, 255, 255}) && !(a.Is6() && a.IsLinkLocalUnicast())
}

// isHostName reports whether s is a valid DNS name. A numeric last label, as in "10.58.4", is not.
func isHostName(s string) bool {
	s = strings.TrimSuffix(s, ".")
	if len(s) > maxHostName {
		return false
	}
	label := ""
	for label = range strings.SplitSeq(s, ".") {
		if !isHostLabel(label) {
			return false
		}
	}
	return strings.Trim(label, "0123456789") != ""
}

func isHostLabel(s string) bool {
	if s == "" || len(s) > maxHostLabel || s[0] == '-' || s[len(s)-1] == '-' {
		return false
	}
	for _, c := range []byte(s) {
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' && c != '_' {
			return false
		}
	}
	return true
}

// IsSRV reports whether p is an SRV name.
func (p Peer) IsSRV() bool { return p.Port == 0 }

// AddrPort returns the peer's address, or the zero AddrPort if p is a name.
func (p Peer) AddrPort() netip.AddrPort {
	a, err := netip.ParseAddr(p.Host)
	if err != nil {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(a, p.Port)
}

// String returns p in the form that ParsePeer accepts.
func (p Peer) String() string {
	if p.IsSRV() {
		return p.Host
	}
	return net.JoinHostPort(p.Host, strconv.Itoa(int(p.Port)))
}
