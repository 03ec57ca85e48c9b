package proxy

import (
	"cmp"
	"net"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlmap"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter/rewrite"
)

// upstreamPath returns the path for members, without the path of their own URL.
func (x *exchange) upstreamPath() string {
	if x.rewrittenPath != nil {
		return headers.UnsafeString(x.rewrittenPath)
	}
	return x.path.Raw
}

// upstreamHost returns the Host header for members, or "" if there is none.
func (x *exchange) upstreamHost() string { return cmp.Or(x.hostOverride, x.host) }

// upstreamQuery returns the query for members, with its question mark.
func (x *exchange) upstreamQuery() []byte {
	if x.rewrittenQuery != nil {
		return x.rewrittenQuery
	}
	return x.req.Query
}

// pathForMember returns the full path for a member, which may be nil. It is valid until the next
// call.
//
// The path of a physical's URL is prepended as configured, without a trailing slash: with
// http://app01:8080/app and To /reports, the member gets /app/reports/x. Redirects to a physical
// include that path, but health checks do not.
func (x *exchange) pathForMember(member *node.Member) []byte {
	path := x.rewrittenPath
	if path == nil {
		path = x.req.Path
	}
	if member == nil || member.Path() == "" {
		return path
	}
	x.memberPathBuf = append(append(x.memberPathBuf[:0], member.Path()...), path...)
	return x.memberPathBuf
}

// escapesMemberPath reports whether path climbs out of the path of the chosen member's URL. Such a
// request gets 400, even though another member might have no such path.
func (d *decision) escapesMemberPath(path string) bool {
	return d.member != nil && d.member.Path() != "" && urlpath.EscapesRoot(path)
}

// memberPathError is not inlined, to keep the stack frame of chooseNext small.
//
//go:noinline
func (x *exchange) memberPathError(d *decision) error {
	name, _, _ := strings.Cut(d.member.Name, "?") // it may be a fallback URL
	return failure.NewAmbiguousPath(urlpath.PartEscapingRoot(x.path.Raw), "it escapes "+d.member.Path()+" of "+name)
}

// rewriteResponseURLs maps Location, Content-Location, Refresh and Set-Cookie in a final or 101
// response, but not Link or the body. A URL with the client's host keeps its host and scheme. Its
// path is mapped if it starts with route.Route.To, even if it was meant for another route.
func (x *exchange) rewriteResponseURLs() {
	res, rewrites := &x.res.Section, x.rewrittenPath != nil || x.at.memberPath() != ""
	if (!res.Has(h1.Location) && !res.Has(h1.ContentLocation) && !res.Has(h1.Refresh) && !rewrites) ||
		x.at.fallbackURL != nil {
		return
	}
	mode := rewrite.LocationFor(x.rules)
	if mode == rewrite.LocationOff || x.routeLimits.KeepLocation {
		return
	}
	var m *urlmap.Mapper
	for i := range x.res.Fields {
		f := &x.res.Fields[i]
		by := urlmap.ForHeader(f.ID)
		if by == nil || (f.ID == h1.SetCookie && !rewrites) {
			continue
		}
		if m == nil {
			m = x.newURLMapper(rewrites)
			m.AlwaysMaps = mode == rewrite.LocationAlways
		}
		if value, ok := by(m, headers.UnsafeString(f.Value)); ok {
			f.Value = []byte(value)
		}
	}
}

// memberPath returns the path of the member's URL.
func (at *attempt) memberPath() string {
	if at.member == nil {
		return ""
	}
	return at.member.Path()
}

func (x *exchange) newURLMapper(rewrites bool) *urlmap.Mapper {
	m := &urlmap.Mapper{
		Upstream: x.upstreamAddr(), RewritesPaths: rewrites,
		ClientScheme: x.client.Proto, ClientHost: x.clientAuthority(), ClientQuery: x.query,
	}
	if x.req.MethodID == h1.MethodGet || x.req.MethodID == h1.MethodHead {
		m.RequestURI = string(x.pathForMember(x.at.member)) + headers.UnsafeString(x.upstreamQuery())
	}
	if !rewrites {
		return m
	}
	m.MemberPrefix, m.FarmNames[0] = x.at.memberPath(), x.outcome.Farm
	if x.route != nil {
		m.FarmNames[1] = x.route.Farm
	}
	if x.rewrittenPath != nil {
		m.PublicPrefix, m.TargetPrefix = x.route.prefix, x.route.to
	}
	if f := x.h.cfg.Snapshot().Farm(x.outcome.Farm); f != nil {
		m.Members = f.Members
	}
	if o := x.at.origin; o != nil {
		m.OriginURL = o.URL
	}
	return m
}

func (x *exchange) upstreamAddr() urlmap.Upstream {
	at := &x.at
	host, port, _ := net.SplitHostPort(headers.Authority(at.dest.Addr))
	a := urlmap.Upstream{Scheme: "http", Host: x.upstreamHost(), Port: port, Names: [2]string{headers.HostName(host)}}
	if at.dest.TLS && (!at.toAgent || at.member.Node.TLS) { // SetAgentTLS does not change URLs
		a.Scheme = "https"
	}
	if a.Host == "" {
		a.Host = headers.Authority(at.dest.Addr)
	}
	if at.member != nil {
		a.Names[1] = headers.HostName(at.member.Name)
	}
	return a
}

// clientAuthority returns the host and port that the client used, or "". Some proxies move the port
// from Host to X-Forwarded-Port.
func (x *exchange) clientAuthority() string {
	site := x.requestedHost()
	if site != "" && !h1.ValidHost([]byte(site)) { // X-Forwarded-Host is not validated
		site = x.host
	}
	if site == "" || headers.Port(site) != "" || (x.hop == nil && !x.client.PeerTrusted) {
		return site
	}
	for i := range x.req.Fields {
		f := &x.req.Fields[i]
		if f.ID != h1.XForwardedOther || f.Named || !headers.EqualFold(f.Name, "X-Forwarded-Port") {
			continue
		}
		// Ignore default ports. Many TLS terminators send 80, the port on which they reach us.
		if port := headers.Port(":" + headers.UnsafeString(f.Value)); port != "" && len(port) <= 5 &&
			port != "80" && port != "443" {
			return strings.TrimSuffix(site, ":") + ":" + port
		}
	}
	return site
}
