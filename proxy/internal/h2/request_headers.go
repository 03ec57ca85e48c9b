package h2

import (
	"crypto/rand"
	"encoding/base64"
	"strconv"
	"strings"

	"backhand/proxy/h1"
)

// This file translates request headers to HTTP/1.1. It rejects only what would change meaning in
// translation and what HTTP/2 alone forbids (RFC 9113, section 8). Package h1 validates the rest.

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
	errHeadersTooLarge = h1Error("head_size")
	errTooManyHeaders  = h1Error("field_count")

	errPseudoHeader = &h1.Error{Status: 400, Reason: "start_line", Text: "A pseudo-header is " +
		"missing, repeated or unknown."}
	errConnectionHeader = &h1.Error{Status: 400, Reason: "connection", Text: "Connection-specific " +
		"headers are allowed only in HTTP/1."}
	errBodyLength = &h1.Error{Status: 400, Reason: "content_length", Text: "The body length does " +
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

// requestInfo is what a stream needs to know from its request headers.
type requestInfo struct {
	contentLength   int64 // -1 if unknown
	urgency         uint8 // RFC 9218; 0 is the most urgent
	expectsContinue bool  // the client waits for 100 Continue before it sends the body
	isWebSocket     bool  // DATA frames carry tunnel data instead of a body
	isGRPC          bool
}

// pseudoHeaders holds a request's pseudo-headers. Absent ones are "".
type pseudoHeaders struct{ method, scheme, authority, path, protocol string }

// parse consumes the leading pseudo-headers of fields and returns the regular headers.
func (p *pseudoHeaders) parse(fields []headerField) ([]headerField, *h1.Error) {
	for i, f := range fields {
		var to *string
		switch f.name {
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
			if before.name == f.name {
				return nil, errPseudoHeader
			}
		}
		*to = f.value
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

// appendHTTP1Request appends the request line and headers in HTTP/1.1 syntax, and fills in r. ended
// means that HEADERS had END_STREAM. For a rejected request it appends at most a valid request
// line, for logging, and never the final empty line.
func (r *requestInfo) appendHTTP1Request(b []byte, l *headerList, ended bool, lim *Limits) ([]byte, *h1.Error) {
	*r = requestInfo{contentLength: -1, urgency: defaultUrgency}
	if l.size > lim.maxHeaderListSize() {
		return b, errHeadersTooLarge
	}
	var p pseudoHeaders
	fields, err := p.parse(l.fields)
	if err != nil {
		return b, err
	}
	method, target, err := p.requestLine(lim.WebSocket)
	if err != nil {
		return b, err
	}
	r.isWebSocket = p.protocol != ""
	b = h1.AppendRequestLine(b, method, target, "")
	head, trailers, err := r.appendHeaders(b, p.authority, fields)
	switch {
	case err != nil:
		return b, err
	// A member would mistake the next request for this one's body.
	case r.contentLength > 0 && (ended || r.isWebSocket):
		return b, errBodyLength
	case r.isWebSocket:
		r.contentLength, r.expectsContinue = -1, false
		head = appendWebSocketUpgrade(head)
	case r.contentLength >= 0 && (ended || !trailers): // trailers require chunked encoding
		head = h1.AppendContentLength(head, r.contentLength)
	case !ended && method != "CONNECT":
		head = h1.AppendField(head, "Transfer-Encoding", "chunked")
	}
	return h1.AppendEnd(head), nil
}

// appendHeaders appends all headers but Content-Length, and reports whether trailers are declared.
func (r *requestInfo) appendHeaders(b []byte, authority string, fields []headerField) (_ []byte, trailers bool, _ *h1.Error) {
	if authority != "" {
		b = h1.AppendField(b, "Host", authority)
	}
	var sawHost, sawCookie bool
	for i, f := range fields {
		if err := f.validate(); err != nil {
			return nil, false, err
		}
		switch f.name {
		case "host":
			if sawHost || authority != "" && !strings.EqualFold(f.value, authority) {
				return nil, false, errHostRepeated
			}
			if sawHost = true; authority != "" {
				continue
			}
		case "content-length":
			n, err := strconv.ParseUint(f.value, 10, 63)
			if err != nil || r.contentLength >= 0 {
				return nil, false, errContentLength
			}
			r.contentLength = int64(n)
			continue
		case "cookie":
			if !sawCookie {
				b, sawCookie = appendCookie(b, fields[i:]), true
			}
			continue
		case "sec-websocket-key":
			if r.isWebSocket {
				continue
			}
		case "content-type":
			r.isGRPC = strings.HasPrefix(f.value, "application/grpc") ||
				strings.HasPrefix(f.value, "application/connect+")
		case "trailer":
			trailers = true
		case "expect":
			r.expectsContinue = r.expectsContinue || strings.EqualFold(f.value, "100-continue")
		case "priority":
			r.urgency = parseUrgency(f.value)
		}
		b = h1.AppendField(appendCanonicalName(b, f.name), "", f.value)
	}
	return b, trailers, nil
}

// validNameByte marks the bytes that are allowed in an HTTP/2 header name.
var validNameByte = func() (t [256]bool) {
	for c := range t {
		t[c] = h1.ValidToken([]byte{byte(c)}) && (c < 'A' || c > 'Z')
	}
	return t
}()

// validate checks that f is allowed as a header or trailer (RFC 9113, section 8.2).
func (f headerField) validate() *h1.Error {
	for i := range len(f.name) {
		if !validNameByte[f.name[i]] {
			return errHeaderName
		}
	}
	switch f.name {
	case "":
		return errHeaderName
	case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
		return errConnectionHeader
	case "te":
		if f.value != "" && !strings.EqualFold(f.value, "trailers") {
			return errConnectionHeader
		}
	}
	if !h1.ValidValue([]byte(f.value)) {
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
func appendCookie(b []byte, fields []headerField) []byte {
	b = append(append(b, "Cookie: "...), fields[0].value...)
	for _, f := range fields[1:] {
		if f.name == "cookie" {
			b = append(append(b, "; "...), f.value...)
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

func convertTrailers(l *headerList, lim *Limits) ([]h1.Field, *h1.Error) {
	switch {
	case l.size > lim.maxHeaderListSize():
		return nil, errHeadersTooLarge
	case len(l.fields) > lim.maxHeaders():
		return nil, errTooManyHeaders
	}
	out := make([]h1.Field, len(l.fields))
	for i, f := range l.fields {
		if err := f.validate(); err != nil {
			return nil, err
		}
		out[i] = h1.Field{Name: appendCanonicalName(nil, f.name), Value: []byte(strings.Trim(f.value, " \t")), ID: h1.IDOf(f.name)}
	}
	return out, nil
}

const defaultUrgency = 3

// parseUrgency parses a Priority header value such as "u=1, i" (RFC 9218, section 4).
func parseUrgency(value string) uint8 {
	urgency := uint8(defaultUrgency)
	for member := range strings.SplitSeq(value, ",") {
		member, _, _ = strings.Cut(strings.TrimSpace(member), ";")
		if u, ok := strings.CutPrefix(member, "u="); ok && len(u) == 1 && '0' <= u[0] && u[0] <= '7' {
			urgency = u[0] - '0'
		}
	}
	return urgency
}
