package candidacy

import (
	"net"
	"net/netip"
	"strings"

	"backhand/gossip/node"
)

func httpRedirectToIP() Spec {
	return Spec{
		Name: "HTTPRedirectToIP", Usage: "HTTPRedirectToIP",
		Doc: "Redirects the client (302) to the chosen member's IP address instead of proxying. " +
			"The URL has the member's scheme, and its port unless that is the scheme's default. " +
			"This step does not change the candidates.",
		Source: announcement, Example: "HTTPRedirectToIP",
		Make: func(*Args) Step { return redirectStep(addressOf) },
	}
}

func httpRedirectToName() Spec {
	return Spec{
		Name: "HTTPRedirectToName", Usage: "HTTPRedirectToName [FORMAT]",
		Doc: "Redirects the client (302) to the chosen member's host name instead of proxying. " +
			"FORMAT (default `%S`) builds the name:\n\n" +
			"- `%S` is the member's name and `%H` is the request's host.\n" +
			"- `%2S` omits the first two parts of the name and `%-2S` the last two. `%H` works " +
			"the same way.\n" +
			"- Other characters are copied.\n\n" +
			"For the member www-1.datacenter-3.provider.net and the host www.client.com, " +
			"`%-2S.%1H` gives www-1.datacenter-3.client.com.\n\n" +
			"The URL has the member's scheme, and its port unless that is the scheme's default. " +
			"FORMAT can set another port: `%S:8080`. If the result is not a valid host name, the " +
			"request is proxied. This step does not change the candidates.",
		Source:  announcement + "; the FORMAT syntax is not confirmed by that source",
		Example: "HTTPRedirectToName %-2S.%1H",
		Make:    makeHTTPRedirectToName,
	}
}

func makeHTTPRedirectToName(a *Args) Step {
	f := parseNameFormat(a, a.Word("%S"))
	return redirectStep(f.host)
}

// redirectStep returns a step that leaves the candidates alone and turns the answer into a redirect.
func redirectStep(hostOf func(*Request, *node.Member) string) Step {
	host := func(req *Request, m *node.Member) string {
		if _, isSocket := node.SocketPath(m.HostPort()); isSocket {
			return "" // no client can go there
		}
		return hostOf(req, m)
	}
	return Step{
		Run: func(req *Request, in []*node.Member) []*node.Member {
			req.Redirect = Redirect{On: true, Host: host}
			return in
		},
		Note: func(req *Request, m *node.Member) string {
			if m.Self {
				return "this host, no redirect"
			}
			if h := host(req, m); h != "" {
				return "redirect to " + h
			}
			return "no valid host name, no redirect"
		},
	}
}

// addressOf returns where the member itself can be reached: by IP address, or by the host that the file names.
func addressOf(_ *Request, m *node.Member) string {
	host := ""
	if addr, ok := m.Addr(); !ok {
		host = m.URL.Hostname()
	} else if addr.IsValid() && addr.Zone() == "" { // a zone means something on this host only
		host = addr.Unmap().String()
	}
	return withPort(host, portOf(m))
}

// portOf returns the port at which the member is reached, or "" if it is the default one of its scheme.
func portOf(m *node.Member) string {
	_, port, err := net.SplitHostPort(m.HostPort())
	secure := m.URL != nil && m.URL.Scheme == "https" || m.Node != nil && m.Node.TLS
	if err != nil || secure && port == "443" || !secure && port == "80" {
		return ""
	}
	return port
}

// withPort returns host:port, host alone if there is no port, or "" if host is none that may stand in a Location.
func withPort(host, port string) string {
	addr, err := netip.ParseAddr(host)
	switch {
	case err != nil && !validHostName(host):
		return ""
	case port != "":
		return net.JoinHostPort(host, port)
	case addr.Is6():
		return "[" + host + "]"
	}
	return host
}

// validHostName is strict since names come in beats, from anybody: nothing in one may end the host of a Location early,
// such as a slash, an @, or a line break. Dots must stand between parts.
func validHostName(s string) bool {
	if s == "" || len(s) > node.MaxName {
		return false
	}
	for part := range strings.SplitSeq(s, ".") {
		if part == "" || len(part) > 63 {
			return false
		}
	}
	return strings.IndexFunc(s, func(r rune) bool { return r != '.' && !isHostRune(r) }) < 0
}

func isHostRune(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '-'
}
