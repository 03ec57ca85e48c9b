package urlmap

import (
	"net/netip"
	"strings"

	"backhand/proxy/internal/headers"
)

// A web server that writes whole URLs knows only how it was asked itself: by http, where the client may have come by https; at its
// own port, and perhaps by a name that nobody outside knows. In a redirect that leads clients past us, or nowhere. So a URL whose
// scheme, host and port are those at which the member was asked leads back to where the client came from. Over a hop, the agent in
// front of the server sees to that, which knows both.

// Upstream is where a member was asked, as it may write that itself.
type Upstream struct {
	Scheme string
	Host   string    // Host, with the port if there is one
	Port   string    // of the member
	Names  [2]string // hosts of the member: that at which it was dialled, and its name
}

// isSentHost reports whether an authority is the Host that the member was told.
func (a *Upstream) isSentHost(authority string) bool {
	return strings.EqualFold(stripDefaultPort(a.Scheme, authority), stripDefaultPort(a.Scheme, a.Host))
}

// isOwnAuthority reports whether an authority has the member's port, behind the host that it was told, or one of its own.
func (a *Upstream) isOwnAuthority(authority string) (own, sent bool) {
	if headers.PortOrDefault(authority, a.Scheme) != a.Port {
		return false, false
	}
	host := headers.HostName(authority)
	if host == headers.HostName(a.Host) {
		return true, true
	}
	return host != "" && (host == a.Names[0] || host == a.Names[1] || isLoopback(host) && isLoopback(a.Names[0])), false
}

// isLoopback reports whether a host leads to the one who asks.
func isLoopback(host string) bool {
	addr, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && addr.IsLoopback()
}

// publicOrigin reports whether a URL is one at which the member was asked, and returns the place at which the client has come to it:
// scheme, host and port. That is "" if the URL is to stay, since it leads clients to the other scheme of the host that they know:
// from http to https; or from https to http, to what the client has just asked for. Back from there it would be a circle.
func (m *Mapper) publicOrigin(scheme, authority, path string) (origin string, isUpstream bool) {
	isSent := m.Upstream.isSentHost(authority)
	own, sentName := m.Upstream.isOwnAuthority(authority)
	if !isSent && !own || scheme != "" && scheme != m.Upstream.Scheme || m.ClientHost == "" {
		return "", false
	}
	bothSchemes := headers.Port(m.ClientHost) == "" // may be at their ports there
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
