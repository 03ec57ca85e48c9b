package proxy

import (
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/urlpath"
)

// A route may give its members other paths than its clients know: /reports/x is /app/x to them (ProxyPass /reports/
// http://farm_one/app/). Only the prefix is replaced. All readings of the path take the same route, or the request is refused
// (see package urlpath); so the names of the prefix stand in the path as it came, too, if with more slashes and otherwise encoded.

// rewrite finds out the path that members get, if the route has another one for them. A path that leads out behind the prefix
// is refused: at the members it would lead above To.
func (x *exchange) rewrite() error {
	if x.route.To == "" {
		return nil
	}
	to, ok := x.route.appendTo(x.goal[:0], x.path.Raw)
	if !ok {
		return failure.NewAmbiguousPath(urlpath.PartAbove(x.path.Raw), "it escapes "+x.route.To)
	}
	x.goal, x.to = to, to
	return nil
}

// appendTo appends the path that members get for one as it came. ok is false if it leads out behind the prefix.
//
// A prefix is replaced in whole segments, whether it is written with a slash at its end or without (mod_proxy wants both alike, or
// doubles and drops slashes): of /reports and /app, "/reports" is "/app", and "/reports/" is "/app/". With "/" in its place, both
// are "/".
//
// A path that leads out behind the prefix that is replaced ("/reports/../reports/x") is refused (400): the member would read
// something above To. So is one that does so only to those who decode %2F or cut parameters off ("..;").
func (r *route) appendTo(b []byte, raw string) (to []byte, ok bool) {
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

// below returns the path that members get, below that of their own URL.
func (x *exchange) below() string {
	if x.to != nil {
		return headers.UnsafeString(x.to)
	}
	return x.path.Raw
}

// pathAt returns the path that the member gets. It holds until it is asked for again. member may be nil.
//
// The path in a physical's URL stands before that of each request, behind which the route's To was put in: of http://app01:8080/app
// and To /reports, members get /app/reports/x. It is encoded as the file has it, and a slash at its end counts for nothing. The
// check of a farm is asked for as it is written, without that path. A client that is redirected to a physical finds it in its
// Location.
func (x *exchange) pathAt(member *node.Member) []byte {
	path := x.to
	if path == nil {
		path = x.req.Path
	}
	if member == nil || member.Path() == "" {
		return path
	}
	x.full = append(append(x.full[:0], member.Path()...), path...)
	return x.full
}

// leadsAbove reports whether a path leads out of that of the chosen member's URL.
//
// Then it is refused (400), though another member might have no such path.
func (d *decision) leadsAbove(path string) bool {
	return d.member != nil && d.member.Path() != "" && urlpath.Climbs(path)
}

// ledAbove is the problem with a path that does. It stands by itself, so that next needs no room for it.
//
//go:noinline
func (x *exchange) ledAbove(d *decision) error {
	return failure.NewAmbiguousPath(urlpath.PartAbove(x.path.Raw), "it escapes "+d.member.Path()+" of "+d.member.Name)
}
