package proxy

import (
	"slices"
	"strings"

	"backhand/candidacy"
	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
)

// addCookie adds the one that leads the client back to the member that answers, if the chain wants it.
func (x *exchange) addCookie() {
	c := &x.at.cookie
	name := c.Name()
	if name == "" {
		return
	}
	if line := c.Line(setsCookie(&x.res.Section, name)); line != "" {
		x.res.Fields = append(x.res.Fields, h1.Field{Name: []byte("Set-Cookie"), Value: []byte(line), ID: h1.SetCookie})
	}
}

// setsCookie reports whether a response sets a cookie of that name.
func setsCookie(s *h1.Section, name string) bool {
	if !s.Has(h1.SetCookie) {
		return false
	}
	return slices.ContainsFunc(s.Fields, func(f h1.Field) bool {
		is, _, _ := strings.Cut(headers.UnsafeString(f.Value), "=")
		return f.ID == h1.SetCookie && strings.Trim(is, " \t") == name
	})
}

// hiddenCookies returns the names of the cookies that no member may see if they are ours.
func hiddenCookies(r *Routes) (names []string) {
	if r == nil {
		return nil
	}
	for _, rt := range r.all {
		if rt.Chain != nil {
			names = append(names, rt.Chain.Hides()...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// isHidden reports whether a piece of a Cookie field is such a cookie.
func (s *site) isHidden(piece string) bool {
	name, value, _ := strings.Cut(piece, "=")
	return candidacy.IsMark(strings.Trim(value, " \t\"")) && slices.Contains(s.hidden, strings.Trim(name, " \t"))
}
