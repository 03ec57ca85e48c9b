package proxy

import (
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
)

// appendCookies appends a Cookie field for a member. A cookie with an instruction goes to nobody but the member that it names, or
// the members of the farm that it names; from what all others get it is removed, whether it counts or not. A cookie by which we
// lead a client back to its member goes to none, if an application could take it for its own. What stands beside them stays as
// it is, byte for byte.
//
// So it is without a route, too, though there it decides nothing. Over a hop, the agent of the front has seen to that; all agents
// need the same [cookie].
//
//go:noinline
func (x *exchange) appendCookies(b []byte, f *h1.Field, at *attempt) []byte {
	c := x.site.Cookie
	if x.hop != nil || c != nil && !strings.Contains(headers.UnsafeString(f.Value), c.name) {
		c = nil // the agent that has chosen us has removed it
	}
	if c == nil && len(x.site.hidden) == 0 {
		return f.Append(b)
	}
	from, kept := len(b), 0
	b = append(append(b, f.Name...), ": "...)
	for piece := range strings.SplitSeq(headers.UnsafeString(f.Value), ";") {
		if c != nil && c.withholds(piece, x.orders, at) || x.site.isHidden(piece) {
			continue
		}
		if kept == 0 {
			piece = strings.TrimLeft(piece, " \t")
		} else {
			b = append(b, ';')
		}
		b = append(b, piece...)
		kept++
	}
	if kept == 0 {
		return b[:from]
	}
	return append(b, "\r\n"...)
}

// withholds reports whether a piece of a Cookie field is not for whom the request is handed to.
func (c *Cookie) withholds(piece string, o *orders, at *attempt) bool {
	value, is := c.in(piece)
	return is && !o.passes(value, at) || !is && c.hides(piece)
}

// hides reports whether a piece that is another cookie is this one for some application: Python ends a cookie at a blank or a comma,
// and PHP reads a dot, a blank and a bracket in a name as an underscore, and what is in brackets as an array.
func (c *Cookie) hides(piece string) bool {
	name, _, _ := strings.Cut(piece, "=")
	if name, _, _ = strings.Cut(strings.Trim(name, " \t"), "["); sameToPHP(name, c.name) {
		return true
	}
	for rest := piece; ; {
		i := strings.Index(rest, c.name)
		if i < 0 {
			return false
		}
		behind := strings.TrimLeft(rest[i+len(c.name):], " \t")
		if i > 0 && strings.IndexByte(" \t,", rest[i-1]) >= 0 && strings.HasPrefix(behind, "=") {
			return true
		}
		rest = rest[i+1:]
	}
}

func sameToPHP(a, b string) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range len(a) {
		if a[i] != b[i] && (!isUnderscoreToPHP(a[i]) || !isUnderscoreToPHP(b[i])) {
			return false
		}
	}
	return true
}

func isUnderscoreToPHP(c byte) bool { return c == '_' || c == '.' || c == ' ' }

// passes reports whether a cookie with that value is for whom the request is handed to.
func (o *orders) passes(value string, at *attempt) bool {
	if o == nil {
		return false
	}
	for i := range o.list {
		if a := &o.list[i]; a.valid && a.value == value && a.names(at) {
			return true
		}
	}
	return false
}

// names reports whether an order is about whom the request is handed to.
func (a *order) names(at *attempt) bool {
	switch {
	case at.instead != nil:
		return false
	case a.Do != Move:
		return at.member != nil && at.member.Name == a.Target
	case at.member != nil:
		return at.member.Farm == a.Target
	}
	return at.origin != nil && at.origin.Farm == a.Target
}
