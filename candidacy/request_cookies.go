package candidacy

import "strings"

// requestCookie is the text of a cookie, which is not empty, and points into the request's header.
type requestCookie string

// cut returns the name and the value. ok is false if there is no equals sign.
func (c requestCookie) cut() (name, value string, ok bool) {
	name, value, ok = strings.Cut(string(c), "=")
	return name, strings.Trim(value, `"`), ok
}

// cookies returns the request's cookies in order. Sessions ask several times for each request, so
// the header is split once per decision, leniently (RFC 6265, section 5.4).
func (r *Request) cookies() []requestCookie {
	if !r.hasParsedCookies {
		r.parseCookies()
	}
	return r.cookieBuf
}

func (r *Request) parseCookies() {
	r.cookieBuf, r.hasParsedCookies, r.mayHavePin = r.cookieBuf[:0], true, false
	r.pinsFarm = nil
	for _, rest := range r.headerValues("Cookie") {
		for rest != "" {
			var pair string
			pair, rest, _ = strings.Cut(rest, ";")
			pair = strings.TrimSpace(pair)
			if pair != "" {
				r.cookieBuf = append(r.cookieBuf, requestCookie(pair))
				r.mayHavePin = r.mayHavePin || strings.HasPrefix(pair, defaultCookieName)
			}
		}
	}
}

// hasPinLikeCookie reports whether a cookie's name begins with the default name of a pin, as all
// fallback names do. It saves the lookups for most requests.
func (r *Request) hasPinLikeCookie() bool { return len(r.cookies()) > 0 && r.mayHavePin }

// cookieValues returns the values of the named cookie, in the slice that headerValues also uses.
func (r *Request) cookieValues(name string) []string {
	cookies := r.cookies()
	r.valueBuf = r.valueBuf[:0]
	for _, c := range cookies {
		if len(c) > len(name) && c[len(name)] == '=' && string(c[:len(name)]) == name {
			_, value, _ := c.cut()
			r.valueBuf = append(r.valueBuf, value)
		}
	}
	return r.valueBuf
}
