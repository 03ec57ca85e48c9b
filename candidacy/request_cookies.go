package candidacy

import "strings"

// requestCookie is a cookie of a request. Its strings point into the header.
type requestCookie struct{ name, rawValue string }

func (c requestCookie) value() string { return strings.Trim(c.rawValue, `"`) }

// cookies returns the request's cookies in order. Sessions ask several times for each request, so the
// header is parsed once per decision, leniently (RFC 6265, section 5.4).
func (r *Request) cookies() []requestCookie {
	if !r.hasParsedCookies {
		r.parseCookies()
	}
	return r.cookieBuf
}

func (r *Request) parseCookies() {
	r.cookieBuf, r.hasParsedCookies, r.mayHavePin = r.cookieBuf[:0], true, false
	for _, rest := range r.headerValues("Cookie") {
		for rest != "" {
			pair := rest
			rest = ""
			if i := strings.IndexByte(pair, ';'); i >= 0 {
				pair, rest = pair[:i], pair[i+1:]
			}
			pair = strings.TrimSpace(pair)
			if i := strings.IndexByte(pair, '='); i >= 0 {
				r.cookieBuf = append(r.cookieBuf, requestCookie{pair[:i], pair[i+1:]})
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
	for i := range cookies {
		if cookies[i].name == name {
			r.valueBuf = append(r.valueBuf, cookies[i].value())
		}
	}
	return r.valueBuf
}
