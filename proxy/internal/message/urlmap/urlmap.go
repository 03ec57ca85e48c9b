// Package urlmap rewrites the URLs and cookies in response headers, like nginx's proxy_redirect and
// Apache's ProxyPassReverse.
package urlmap

import (
	"cmp"
	"net/url"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
)

// On every route, URLs in Location, Content-Location and Refresh that point at the upstream are
// rewritten (see upstream.go). If the route or the member's URL changes the path, also:
//
//   - URLs with the host of any member, the farm's name, the client's host or no host are mapped.
//   - In Set-Cookie, Path is mapped, and a Domain that names a member or the farm is dropped.
//
// A path is mapped if it starts with MemberPrefix and TargetPrefix, unless it is public already
// (see isPublicPath). Anything else stays unchanged, as does a URL that browsers may parse
// differently, because it may contain untrusted input.

// Mapper translates a member's URLs to those that the client knows.
type Mapper struct {
	Upstream      Upstream
	RewritesPaths bool   // map paths, and hosts other than the upstream
	AlwaysMaps    bool   // no path counts as public already
	RequestURI    string // the member's path and query for a GET or HEAD; otherwise ""

	PublicPrefix string // the route's path, without trailing slash
	MemberPrefix string // the path of the member's URL, likewise
	TargetPrefix string // replaces PublicPrefix after MemberPrefix, likewise
	ClientScheme string // http or https
	ClientHost   string // the host and port that the client requested; may be ""
	ClientQuery  string // without the question mark

	FarmNames [2]string // that members may use as a host
	Members   []*node.Member
	OriginURL *url.URL // set if the local origin responded
}

// ForHeader returns the function that maps a header's value, or nil.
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

// mapURL maps a URL or a path. ok is false if it stays unchanged.
func (m *Mapper) mapURL(s string) (mapped string, ok bool) {
	if !headers.IsVisible(s) || strings.IndexByte(s, '\\') >= 0 {
		return "", false // browsers drop white space and treat backslashes as slashes
	}
	scheme, rest, ok := cutScheme(s)
	authority, more, hasHost := cutAuthority(rest)
	switch {
	case !ok, scheme != "" && !hasHost, hasHost && !h1.ValidHost([]byte(authority)):
		return "", false
	case !hasHost:
		return m.mapPathOnly(rest)
	case m.isCallback(scheme, authority, pathOf(more)):
		return "", false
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

// isCallback reports whether a parameter of the request's query names the URL, like OAuth's
// redirect_uri. That URL is in the client's terms, in which localhost is the user's computer. Its
// query and fragment are not compared, because the server adds its result there.
func (m *Mapper) isCallback(scheme, authority, path string) bool {
	if scheme == "http" && m.ClientScheme == "https" &&
		strings.EqualFold(stripDefaultPort(scheme, authority), stripDefaultPort("https", m.ClientHost)) {
		return false // a server that is unaware of TLS has built the parameter, as for a login page
	}
	authority, path = stripDefaultPort(scheme, authority), unescape(path)
	for parameter := range strings.SplitSeq(m.ClientQuery, "&") {
		_, value, _ := strings.Cut(parameter, "=")
		namedScheme, rest, _ := cutScheme(unescape(value))
		named, more, hasHost := cutAuthority(rest)
		if hasHost && namedScheme == scheme && unescape(pathOf(more)) == path &&
			strings.EqualFold(stripDefaultPort(scheme, named), authority) {
			return true
		}
	}
	return false
}

// unescape decodes percent-encoding, or returns s if that is malformed.
func unescape(s string) string {
	if decoded, err := url.PathUnescape(s); err == nil {
		return decoded
	}
	return s
}

// isClientHost reports whether authority is the client's host or the Host sent, with any scheme.
func (m *Mapper) isClientHost(scheme, authority string) bool {
	name := stripDefaultPort(scheme, authority)
	return strings.EqualFold(name, stripDefaultPort(m.ClientScheme, m.ClientHost)) ||
		strings.EqualFold(name, stripDefaultPort(m.ClientScheme, m.Upstream.Host))
}

// mapMemberPath maps a path on an internal host; known skips that check. A path outside the
// responding member's prefix may be under that of another member on that host.
func (m *Mapper) mapMemberPath(known bool, scheme, authority, path string) (mapped string, ok bool) {
	authority = stripDefaultPort(scheme, authority)
	if !known && !m.isInternalHost(scheme, authority) {
		return "", false
	}
	mapped, ok = m.mapPath(path)
	if ok {
		return mapped, true
	}
	for _, member := range m.Members {
		if member.Path() != m.MemberPrefix &&
			strings.EqualFold(authority, stripDefaultPort(MemberScheme(member), member.HostPort())) {
			mapped, ok = m.mapPathUnder(member.Path(), path)
			if ok {
				return mapped, true
			}
		}
	}
	return "", false
}

// mapPathOnly maps a URL without a host. It adds the client's if the result would start with "//".
func (m *Mapper) mapPathOnly(s string) (mapped string, ok bool) {
	if !m.RewritesPaths || !strings.HasPrefix(s, "/") {
		return "", false // a relative path resolves correctly as it is
	}
	mapped, ok = m.mapPath(s)
	if ok && strings.HasPrefix(mapped, "//") {
		return m.ClientScheme + "://" + m.ClientHost + mapped, m.ClientHost != ""
	}
	return mapped, ok && mapped != s
}

// mapPath maps a path with its query and fragment. ok is false if it has no public equivalent.
func (m *Mapper) mapPath(s string) (mapped string, ok bool) {
	if path := pathOf(s); m.isPublicPath(path) && !m.changesOnlyTrailingSlash(path) {
		return s, true
	}
	return m.mapPathUnder(m.MemberPrefix, s)
}

// isPublicPath reports whether path is under PublicPrefix, as it is in the responses of an
// application that is configured with its public URL. If path is under the member's prefixes too,
// the longer prefix decides.
func (m *Mapper) isPublicPath(path string) bool {
	if m.AlwaysMaps || m.PublicPrefix == "" {
		return false
	}
	if _, ok := m.cutPrefixes(m.MemberPrefix, path); ok &&
		len(m.MemberPrefix)+len(m.TargetPrefix) >= len(m.PublicPrefix) {
		return false
	}
	rest, ok := strings.CutPrefix(urlpath.Normalize(path), m.PublicPrefix)
	return ok && (rest == "" || rest[0] == '/' || rest[0] == ';')
}

// changesOnlyTrailingSlash reports whether path is the path that the member received, with a
// trailing slash added or removed. Such a redirect is in the member's terms, whatever its prefix.
func (m *Mapper) changesOnlyTrailingSlash(path string) bool {
	requested := pathOf(m.RequestURI)
	return path == requested+"/" || path+"/" == requested
}

// pathOf removes the query and fragment.
func pathOf(s string) string {
	if n := strings.IndexAny(s, "?#"); n >= 0 {
		return s[:n]
	}
	return s
}

// mapPathUnder replaces base and TargetPrefix with PublicPrefix. ok is false if s lacks them.
func (m *Mapper) mapPathUnder(base, s string) (mapped string, ok bool) {
	n := len(pathOf(s))
	rest, ok := m.cutPrefixes(base, s[:n])
	if !ok || urlpath.EscapesRoot(rest) {
		return "", false
	}
	mapped = m.PublicPrefix + rest
	if mapped == "" {
		mapped = "/"
	}
	return mapped + s[n:], true
}

// cutPrefixes removes base and TargetPrefix, as whole segments, from the start of path.
func (m *Mapper) cutPrefixes(base, path string) (rest string, ok bool) {
	rest, ok = strings.CutPrefix(path, base)
	if ok {
		rest, ok = strings.CutPrefix(rest, m.TargetPrefix)
	}
	return rest, ok && (rest == "" || rest[0] == '/')
}

// mapRefresh maps the URL, quoted or not, in a value such as "5; url=/app/x".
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

// mapCookie maps a cookie's Path and drops an internal Domain. A __Host- cookie keeps its path,
// because browsers accept only "/".
func (m *Mapper) mapCookie(s string) (mapped string, ok bool) {
	first, rest, more := strings.Cut(s, ";")
	if !more {
		return "", false
	}
	var b strings.Builder
	b.WriteString(first)
	keepPath := strings.HasPrefix(strings.ToLower(strings.TrimSpace(first)), "__host-")
	for attribute := range strings.SplitSeq(rest, ";") {
		name, value, _ := strings.Cut(attribute, "=")
		value = strings.TrimSpace(value)
		switch strings.ToLower(strings.TrimSpace(name)) {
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

// mapCookiePath maps a cookie's path. The member's root becomes the public prefix without a
// trailing slash, so that it matches with and without one.
func (m *Mapper) mapCookiePath(s string) (mapped string, ok bool) {
	if s == "" || s[0] != '/' || strings.IndexByte(m.PublicPrefix, ';') >= 0 || m.isPublicPath(s) {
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

// isInternalHost reports whether authority is the farm's name, or a member's with its scheme.
func (m *Mapper) isInternalHost(scheme, authority string) bool {
	for _, name := range m.FarmNames {
		if strings.EqualFold(authority, name) {
			return true
		}
	}
	for _, member := range m.Members {
		if by := MemberScheme(member); strings.EqualFold(authority,
			stripDefaultPort(by, member.HostPort())) && (scheme == "" || scheme == by) {
			return true
		}
	}
	return m.OriginURL != nil && strings.EqualFold(authority, stripDefaultPort(m.OriginURL.Scheme, m.OriginURL.Host))
}

// isInternalDomain reports whether domain names a member or the farm, and not the client's host.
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

// MemberScheme returns the scheme with which a member is reached.
func MemberScheme(m *node.Member) string {
	if (m.URL != nil && m.URL.Scheme == "https") || (m.Node != nil && m.Node.TLS) {
		return "https"
	}
	return "http"
}

// cutScheme splits off a URL's scheme, if any. ok is false if it is neither http nor https.
func cutScheme(s string) (scheme, rest string, ok bool) {
	i := strings.IndexAny(s, ":/?#")
	if i < 0 || s[i] != ':' {
		return "", s, true
	}
	scheme = strings.ToLower(s[:i])
	return scheme, s[i+1:], scheme == "http" || scheme == "https"
}

// cutAuthority splits "//authority/path". ok is false if s does not start with two slashes.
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

func stripDefaultPort(scheme, authority string) string {
	implied := ":80"
	if scheme == "https" {
		implied = ":443"
	}
	return strings.TrimSuffix(strings.TrimSuffix(authority, implied), ":")
}
