package h1

import (
	"bytes"
	"unicode"
	"unicode/utf8"
)

// Form is the form of a request's target (RFC 9112, section 3.2).
type Form uint8

const (
	OriginForm    Form = iota // /path?query
	AbsoluteForm              // http://host/path?query
	AuthorityForm             // host:port, with CONNECT
	AsteriskForm              // *, with OPTIONS
)

// Scheme is the scheme of a target in absolute form.
type Scheme uint8

const (
	NoScheme Scheme = iota // the target is in another form
	HTTP
	HTTPS
)

var (
	slash    = []byte("/")
	asterisk = []byte("*")
)

// readTarget parses the request target. Authority form is only for CONNECT, and asterisk form only
// for OPTIONS (RFC 9112, sections 3.2.1 to 3.2.4).
func (r *Request) readTarget() parseResult {
	t := r.Target
	switch {
	case len(t) == 0:
		return badStartLine
	case r.MethodID == MethodConnect:
		return r.readAuthorityForm()
	case t[0] == '/':
		return r.readPath(t)
	case len(t) == 1 && t[0] == '*':
		r.Form, r.Path = AsteriskForm, t
		if r.MethodID != MethodOptions {
			return badTargetForm
		}
		return parseOK
	}
	return r.readAbsoluteForm()
}

// readPath splits and validates the path and query. The query keeps its question mark.
func (r *Request) readPath(b []byte) parseResult {
	i := 0
	for ; i < len(b) && b[i] != '?'; i++ {
		switch {
		case b[i] >= utf8.RuneSelf:
			c, size := utf8.DecodeRune(b[i:])
			if size == 1 || mayBeTrimmed(c) {
				return badTarget
			}
			i += size - 1
		case charClass[b[i]]&isTargetChar == 0:
			return badTarget
		case b[i] == '%' && (i+2 >= len(b) || charClass[b[i+1]]&charClass[b[i+2]]&isHexDigit == 0):
			return badTarget
		}
	}
	r.Path, r.Query = b[:i:i], b[i:]
	if classPrefixLen(r.Query, isTargetChar) < len(r.Query) {
		return badTarget
	}
	return parseOK
}

// mayBeTrimmed reports whether some servers strip the character from a path. With it, a request
// could miss the access rules for /admin here and still reach /admin there.
func mayBeTrimmed(c rune) bool { return unicode.IsSpace(c) || unicode.IsControl(c) || c == '\ufeff' }

// readAbsoluteForm parses the form that clients send to proxies, which every recipient must accept.
func (r *Request) readAbsoluteForm() parseResult {
	r.Form = AbsoluteForm
	i := bytes.Index(r.Target, []byte("://"))
	if i < 0 {
		return badTargetForm
	}
	switch scheme := r.Target[:i]; {
	case equalKnownName(scheme, "http"):
		r.Scheme = HTTP
	case equalKnownName(scheme, "https"):
		r.Scheme = HTTPS
	case classPrefixLen(scheme, isTokenChar) < len(scheme) || len(scheme) == 0:
		return badTargetForm
	default:
		return badScheme
	}
	rest := r.Target[i+len("://"):]
	n := bytes.IndexAny(rest, "/?#")
	if n < 0 {
		n = len(rest)
	}
	if v := r.readAuthority(rest[:n:n]); v != parseOK {
		return v
	}
	if v := r.readPath(rest[n:]); v != parseOK {
		return v
	}
	if len(r.Path) > 0 {
		return parseOK
	}
	r.Path = slash
	if r.MethodID == MethodOptions && len(r.Query) == 0 {
		r.Path = asterisk // RFC 9112, section 3.2.4
	}
	return parseOK
}

// readAuthorityForm parses host:port. The port is required (RFC 9110, section 9.3.6).
func (r *Request) readAuthorityForm() parseResult {
	r.Form = AuthorityForm
	if bytes.IndexByte(r.Target, '/') >= 0 {
		return badTargetForm
	}
	if v := r.readAuthority(r.Target); v != parseOK {
		return v
	}
	if port, _ := splitAuthority(r.Target); len(port) == 0 {
		return badAuthority
	}
	return parseOK
}

func (r *Request) readAuthority(b []byte) parseResult {
	if bytes.IndexByte(b, '@') >= 0 {
		return hasUserinfo // RFC 9110, section 4.2.4
	}
	if _, ok := splitAuthority(b); !ok {
		return badAuthority
	}
	r.Authority = b
	return parseOK
}

// ValidHost reports whether b is a valid Host value. The package documentation gives the rules.
func ValidHost(b []byte) bool {
	_, ok := splitAuthority(b)
	return ok
}

const maxHostLen = 255 // the limit of DNS

// splitAuthority parses uri-host [":" port] (RFC 9110, section 4.2.1). The port may be empty.
func splitAuthority(b []byte) (port []byte, ok bool) {
	n := classPrefixLen(b, isHostChar)
	if len(b) > 0 && b[0] == '[' {
		n = bytes.IndexByte(b, ']') + 1
		if n == 0 || !validIPv6(b[1:n-1]) {
			return nil, false
		}
	}
	if n == 0 || n > maxHostLen {
		return nil, false
	}
	if n == len(b) {
		return nil, true
	}
	if b[n] != ':' {
		return nil, false
	}
	port = b[n+1:]
	if len(port) == 0 {
		return nil, true
	}
	value, ok := parseDecimal(port)
	return port, ok && len(port) <= 5 && 1 <= value && value <= 65535
}

// validIPv6 reports whether b is an IPv6 address without zone (RFC 3986, section 3.2.2).
func validIPv6(b []byte) bool {
	groups, shortened := 0, false
	if len(b) >= 2 && b[0] == ':' && b[1] == ':' {
		shortened, b = true, b[2:]
	}
	for len(b) > 0 {
		n := classPrefixLen(b, isHexDigit)
		if n < len(b) && b[n] == '.' {
			if !validIPv4(b) {
				return false
			}
			groups += 2
			break
		}
		if n == 0 || n > 4 {
			return false
		}
		groups++
		b = b[n:]
		if len(b) == 0 {
			break
		}
		if b[0] != ':' || len(b) == 1 {
			return false
		}
		b = b[1:]
		if b[0] == ':' {
			if shortened {
				return false
			}
			shortened, b = true, b[1:]
		}
	}
	if shortened {
		return groups < 8 // "::" stands for at least one group
	}
	return groups == 8
}

// validIPv4 reports whether b is four numbers from 0 to 255, without leading zeros.
func validIPv4(b []byte) bool {
	for i := range 4 {
		n := 0
		for n < len(b) && isDigit(b[n]) {
			n++
		}
		value, ok := parseDecimal(b[:n])
		if !ok || n > 3 || value > 255 || (n > 1 && b[0] == '0') {
			return false
		}
		b = b[n:]
		if i == 3 {
			break
		}
		if len(b) == 0 || b[0] != '.' {
			return false
		}
		b = b[1:]
	}
	return len(b) == 0
}
