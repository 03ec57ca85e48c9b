package proxy

import (
	"net"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/urlmap"
)

// mapBack maps the head of a response.
//
// Mapped back are Location, Content-Location, Refresh and Set-Cookie, in final responses and with a 101. Bodies, Link and interim
// responses are not. A URL behind the host that the client asked for keeps its host and scheme, and has its path mapped; so one that
// is meant for another route of this host is mapped, too, if it begins with To.
func (x *exchange) mapBack() {
	res, rewrites := &x.res.Section, x.to != nil || x.at.base() != ""
	if !res.Has(h1.Location) && !res.Has(h1.ContentLocation) && !res.Has(h1.Refresh) && !rewrites || x.at.instead != nil {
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
			m = x.mapping(rewrites)
		}
		if value, ok := by(m, headers.UnsafeString(f.Value)); ok {
			f.Value = []byte(value)
		}
	}
}

// base returns the path in the member's URL.
func (at *attempt) base() string {
	if at.member == nil {
		return ""
	}
	return at.member.Path()
}

func (x *exchange) mapping(rewrites bool) *urlmap.Mapper {
	m := &urlmap.Mapper{Upstream: x.askedAt(), RewritesPaths: rewrites, ClientScheme: x.client.Proto, ClientHost: x.clientSite()}
	if x.req.MethodID == h1.MethodGet || x.req.MethodID == h1.MethodHead {
		m.RequestURI = string(x.pathAt(x.at.member)) + headers.UnsafeString(x.req.Query)
	}
	if !rewrites {
		return m
	}
	m.MemberPrefix, m.FarmNames[0] = x.at.base(), x.out.Farm
	if x.route != nil {
		m.FarmNames[1] = x.route.Farm
	}
	if x.to != nil {
		m.PublicPrefix, m.TargetPrefix = x.route.prefix, x.route.to
	}
	if f := x.h.cfg.Snapshot().Farm(x.out.Farm); f != nil {
		m.Members = f.Members
	}
	if o := x.at.origin; o != nil {
		m.OriginURL = o.URL
	}
	return m
}

func (x *exchange) askedAt() urlmap.Upstream {
	at := &x.at
	host, port, _ := net.SplitHostPort(headers.Authority(at.dest.Addr))
	a := urlmap.Upstream{Scheme: "http", Host: x.toldHost(), Port: port, Names: [2]string{headers.HostName(host)}}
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

// clientSite returns host and port under which the client knows us; "" if nobody has said. Some proxies take the port off Host,
// and say it apart.
func (x *exchange) clientSite() string {
	site := x.askedHost()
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
