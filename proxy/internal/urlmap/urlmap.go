// Package urlmap rewrites the URLs and cookies in response headers, like nginx's proxy_redirect and
// Apache's ProxyPassReverse.
package urlmap

import (
	"cmp"
	"net/url"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/urlpath"
)

// What members say of their own URLs may be of no use to clients. On all routes, and without one, the URLs in Location,
// Content-Location and Refresh lead back to where the client came from, if they are those at which the member was asked (see
// leadback.go). Members of a route that rewrites have other paths, too, and perhaps hosts that nobody outside knows. So more is
// mapped back there, as ProxyPassReverse and its kind did:
//
//	Location, Content-Location, Refresh   a URL whose host is that of any member, or the farm's name; also a path alone, and one
//	                                      behind the host that the client asked for
//	Set-Cookie                            Domain, if it is the host of a member or the farm's name, is dropped, so that the
//	                                      cookie is for the host alone that the client asked for; Path is mapped
//
// A path is mapped if it is what members have in place of the route's, or below: that of the member's own URL, if it has one,
// with To behind it. What else there is stays as it is, and so does what cannot be read without doubt:
// anybody may have had a hand in a URL that an application sends.

// Mapper leads from what members say to what clients know.
type Mapper struct {
	Upstream      Upstream
	RewritesPaths bool   // paths are mapped, and more hosts than that at which the member was asked
	RequestURI    string // path and query as the member got them, if the client would ask for them once more; else ""

	PublicPrefix string // path, without slash at the end
	MemberPrefix string // what the member's URL has before all paths, likewise
	TargetPrefix string // what members have in place of public, behind that, likewise
	ClientScheme string // http or https, of the client
	ClientHost   string // host, and port, that the client asked for; "": it did not say

	FarmNames [2]string // names by which the farm may call itself
	Members   []*node.Member
	OriginURL *url.URL // of our own origin, if it is that which answers; else nil
}

// ForHeader returns what maps the value of a field; nil if it is not mapped.
func ForHeader(id h1.ID) func(m *Mapper, value string) (mapped string, ok bool) {
	switch id {
	case h1.Location, h1.ContentLocation:
		return (*Mapper).mapURL
	case h1.Refresh:
		return (*Mapper).mapRefresh
	case h1.SetCookie:
		return (*Mapper).mapCookie
	}
	return nil
}

// mapURL maps a URL, or a path alone. ok is false if it stays as it is.
func (m *Mapper) mapURL(s string) (mapped string, ok bool) {
	if !headers.IsVisible(s) || strings.IndexByte(s, '\\') >= 0 {
		return "", false // browsers drop white space, and turn backslashes: what we read is not what they do
	}
	scheme, rest, ok := cutScheme(s)
	authority, more, hasHost := cutAuthority(rest)
	switch {
	case !ok, scheme != "" && !hasHost, hasHost && !h1.ValidHost([]byte(authority)):
		return "", false
	case !hasHost:
		return m.mapPathOnly(rest)
	}
	origin, isUpstream := m.publicOrigin(scheme, authority, more)
	switch {
	case !m.RewritesPaths:
		return origin + more, origin != ""
	case isUpstream && origin == "", !isUpstream && m.isClientHost(scheme, authority):
		origin = s[:len(s)-len(rest)] + "//" + authority
		more, ok = m.mapPath(more)
	default:
		origin = cmp.Or(origin, m.ClientScheme+"://"+m.ClientHost)
		more, ok = m.mapMemberPath(isUpstream, scheme, authority, more)
	}
	return origin + more, ok && m.ClientHost != ""
}

// isClientHost reports whether that is the host that the client asked for, or that the member was told, whatever the scheme.
func (m *Mapper) isClientHost(scheme, authority string) bool {
	name := stripDefaultPort(scheme, authority)
	return strings.EqualFold(name, stripDefaultPort(m.ClientScheme, m.ClientHost)) || strings.EqualFold(name, stripDefaultPort(m.ClientScheme, m.Upstream.Host))
}

// mapMemberPath maps a path at a host, if that is one of ours; known says that it is. If it is not below the path of the member that answers,
// it may be below that of another one there.
//
// What a member with such a path says is mapped back on all routes: from its own path, or, behind the host of another member of the
// farm, from that one's.
func (m *Mapper) mapMemberPath(known bool, scheme, authority, path string) (mapped string, ok bool) {
	authority = stripDefaultPort(scheme, authority)
	if !known && !m.isInternalHost(scheme, authority) {
		return "", false
	}
	if mapped, ok = m.mapPath(path); ok {
		return mapped, true
	}
	for _, member := range m.Members {
		if member.Path() != m.MemberPrefix && strings.EqualFold(authority, stripDefaultPort(MemberScheme(member), member.HostPort())) {
			if mapped, ok = m.mapPathUnder(member.Path(), path); ok {
				return mapped, true
			}
		}
	}
	return "", false
}

// mapPathOnly maps a path. One that would then read as a host gets the client's before it.
func (m *Mapper) mapPathOnly(s string) (mapped string, ok bool) {
	if !m.RewritesPaths || !strings.HasPrefix(s, "/") {
		return "", false // relative to a path that the client knows by another name, but as deep
	}
	mapped, ok = m.mapPath(s)
	if ok && strings.HasPrefix(mapped, "//") {
		return m.ClientScheme + "://" + m.ClientHost + mapped, m.ClientHost != ""
	}
	return mapped, ok
}

// mapPath maps a path with what stands behind it. ok is false if it is not what the member has in place of public, or below.
func (m *Mapper) mapPath(s string) (mapped string, ok bool) { return m.mapPathUnder(m.MemberPrefix, s) }

// mapPathUnder maps a path at a member whose URL has another path.
func (m *Mapper) mapPathUnder(base, s string) (mapped string, ok bool) {
	n := strings.IndexAny(s, "?#")
	if n < 0 {
		n = len(s)
	}
	rest, ok := m.cutPrefixes(base, s[:n])
	if !ok || urlpath.Climbs(rest) {
		return "", false
	}
	mapped = m.PublicPrefix + rest
	if mapped == "" {
		mapped = "/"
	}
	return mapped + s[n:], true
}

// cutPrefixes returns what of a path stands behind base and To; ok is false if they are not its first segments.
func (m *Mapper) cutPrefixes(base, path string) (rest string, ok bool) {
	if rest, ok = strings.CutPrefix(path, base); ok {
		rest, ok = strings.CutPrefix(rest, m.TargetPrefix)
	}
	return rest, ok && (rest == "" || rest[0] == '/')
}

// mapRefresh maps the URL in a value such as 5; url=/app/x, with or without quotes.
func (m *Mapper) mapRefresh(s string) (mapped string, ok bool) {
	at := strings.IndexAny(s, "; ,\t")
	if at < 0 {
		return "", false
	}
	at += len(s[at:]) - len(strings.TrimLeft(s[at:], " \t"))
	if at < len(s) && (s[at] == ';' || s[at] == ',') {
		at++
	}
	u := strings.TrimLeft(s[at:], " \t")
	if len(u) > len("url") && strings.EqualFold(u[:len("url")], "url") {
		if v, is := strings.CutPrefix(strings.TrimLeft(u[len("url"):], " \t"), "="); is {
			u = strings.TrimLeft(v, " \t")
		}
	}
	if u != "" && (u[0] == '"' || u[0] == '\'') {
		quote := u[0]
		u = u[1:]
		if end := strings.IndexByte(u, quote); end >= 0 {
			to, ok := m.mapURL(u[:end])
			return s[:len(s)-len(u)] + to + u[end:], ok
		}
	}
	to, ok := m.mapURL(u)
	return s[:len(s)-len(u)] + to, ok
}

// mapCookie maps a cookie's Path, and drops a Domain that only members have.
//
// A cookie named __Host- keeps its path, since browsers take it only so.
func (m *Mapper) mapCookie(s string) (mapped string, ok bool) {
	first, rest, more := strings.Cut(s, ";")
	if !more {
		return "", false
	}
	var b strings.Builder
	b.WriteString(first)
	keepPath := strings.HasPrefix(strings.ToLower(strings.TrimSpace(first)), "__host-") // has none but the root
	for attribute := range strings.SplitSeq(rest, ";") {
		name, value, _ := strings.Cut(attribute, "=")
		switch value = strings.TrimSpace(value); strings.ToLower(strings.TrimSpace(name)) {
		case "domain":
			if m.isInternalDomain(strings.TrimPrefix(value, ".")) {
				ok = true
				continue
			}
		case "path":
			if p, is := m.mapCookiePath(value); is && !keepPath {
				attribute, ok = name+"="+p, true
			}
		}
		b.WriteByte(';')
		b.WriteString(attribute)
	}
	return b.String(), ok
}

// mapCookiePath maps the path of a cookie. That for all that members have is for all that the client knows of them, with and
// without a slash at the end.
func (m *Mapper) mapCookiePath(s string) (mapped string, ok bool) {
	if s == "" || s[0] != '/' || strings.IndexByte(m.PublicPrefix, ';') >= 0 {
		return "", false
	}
	if s == "/" && m.MemberPrefix+m.TargetPrefix == "" && m.PublicPrefix != "" {
		return m.PublicPrefix, true
	}
	rest, ok := m.cutPrefixes(m.MemberPrefix, s)
	if !ok {
		return "", false
	}
	if m.PublicPrefix+rest == "" {
		return "/", true
	}
	return m.PublicPrefix + rest, true
}

// isInternalHost reports whether that is a member, at its own scheme, or the farm itself.
func (m *Mapper) isInternalHost(scheme, authority string) bool {
	for _, name := range m.FarmNames {
		if strings.EqualFold(authority, name) {
			return true
		}
	}
	for _, member := range m.Members {
		if by := MemberScheme(member); strings.EqualFold(authority, stripDefaultPort(by, member.HostPort())) && (scheme == "" || scheme == by) {
			return true
		}
	}
	return m.OriginURL != nil && strings.EqualFold(authority, stripDefaultPort(m.OriginURL.Scheme, m.OriginURL.Host))
}

// isInternalDomain reports whether a cookie's domain is the host of a member, or the farm itself, and not that of the client.
func (m *Mapper) isInternalDomain(domain string) bool {
	if domain == "" || strings.EqualFold(domain, headers.HostName(m.ClientHost)) {
		return false
	}
	for _, name := range m.FarmNames {
		if strings.EqualFold(domain, name) {
			return true
		}
	}
	for _, member := range m.Members {
		if strings.EqualFold(domain, headers.HostName(member.HostPort())) {
			return true
		}
	}
	return m.OriginURL != nil && strings.EqualFold(domain, m.OriginURL.Hostname())
}

// MemberScheme returns the scheme of the URLs at which a member can be asked.
func MemberScheme(m *node.Member) string {
	if m.URL != nil && m.URL.Scheme == "https" || m.Node != nil && m.Node.TLS {
		return "https"
	}
	return "http"
}

// cutScheme cuts the scheme off a URL, if it has one. ok is false if that is none of HTTP's.
func cutScheme(s string) (scheme, rest string, ok bool) {
	i := strings.IndexAny(s, ":/?#")
	if i < 0 || s[i] != ':' {
		return "", s, true
	}
	scheme = strings.ToLower(s[:i])
	return scheme, s[i+1:], scheme == "http" || scheme == "https"
}

// cutAuthority parts what stands between two slashes and the path. ok is false if there are no two slashes.
func cutAuthority(s string) (authority, path string, ok bool) {
	s, ok = strings.CutPrefix(s, "//")
	if !ok {
		return "", s, false
	}
	n := strings.IndexAny(s, "/?#")
	switch {
	case n < 0:
		return s, "/", true
	case s[n] != '/':
		return s[:n], "/" + s[n:], true
	}
	return s[:n], s[n:], true
}

// stripDefaultPort returns an authority without the port that the scheme implies.
func stripDefaultPort(scheme, authority string) string {
	implied := ":80"
	if scheme == "https" {
		implied = ":443"
	}
	return strings.TrimSuffix(strings.TrimSuffix(authority, implied), ":")
}
