package candidacy

import (
	"net"
	"net/netip"
	"strconv"
	"strings"

	"backhand/gossip/node"
)

func httpRedirectToIP() Spec {
	return Spec{
		Name: "HTTPRedirectToIP", Usage: "HTTPRedirectToIP",
		Doc: "Redirects the client (302) to the chosen member's IP address instead of proxying. " +
			"The URL has the member's scheme, and its port unless that is the scheme's default. " +
			"This step does not change the candidates. For either redirect, a member's agent needs " +
			"`clients = true`.",
		Source: sourceAnnouncement, Example: "HTTPRedirectToIP",
		Make: func(*Args) Step { return redirectStep(memberHostPort) },
	}
}

func httpRedirectToName() Spec {
	return Spec{
		Name: "HTTPRedirectToName", Usage: "HTTPRedirectToName [FORMAT]",
		Doc: "Is like `HTTPRedirectToIP`, with the member's host name. " +
			"FORMAT (default `%S`) builds the name:\n\n" +
			"- `%S` is the member's name and `%H` is the request's host.\n" +
			"- `%2S` omits the first two parts of the name and `%-2S` the last two. `%H` works " +
			"the same way.\n" +
			"- Other characters are copied.\n\n" +
			"For the member www-1.datacenter-3.provider.net and the host www.client.com, " +
			"`%-2S.%1H` gives www-1.datacenter-3.client.com.\n\n" +
			"FORMAT can set a port: `%S:8080`. If the result is not a valid host name, the " +
			"request is proxied.",
		Source:  sourceAnnouncement + "; the FORMAT syntax is not confirmed by that source",
		Example: "HTTPRedirectToName %-2S.%1H",
		Make:    makeHTTPRedirectToName,
	}
}

func makeHTTPRedirectToName(a *Args) Step {
	f := parseNameFormat(a, a.Word("%S"))
	return redirectStep(f.redirectHost)
}

// redirectStep returns a step that requests a redirect and leaves the candidates unchanged.
func redirectStep(hostOf func(*Request, *node.Member) string) Step {
	host := func(req *Request, m *node.Member) string {
		if _, isSocket := node.SocketPath(m.HostPort()); isSocket {
			return "" // clients cannot reach a Unix socket
		}
		return hostOf(req, m)
	}
	return Step{
		delivers: true,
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

// memberHostPort returns the member's IP address or configured host name, and a non-default port.
func memberHostPort(_ *Request, m *node.Member) string {
	host := ""
	if addr, ok := m.Addr(); !ok {
		host = m.URL.Hostname()
	} else if addr.IsValid() && addr.Zone() == "" { // an IPv6 zone is local to this host
		host = addr.Unmap().String()
	}
	return locationHost(host, nonDefaultPort(m))
}

// nonDefaultPort returns the member's port, or "" if it is the default for its scheme.
func nonDefaultPort(m *node.Member) string {
	_, port, err := net.SplitHostPort(m.HostPort())
	secure := (m.URL != nil && m.URL.Scheme == "https") || (m.Node != nil && m.Node.TLS)
	if err != nil || (secure && port == "443") || (!secure && port == "80") {
		return ""
	}
	return port
}

// locationHost joins host and the optional port. It returns "" if host is unsafe in a Location.
func locationHost(host, port string) string {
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

// validHostName is strict because names in beats are untrusted. A slash, @ or line break could end
// the host part of a Location header early. Empty labels are rejected.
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
	return ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || r == '-'
}

// maxNameFormatLen limits FORMAT, in bytes. A longer one cannot yield a valid host name.
const maxNameFormatLen = 255

// nameFormat builds a host name from a member's name and the request's Host.
type nameFormat struct {
	pieces []namePiece
	port   string // "" if the format has no port
}

// namePiece is literal text or a placeholder in a nameFormat.
type namePiece struct {
	literal        string // used if verb is 0
	verb           byte   // 'S' for the member's name, 'H' for the Host
	stripLabels    int    // number of DNS labels to remove
	stripFromRight bool
}

// parseNameFormat parses text with the placeholders %S, %H, %#S, %#H, %-#S and %-#H (# is a digit).
func parseNameFormat(a *Args, format string) nameFormat {
	var f nameFormat
	if len(format) > maxNameFormatLen {
		a.Fail("FORMAT is %d bytes long, want at most %d", len(format), maxNameFormatLen)
		return f
	}
	rest, port, hasPort := strings.Cut(format, ":")
	if hasPort {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || port[0] == '0' {
			a.Fail("FORMAT is %q: invalid port %q, want 1 to 65535", format, port)
		}
		f.port = port
	}
	if rest == "" {
		a.Fail("FORMAT is %q, want a host name before the port", format)
	}
	for rest != "" {
		text, piece, found := strings.Cut(rest, "%")
		if strings.ContainsFunc(text, func(r rune) bool { return r != '.' && !isHostRune(r) }) {
			a.Fail("FORMAT is %q: %q is not valid in a host name, want letters, digits, "+
				"hyphens and dots", format, text)
		}
		f.pieces = append(f.pieces, namePiece{literal: text})
		if !found {
			break
		}
		p, tail, ok := parseNamePiece(piece)
		if !ok {
			a.Fail("FORMAT is %q: want S or H after %%, or %%2S or %%-2S to omit two parts", format)
			break
		}
		f.pieces, rest = append(f.pieces, p), tail
	}
	return f
}

// parseNamePiece parses the placeholder that follows a % and returns the remaining text.
func parseNamePiece(s string) (p namePiece, tail string, ok bool) {
	s, p.stripFromRight = strings.CutPrefix(s, "-")
	if s != "" && '0' <= s[0] && s[0] <= '9' {
		p.stripLabels, s = int(s[0]-'0'), s[1:]
	} else if p.stripFromRight {
		return p, "", false
	}
	if s == "" || (s[0] != 'S' && s[0] != 'H') {
		return p, "", false
	}
	p.verb = s[0]
	return p, s[1:], true
}

// redirectHost returns the host and port to redirect to, or "" if the name is invalid.
func (f nameFormat) redirectHost(req *Request, m *node.Member) string {
	var b strings.Builder
	for _, p := range f.pieces {
		switch p.verb {
		case 'S':
			b.WriteString(p.strip(m.Name))
		case 'H':
			b.WriteString(p.strip(req.Host))
		default:
			b.WriteString(p.literal)
		}
	}
	switch {
	case !validHostName(b.String()):
		return ""
	case f.port != "":
		return b.String() + ":" + f.port
	}
	return locationHost(b.String(), nonDefaultPort(m))
}

// strip removes p.stripLabels labels from name. It returns "" if none remain.
func (p namePiece) strip(name string) string {
	for range p.stripLabels {
		at := strings.IndexByte(name, '.')
		if p.stripFromRight {
			at = strings.LastIndexByte(name, '.')
		}
		switch {
		case at < 0:
			return ""
		case p.stripFromRight:
			name = name[:at]
		default:
			name = name[at+1:]
		}
	}
	return name
}
