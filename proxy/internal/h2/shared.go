package h2

import "backhand/proxy/h1"

// This file exports what package h3 shares: HTTP/3 has the same rules for headers (RFC 9114,
// section 4), and its streams use the same memory budget.

// FieldSection holds decoded headers or trailers. The zero value is empty.
type FieldSection struct{ list headerList }

// Add appends a field, and reports whether the section is still within the size limit.
func (s *FieldSection) Add(name, value string, lim *Limits) bool {
	f := headerField{name: name, value: value}
	s.list.fields, s.list.size = append(s.list.fields, f), s.list.size+f.size()
	return s.list.size <= lim.maxHeaderListSize()
}

// Value returns the value of the first field with the name, or "".
func (s *FieldSection) Value(name string) string {
	for _, f := range s.list.fields {
		if f.name == name {
			return f.value
		}
	}
	return ""
}

// Request is a request's headers in HTTP/1.1 syntax, and what its stream needs to know of them.
type Request struct {
	Head            []byte // of a rejected request, at most the request line
	ContentLength   int64  // -1 if unknown
	ExpectsContinue bool
	IsWebSocket     bool
	IsDuplex        bool // a WebSocket or gRPC
}

// Request translates request headers. ended means that no body follows.
func (s *FieldSection) Request(ended bool, lim *Limits) (Request, *h1.Error) {
	var r requestInfo
	head, err := r.appendHTTP1Request(make([]byte, 0, s.list.size), &s.list, ended, lim)
	return Request{head, r.contentLength, r.expectsContinue, r.isWebSocket, r.isDuplex()}, err
}

// Trailers translates request trailers.
func (s *FieldSection) Trailers(lim *Limits) ([]h1.Field, *h1.Error) {
	return convertTrailers(&s.list, lim)
}

// Errors for rejected requests.
var (
	ErrHeadersTooLarge = errHeadersTooLarge
	ErrBodyLength      = errBodyLength
)

// MaxFieldSection returns the size limit of a block of headers or trailers, encoded or decoded.
func (l *Limits) MaxFieldSection() int { return l.maxHeaderListSize() }
