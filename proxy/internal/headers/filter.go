package headers

import (
	"bytes"
	"strings"

	"backhand/proxy/h1"
)

// PassesInRequest reports whether a field of a client's head may be passed on to a member, whoever the client is: what is said
// anew for each connection, and what frames the body, is not, nor what only agents may say, nor Proxy, of which CGI makes
// HTTP_PROXY.
func PassesInRequest(f *h1.Field) bool {
	switch f.ID {
	case h1.Unknown:
		return true
	case h1.Host, h1.ContentLength, h1.Proxy:
		return false
	case h1.Expect: // said anew
		return !EqualFold(f.Value, "100-continue")
	}
	return !f.ID.HopByHop() && !f.ID.Ours()
}

// PassesInResponse reports whether a field of a member's response is passed on to the client: what is for one connection only
// is not, nor what frames the body, nor what is between agents.
func PassesInResponse(f *h1.Field) bool {
	return !f.Named && !f.ID.HopByHop() && !f.ID.Ours() && f.ID != h1.ContentLength
}

// PassesInTrailers reports whether a trailer may be passed on. Those for framing, routing, authentication, request
// modifiers and response controls count only in a head, if at all, as do such as say what a body is (RFC 9110, section
// 6.5.1): who merges trailers into the head would else take them for what was checked there. Digests of the body are
// meant to come behind it (RFC 9530).
func PassesInTrailers(f *h1.Field) bool {
	if f.Named || !f.ID.InTrailers() || CarriesClientIP(f.Name) {
		return false
	}
	if f.ID != h1.Unknown {
		return true
	}
	plain := strings.ReplaceAll(strings.ToLower(string(f.Name)), "_", "-")
	switch plain {
	case "authentication-info", "idempotency-key", "x-idempotency-key", "accept-ranges", "alt-svc", "refresh":
		return false
	case "content-digest":
		return true
	}
	for _, prefix := range []string{"proxy-", "if-", "content-"} {
		if strings.HasPrefix(plain, prefix) {
			return false
		}
	}
	return h1.IDOf(plain).InTrailers()
}

// FilterTrailerNames leaves in Trailer fields only the names of those that pass.
func FilterTrailerNames(s *h1.Section) {
	if !s.Has(h1.Trailer) {
		return
	}
	for i := range s.Fields {
		f := &s.Fields[i]
		if f.ID != h1.Trailer {
			continue
		}
		var left [][]byte
		for name := range bytes.SplitSeq(f.Value, []byte(",")) {
			name = bytes.TrimSpace(name)
			if h1.ValidToken(name) && PassesInTrailers(&h1.Field{Name: name, ID: h1.IDOf(name)}) {
				left = append(left, name)
			}
		}
		f.Value = bytes.Join(left, []byte(", "))
		f.Named = f.Named || len(left) == 0 // it is not passed on
	}
}

// CarriesClientIP reports whether proxies say in a field of that name, which is none of the known ones, who the client is. An
// underscore counts as a hyphen: CGI makes the same variable of both.
//
// X-Real-IP, Client-IP and True-Client-IP are treated like X-Forwarded-For: of a client they are removed, of a proxy in
// trusted_proxies and over a hop they pass. We send none ourselves, but Client-IP where Site.ClientIP wants it, as mod_athena did;
// it named who connected last, which behind a proxy is nobody's client.
func CarriesClientIP(name []byte) bool {
	switch len(name) {
	case len("client-ip"): // as long as x-real-ip
		return SameName(name, "client-ip") || SameName(name, "x-real-ip")
	case len("true-client-ip"):
		return SameName(name, "true-client-ip")
	}
	return false
}

// ConnectionOptions returns a copy of what stands in the Connection field of a head.
func ConnectionOptions(s *h1.Section) (list []byte) {
	if !s.Has(h1.Connection) {
		return nil
	}
	for i := range s.Fields {
		if s.Fields[i].ID == h1.Connection {
			list = append(append(list, s.Fields[i].Value...), ',')
		}
	}
	return list
}

// ListContains reports whether a list of Connection options names a field. If it is a trailer, that is for the next hop only as
// well (RFC 9110, section 7.6.1).
func ListContains(options, field []byte) bool {
	for o := range bytes.SplitSeq(options, []byte(",")) {
		if bytes.EqualFold(bytes.TrimSpace(o), field) {
			return true
		}
	}
	return false
}
