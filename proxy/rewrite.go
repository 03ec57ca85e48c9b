package proxy

import (
	"net"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/urlmap"
	"backhand/proxy/internal/urlpath"
)

// A route may give its members other paths than its clients know: /reports/x is /app/x to them (ProxyPass /reports/
// http://farm_one/app/). Only the prefix is replaced. All readings of the path take the same route, or the request is refused
// (see package urlpath); so the names of the prefix stand in the path as it came, too, if with more slashes and otherwise encoded.

// rewritePath finds out the path that members get, if the route has another one for them. A path that leads out behind the prefix
// is refused: at the members it would lead above To.
func (x *exchange) rewritePath() error {
	if x.route.To == "" {
		return nil
	}
	to, ok := x.route.appendRewrittenPath(x.rewriteBuf[:0], x.path.Raw)
	if !ok {
		return failure.NewAmbiguousPath(urlpath.PartAbove(x.path.Raw), "it escapes "+x.route.To)
	}
	x.rewriteBuf, x.rewrittenPath = to, to
	return nil
}

// appendRewrittenPath appends the path that members get for one as it came. ok is false if it leads out behind the prefix.
//
// A prefix is replaced in whole segments, whether it is written with a slash at its end or without (mod_proxy wants both alike, or
// doubles and drops slashes): of /reports and /app, "/reports" is "/app", and "/reports/" is "/app/". With "/" in its place, both
// are "/".
//
// A path that leads out behind the prefix that is replaced ("/reports/../reports/x") is refused (400): the member would read
// something above To. So is one that does so only to those who decode %2F or cut parameters off ("..;").
func (r *route) appendRewrittenPath(b []byte, raw string) (to []byte, ok bool) {
	rest := urlpath.Behind(raw, strings.Count(r.prefix, "/"))
	if urlpath.Climbs(rest) {
		return b, false
	}
	if r.to == "" {
		if rest == "" || rest[0] != '/' {
			b = append(b, '/')
		}
		rest = urlpath.FromFirstName(rest)
	}
	return append(append(b, r.to...), rest...), true
}

// A physical whose URL has a path gets it before that of each request, whether the route rewrites or not: of
// http://app01:8080/app, a request for /x is one for /app/x.

// upstreamPath returns the path that members get, below that of their own URL.
func (x *exchange) upstreamPath() string {
	if x.rewrittenPath != nil {
		return headers.UnsafeString(x.rewrittenPath)
	}
	return x.path.Raw
}

// pathForMember returns the path that the member gets. It holds until it is asked for again. member may be nil.
//
// The path in a physical's URL stands before that of each request, behind which the route's To was put in: of http://app01:8080/app
// and To /reports, members get /app/reports/x. It is encoded as the file has it, and a slash at its end counts for nothing. The
// check of a farm is asked for as it is written, without that path. A client that is redirected to a physical finds it in its
// Location.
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

// escapesMemberPath reports whether a path leads out of that of the chosen member's URL.
//
// Then it is refused (400), though another member might have no such path.
func (d *decision) escapesMemberPath(path string) bool {
	return d.member != nil && d.member.Path() != "" && urlpath.Climbs(path)
}

// memberPathError is the problem with a path that does. It stands by itself, so that next needs no room for it.
//
//go:noinline
func (x *exchange) memberPathError(d *decision) error {
	return failure.NewAmbiguousPath(urlpath.PartAbove(x.path.Raw), "it escapes "+d.member.Path()+" of "+d.member.Name)
}

// rewriteResponseURLs maps the head of a response.
//
// Mapped back are Location, Content-Location, Refresh and Set-Cookie, in final responses and with a 101. Bodies, Link and interim
// responses are not. A URL behind the host that the client asked for keeps its host and scheme, and has its path mapped; so one that
// is meant for another route of this host is mapped, too, if it begins with To.
func (x *exchange) rewriteResponseURLs() {
	res, rewrites := &x.res.Section, x.rewrittenPath != nil || x.at.memberPath() != ""
	if !res.Has(h1.Location) && !res.Has(h1.ContentLocation) && !res.Has(h1.Refresh) && !rewrites || x.at.fallbackURL != nil {
		return
	}
	var m *urlmap.Mapper
	for i := range x.res.Fields {
		f := &x.res.Fields[i]
		by := urlmap.ForHeader(f.ID)
		if by == nil || f.ID == h1.SetCookie && !rewrites {
			continue
		}
		if m == nil {
			m = x.newURLMapper(rewrites)
		}
		if value, ok := by(m, headers.UnsafeString(f.Value)); ok {
			f.Value = []byte(value)
		}
	}
}

// memberPath returns the path in the member's URL.
func (at *attempt) memberPath() string {
	if at.member == nil {
		return ""
	}
	return at.member.Path()
}

func (x *exchange) newURLMapper(rewrites bool) *urlmap.Mapper {
	m := &urlmap.Mapper{Upstream: x.upstreamAddr(), RewritesPaths: rewrites, ClientScheme: x.client.Proto, ClientHost: x.clientAuthority()}
	if x.req.MethodID == h1.MethodGet || x.req.MethodID == h1.MethodHead {
		m.RequestURI = string(x.pathForMember(x.at.member)) + headers.UnsafeString(x.req.Query)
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
	if at.dest.TLS {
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

// clientAuthority returns host and port under which the client knows us; "" if nobody has said. Some proxies take the port off Host,
// and say it apart.
func (x *exchange) clientAuthority() string {
	site := x.requestedHost()
	if site != "" && !h1.ValidHost([]byte(site)) { // a proxy in front may have said anything
		site = x.host
	}
	if site == "" || headers.Port(site) != "" || x.hop == nil && !x.client.PeerTrusted {
		return site
	}
	for i := range x.req.Fields {
		f := &x.req.Fields[i]
		if f.ID != h1.XForwardedOther || f.Named || !headers.EqualFold(f.Name, "X-Forwarded-Port") {
			continue
		}
		// Those of the two schemes need not be named; and behind a proxy for TLS, many say 80, which is their own way to us.
		if port := headers.Port(":" + headers.UnsafeString(f.Value)); port != "" && len(port) <= 5 && port != "80" && port != "443" {
			return strings.TrimSuffix(site, ":") + ":" + port
		}
	}
	return site
}
