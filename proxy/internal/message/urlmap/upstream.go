package urlmap

import (
	"net/netip"
	"strings"

	"backhand/proxy/internal/message/headers"
)

// A web server builds absolute URLs from how it was reached: its own scheme and port, and perhaps
// an internal name. Such URLs would bypass the proxy or lead nowhere, so they are rewritten to the
// client's scheme and host. Behind a hop, the origin's agent does that, because it knows both.

// Upstream is the address at which a member was reached, in the forms that it may use in URLs.
type Upstream struct {
	Scheme string
	Host   string    // the Host header that was sent
	Port   string    // the member's port
	Names  [2]string // the dialed host and the member's name
}

// isSentHost reports whether authority is the Host that the member received.
func (a *Upstream) isSentHost(authority string) bool {
	return strings.EqualFold(stripDefaultPort(a.Scheme, authority), stripDefaultPort(a.Scheme, a.Host))
}

// isOwnAuthority reports whether authority has the member's port, with the Host that was sent
// (sent) or one of the member's own names.
func (a *Upstream) isOwnAuthority(authority string) (own, sent bool) {
	if headers.PortOrDefault(authority, a.Scheme) != a.Port {
		return false, false
	}
	host := headers.HostName(authority)
	if host == headers.HostName(a.Host) {
		return true, true
	}
	return host != "" && (host == a.Names[0] || host == a.Names[1] || (isLoopback(host) && isLoopback(a.Names[0]))), false
}

func isLoopback(host string) bool {
	addr, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && addr.IsLoopback())
}

// publicOrigin reports whether a URL points at the upstream, and returns the client's scheme and
// authority for it. That is "" if the URL must stay because it switches the client's scheme: from
// http to https, or from https to http for the URL just requested, where rewriting would loop.
func (m *Mapper) publicOrigin(scheme, authority, path string) (origin string, isUpstream bool) {
	isSent := m.Upstream.isSentHost(authority)
	own, sentName := m.Upstream.isOwnAuthority(authority)
	if (!isSent && !own) || (scheme != "" && scheme != m.Upstream.Scheme) || m.ClientHost == "" {
		return "", false
	}
	bothSchemes := headers.Port(m.ClientHost) == "" // default ports, so both schemes may work
	switch {
	case scheme == "" && isSent:
		return "", true
	case m.Upstream.Scheme == "https" && m.ClientScheme == "http" && (isSent || sentName):
		if !bothSchemes {
			return "", true
		}
		return "https://" + m.ClientHost, true
	case m.Upstream.Scheme == "http" && m.ClientScheme == "https" && isSent && bothSchemes && path == m.RequestURI:
		return "", true
	}
	return m.ClientScheme + "://" + m.ClientHost, true
}
