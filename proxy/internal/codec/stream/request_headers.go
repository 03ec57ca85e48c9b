package stream

import (
	"crypto/rand"
	"encoding/base64"
	"strconv"
	"strings"

	"backhand/proxy/h1"
)

// This file translates request headers to HTTP/1.1. It rejects only what would change meaning in
// translation and what only HTTP/2 and HTTP/3 forbid. Package h1 validates the rest.

// Errors for rejected requests. They are those of package h1 where it has an equivalent.
var (
	errMethod          = h1Error("method")
	errTarget          = h1Error("target")
	errTargetForm      = h1Error("target_form")
	errScheme          = h1Error("scheme")
	errHost            = h1Error("host")
	errHostRepeated    = h1Error("host_repeated")
	errContentLength   = h1Error("content_length")
	errHeaderName      = h1Error("field_name")
	errHeaderValue     = h1Error("field_value")
	ErrHeadersTooLarge = h1Error("head_size")
	errTooManyHeaders  = h1Error("field_count")

	errPseudoHeader = &h1.Error{Status: 400, Reason: "start_line", Text: "A pseudo-header is " +
		"missing, repeated or unknown."}
	errConnectionHeader = &h1.Error{Status: 400, Reason: "connection", Text: "Connection-specific " +
		"headers are allowed only in HTTP/1."}
	ErrBodyLength = &h1.Error{Status: 400, Reason: "content_length", Text: "The body length does " +
		"not match Content-Length."}
	errConnectProtocol = &h1.Error{Status: 501, Reason: "method", Text: "CONNECT is not supported for " +
		"this protocol."}
)

func h1Error(reason string) *h1.Error {
	for err := range h1.InRequest.Reasons {
		if err.Reason == reason {
			return err
		}
	}
	panic("the codec has no reason " + reason)
}

// Request is what a stream needs to know from its request headers.
type Request struct {
	ContentLength   int64 // -1 if unknown
	Urgency         uint8 // RFC 9218; 0 is the most urgent
	ExpectsContinue bool  // the client waits for 100 Continue before it sends the body
	IsWebSocket     bool  // DATA frames carry tunnel data instead of a body
	isGRPC          bool
}

// IsDuplex reports whether the request body may stay open and idle during the response.
func (r *Request) IsDuplex() bool { return r.IsWebSocket || r.isGRPC }

// pseudoHeaders holds a request's pseudo-headers. Absent ones are "".
type pseudoHeaders struct{ method, scheme, authority, path, protocol string }

// parse consumes the leading pseudo-headers of fields and returns the regular headers.
func (p *pseudoHeaders) parse(fields []Field) ([]Field, *h1.Error) {
	for i, f := range fields {
		var to *string
		switch f.Name {
		case ":method":
			to = &p.method
		case ":scheme":
			to = &p.scheme
		case ":authority":
			to = &p.authority
		case ":path":
			to = &p.path
		case ":protocol":
			to = &p.protocol
		default:
			return fields[i:], nil // a later pseudo-header is rejected as an invalid name
		}
		for _, before := range fields[:i] {
			if before.Name == f.Name {
				return nil, errPseudoHeader
			}
		}
		*to = f.Value
	}
	return nil, nil
}

// requestLine returns the HTTP/1.1 method and target. A WebSocket uses GET (RFC 8441, section 5).
func (p *pseudoHeaders) requestLine(webSocket bool) (method, target string, err *h1.Error) {
	connect := p.method == "CONNECT"
	switch {
	case p.method == "", p.protocol != "" && !connect:
		err = errPseudoHeader
	case !h1.ValidToken([]byte(p.method)):
		err = errMethod
	case !hasNoSpaceOrControl(p.authority):
		err = errHost
	case connect && p.protocol == "":
		if p.scheme == "" && p.path == "" && p.authority != "" {
			return p.method, p.authority, nil
		}
		err = errPseudoHeader
	case p.scheme == "", p.path == "":
		err = errPseudoHeader
	case !strings.EqualFold(p.scheme, "https") && !strings.EqualFold(p.scheme, "http"):
		err = errScheme
	case !hasNoSpaceOrControl(p.path):
		err = errTarget
	// An absolute URL in :path would override :authority.
	case p.path[0] != '/' && (p.path != "*" || p.method != "OPTIONS"):
		err = errTargetForm
	case !connect:
		return p.method, p.path, nil
	case webSocket && strings.EqualFold(p.protocol, "websocket"):
		return "GET", p.path, nil
	default:
		err = errConnectProtocol
	}
	return "", "", err
}

func hasNoSpaceOrControl(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] == 0x7f {
			return false
		}
	}
	return true
}

// AppendHTTP1 appends the request line and headers in HTTP/1.1 syntax, and fills in r. ended
// means that no body follows. For a rejected request it appends at most a valid request
// line, for logging, and never the final empty line.
func (r *Request) AppendHTTP1(b []byte, s *FieldSection, ended bool, lim *Limits) ([]byte, *h1.Error) {
	*r = Request{ContentLength: -1, Urgency: defaultUrgency}
	if s.Size > lim.MaxFieldSection() {
		return b, ErrHeadersTooLarge
	}
	var p pseudoHeaders
	fields, err := p.parse(s.Fields)
	if err != nil {
		return b, err
	}
	method, target, err := p.requestLine(lim.WebSocket)
	if err != nil {
		return b, err
	}
	r.IsWebSocket = p.protocol != ""
	b = h1.AppendRequestLine(b, method, target, "")
	head, trailers, err := r.appendHeaders(b, p.authority, fields)
	switch {
	case err != nil:
		return b, err
	// A member would mistake the next request for this one's body.
	case r.ContentLength > 0 && (ended || r.IsWebSocket):
		return b, ErrBodyLength
	case r.IsWebSocket:
		r.ContentLength, r.ExpectsContinue = -1, false
		head = appendWebSocketUpgrade(head)
	case r.ContentLength >= 0 && (ended || !trailers): // trailers require chunked encoding
		head = h1.AppendContentLength(head, r.ContentLength)
	case !ended && method != "CONNECT":
		head = h1.AppendField(head, "Transfer-Encoding", "chunked")
	}
	return h1.AppendEnd(head), nil
}

// appendHeaders appends all headers but Content-Length, and reports whether trailers are declared.
func (r *Request) appendHeaders(b []byte, authority string, fields []Field) (_ []byte, trailers bool, _ *h1.Error) {
	if authority != "" {
		b = h1.AppendField(b, "Host", authority)
	}
	var sawHost, sawCookie bool
	for i, f := range fields {
		if err := f.validate(); err != nil {
			return nil, false, err
		}
		switch f.Name {
		case "host":
			if sawHost || (authority != "" && !strings.EqualFold(f.Value, authority)) {
				return nil, false, errHostRepeated
			}
			sawHost = true
			if authority != "" {
				continue
			}
		case "content-length":
			n, err := strconv.ParseUint(f.Value, 10, 63)
			if err != nil || r.ContentLength >= 0 {
				return nil, false, errContentLength
			}
			r.ContentLength = int64(n)
			continue
		case "cookie":
			if !sawCookie {
				b, sawCookie = appendCookie(b, fields[i:]), true
			}
			continue
		case "sec-websocket-key":
			if r.IsWebSocket {
				continue
			}
		case "content-type":
			r.isGRPC = strings.HasPrefix(f.Value, "application/grpc") ||
				strings.HasPrefix(f.Value, "application/connect+")
		case "trailer":
			trailers = true
		case "expect":
			r.ExpectsContinue = r.ExpectsContinue || strings.EqualFold(f.Value, "100-continue")
		case "priority":
			r.Urgency = ParseUrgency(f.Value)
		}
		b = h1.AppendField(appendCanonicalName(b, f.Name), "", f.Value)
	}
	return b, trailers, nil
}

// validNameByte marks the bytes that are allowed in a header name.
var validNameByte = func() (t [256]bool) {
	for c := range t {
		t[c] = h1.ValidToken([]byte{byte(c)}) && (c < 'A' || c > 'Z')
	}
	return t
}()

// validate checks that f is allowed as a header or trailer (RFC 9113, section 8.2).
func (f Field) validate() *h1.Error {
	for i := range len(f.Name) {
		if !validNameByte[f.Name[i]] {
			return errHeaderName
		}
	}
	switch f.Name {
	case "":
		return errHeaderName
	case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
		return errConnectionHeader
	case "te":
		if f.Value != "" && !strings.EqualFold(f.Value, "trailers") {
			return errConnectionHeader
		}
	}
	if !h1.ValidValue([]byte(f.Value)) {
		return errHeaderValue
	}
	return nil
}

// appendCanonicalName appends a header name in its usual HTTP/1.1 case, which some servers require.
func appendCanonicalName(b []byte, name string) []byte {
	b = append(b, name...)
	before, written := byte('-'), b[len(b)-len(name):]
	for i, c := range written {
		if before == '-' && 'a' <= c && c <= 'z' {
			written[i] = c &^ 0x20
		}
		before = c
	}
	if strings.HasPrefix(name, "sec-websocket-") {
		copy(written, "Sec-WebSocket-")
	}
	return b
}

// appendCookie joins fields[0] and later cookie crumbs into one header (RFC 9113, section 8.2.3).
func appendCookie(b []byte, fields []Field) []byte {
	b = append(append(b, "Cookie: "...), fields[0].Value...)
	for _, f := range fields[1:] {
		if f.Name == "cookie" {
			b = append(append(b, "; "...), f.Value...)
		}
	}
	return h1.AppendEnd(b)
}

// appendWebSocketUpgrade appends the HTTP/1.1 WebSocket handshake headers (RFC 6455, section 4.1).
func appendWebSocketUpgrade(b []byte) []byte {
	var key [16]byte
	_, _ = rand.Read(key[:])
	b = append(b, "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: "...)
	return h1.AppendEnd(base64.StdEncoding.AppendEncode(b, key[:]))
}

// Trailers validates the section as request trailers, and translates it.
func (s *FieldSection) Trailers(lim *Limits) ([]h1.Field, *h1.Error) {
	switch {
	case s.Size > lim.MaxFieldSection():
		return nil, ErrHeadersTooLarge
	case len(s.Fields) > lim.maxHeaders():
		return nil, errTooManyHeaders
	}
	out := make([]h1.Field, len(s.Fields))
	for i, f := range s.Fields {
		if err := f.validate(); err != nil {
			return nil, err
		}
		out[i] = h1.Field{Name: appendCanonicalName(nil, f.Name), Value: []byte(strings.Trim(f.Value, " \t")), ID: h1.IDOf(f.Name)}
	}
	return out, nil
}

const defaultUrgency = 3

// ParseUrgency parses a Priority header value such as "u=1, i" (RFC 9218, section 4).
func ParseUrgency(value string) uint8 {
	urgency := uint8(defaultUrgency)
	for member := range strings.SplitSeq(value, ",") {
		member, _, _ = strings.Cut(strings.TrimSpace(member), ";")
		if u, ok := strings.CutPrefix(member, "u="); ok && len(u) == 1 && '0' <= u[0] && u[0] <= '7' {
			urgency = u[0] - '0'
		}
	}
	return urgency
}
