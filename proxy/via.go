package proxy

import "backhand/proxy/h1"

// saysVia reports whether agents stand in the field Via of a request. Those of a release that knows no other mark find their loops
// by it.
func (x *exchange) saysVia(at *attempt) bool { return at.toAgent || x.site.Via }

// appendMarks appends the fields by which we know the request if it comes back. That in Forwarded is there already.
func (x *exchange) appendMarks(b []byte, at *attempt) []byte {
	b = h1.AppendField(b, "CDN-Loop", x.h.pseudonym)
	if !x.saysVia(at) {
		return b
	}
	b = append(b, "Via: 1."...)
	if x.a.proto == "HTTP/2.0" {
		b = append(b[:len(b)-2], "2.0"...)
	} else {
		b = append(b, '0'+x.req.Minor)
	}
	b = append(append(b, ' '), x.h.pseudonym...)
	return append(b, "\r\n"...)
}
