package forwardauth

import (
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/template"
)

// newSubrequest returns the request that describes r to the service.
func (g *Guard) newSubrequest(r *filter.Request) *filter.Subrequest {
	s := &g.settings
	q := &filter.Subrequest{
		Farm: s.Farm, Timeout: s.Timeout, MaxBody: maxBody,
		Host: s.Host, Target: s.Target, ForwardedHost: routedAuthority(r),
		NeedsBody: func(status int) bool { return status/100 != 2 && !g.redirectsToLogin(r, status) },
	}
	if host := g.host.Append(nil, r, template.Options{}); h1.ValidHost(host) {
		q.Host = string(host)
	}
	for i := range r.Head.Fields {
		if f := &r.Head.Fields[i]; passesToService(f) {
			q.Header = f.Append(q.Header)
		}
	}
	q.Edit = func(b []byte, from int) []byte {
		for _, value := range headers.Values(&r.Head.Section, h1.ProxyAuthorization) {
			b = h1.AppendField(b, "Proxy-Authorization", value)
		}
		b = h1.AppendField(b, "X-Forwarded-Method", r.Head.Method)
		b = h1.AppendField(b, "X-Forwarded-Uri", string(r.Head.Path)+string(r.Head.Query))
		return g.edits.EditRequest(r, "", b, from)
	}
	return q
}

// routedAuthority returns the host name that selected the route, with the port that the client
// used. A trusted proxy's X-Forwarded-Host may have come from the client, who could name a host
// for which the service requires no login.
func routedAuthority(r *filter.Request) string {
	host := strings.TrimSuffix(strings.ToLower(headers.StripPort(r.Host)), ".")
	if port := headers.Port(r.Authority); port != "" && host != "" {
		return host + ":" + port
	}
	return host
}

// withheldPrefixes begin the names of headers that describe the body, make a response conditional,
// or tell some services the original URL.
var withheldPrefixes = []string{
	"content-", "if-", "x-forwarded-", "x-original-", "x-rewrite-url", "x-auth-request-redirect",
}

// passesToService reports whether the service receives a header of the client.
func passesToService(f *h1.Field) bool {
	if f.Named || !headers.PassesInRequest(f) || f.ID.Forwarder() {
		return false
	}
	switch f.ID {
	case h1.Expect, h1.Trailer, h1.Range, h1.MaxForwards:
		return false
	}
	for _, prefix := range withheldPrefixes {
		if len(f.Name) >= len(prefix) && headers.SameName(f.Name[:len(prefix)], prefix) {
			return false
		}
	}
	return true
}
