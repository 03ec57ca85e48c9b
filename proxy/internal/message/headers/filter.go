package headers

import (
	"bytes"
	"strings"

	"backhand/proxy/h1"
)

// PassesInRequest reports whether a client's header may be forwarded. Hop-by-hop, framing and
// Backhand-* headers may not, nor may Proxy, which CGI turns into HTTP_PROXY.
func PassesInRequest(f *h1.Field) bool {
	switch f.ID {
	case h1.Unknown:
		return true
	case h1.Host, h1.ContentLength, h1.Proxy:
		return false
	case h1.Expect: // 100-continue is written separately
		return !EqualFold(f.Value, "100-continue")
	}
	return !f.ID.HopByHop() && !f.ID.Ours()
}

// PassesInResponse reports whether a member's header is forwarded to the client. Hop-by-hop,
// framing and Backhand-* headers are not.
func PassesInResponse(f *h1.Field) bool {
	return !f.Named && !f.ID.HopByHop() && !f.ID.Ours() && f.ID != h1.ContentLength
}

// PassOn makes a hop-by-hop header pass like an ordinary one.
func PassOn(s *h1.Section, id h1.ID) {
	for i := 0; s.Has(id) && i < len(s.Fields); i++ {
		if f := &s.Fields[i]; f.ID == id {
			f.ID = h1.Unknown
		}
	}
}

// PassesInTrailers reports whether a trailer may be forwarded. Fields for framing, routing,
// authentication, controls and content metadata may not (RFC 9110, section 6.5.1): a recipient that
// merges trailers into the headers would take them as checked. Digests may (RFC 9530).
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

// FilterTrailerNames removes the names of trailers that are not forwarded from the Trailer header.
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
		f.Named = f.Named || len(left) == 0 // drops the header
	}
}

// CarriesClientIP reports whether name is X-Real-IP, Client-IP or True-Client-IP, which are treated
// like X-Forwarded-For: they pass only from a trusted proxy or over a hop.
func CarriesClientIP(name []byte) bool {
	switch len(name) {
	case len("client-ip"): // same length as x-real-ip
		return SameName(name, "client-ip") || SameName(name, "x-real-ip")
	case len("true-client-ip"):
		return SameName(name, "true-client-ip")
	}
	return false
}

// ConnectionOptions returns a copy of the Connection header's values, separated by commas.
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

// ListContains reports whether a comma-separated list contains a header name. Trailers listed in
// Connection are hop-by-hop too (RFC 9110, section 7.6.1).
func ListContains(options, field []byte) bool {
	for o := range bytes.SplitSeq(options, []byte(",")) {
		if bytes.EqualFold(bytes.TrimSpace(o), field) {
			return true
		}
	}
	return false
}
