package h2

import (
	"crypto/rand"
	"encoding/base64"
	"strconv"
	"strings"

	"backhand/proxy/h1"
)

// A request's fields are written as a head of HTTP/1.1. Refused here is what would read as something else there, and what only
// HTTP/2 forbids (RFC 9113, section 8). All that a head can say is left to the codec.

// Why a request is refused: in the codec's words, where it has some.
var (
	errMethod       = codecError("method")
	errTarget       = codecError("target")
	errTargetForm   = codecError("target_form")
	errScheme       = codecError("scheme")
	errHost         = codecError("host")
	errHostRepeated = codecError("host_repeated")
	errLength       = codecError("content_length")
	errName         = codecError("field_name")
	errValue        = codecError("field_value")
	errHeadSize     = codecError("head_size")
	errFieldCount   = codecError("field_count")

	errPseudo = &h1.Error{Status: 400, Reason: "start_line", Text: "A pseudo-header is " +
		"missing, repeated or unknown."}
	errConnection = &h1.Error{Status: 400, Reason: "connection", Text: "Connection-specific " +
		"headers are not allowed in HTTP/2."}
	errBodyLength = &h1.Error{Status: 400, Reason: "content_length", Text: "The body length does " +
		"not match Content-Length."}
	errProtocol = &h1.Error{Status: 501, Reason: "method", Text: "CONNECT is not supported for " +
		"this protocol."}
)

func codecError(reason string) *h1.Error {
	for err := range h1.InRequest.Reasons {
		if err.Reason == reason {
			return err
		}
	}
	panic("the codec has no reason " + reason)
}

// request is what a stream must know of its head.
type request struct {
	length    int64 // of the body; -1: not said
	urgency   uint8 // RFC 9218: 0 goes first
	expects   bool  // the client waits for 100 before it sends the body
	webSocket bool  // what follows the head is no body, but for the tunnel
}

// pseudo are the pseudo-header fields of a request; "" if absent.
type pseudo struct{ method, scheme, authority, path, protocol string }

// read takes them from the front of fields, and returns the others.
func (p *pseudo) read(fields []field) ([]field, *h1.Error) {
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
			return fields[i:], nil // among which a name with a colon is refused
		}
		for _, before := range fields[:i] {
			if before.name == f.name {
				return nil, errPseudo
			}
		}
		*to = f.value
	}
	return nil, nil
}

// line returns the method and the target of the request line. For a WebSocket they are those of HTTP/1.1 (RFC 8441, section 5).
func (p *pseudo) line(webSocket bool) (method, target string, err *h1.Error) {
	connect := p.method == "CONNECT"
	switch {
	case p.method == "", p.protocol != "" && !connect:
		err = errPseudo
	case !h1.ValidToken([]byte(p.method)):
		err = errMethod
	case !visible(p.authority):
		err = errHost
	case connect && p.protocol == "":
		if p.scheme == "" && p.path == "" && p.authority != "" {
			return p.method, p.authority, nil
		}
		err = errPseudo
	case p.scheme == "", p.path == "":
		err = errPseudo
	case !strings.EqualFold(p.scheme, "https") && !strings.EqualFold(p.scheme, "http"):
		err = errScheme
	case !visible(p.path):
		err = errTarget
	case p.path[0] != '/' && (p.path != "*" || p.method != "OPTIONS"): // a URL would take the place of the authority
		err = errTargetForm
	case !connect:
		return p.method, p.path, nil
	case webSocket && strings.EqualFold(p.protocol, "websocket"):
		return "GET", p.path, nil
	default:
		err = errProtocol
	}
	return "", "", err
}

// visible reports whether the text has neither white space nor control characters.
func visible(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] == 0x7f {
			return false
		}
	}
	return true
}

// appendHead appends the head of a request, and notes in r what it says. ended: the stream has ended with it. Of one that is refused
// it appends the first line if that is sound, for the log, and never the empty one at the end.
func (r *request) appendHead(b []byte, l *list, ended bool, lim *Limits) ([]byte, *h1.Error) {
	*r = request{length: -1, urgency: usualUrgency}
	if l.size > lim.list() {
		return b, errHeadSize
	}
	var p pseudo
	fields, err := p.read(l.fields)
	if err != nil {
		return b, err
	}
	method, target, err := p.line(lim.WebSocket)
	if err != nil {
		return b, err
	}
	r.webSocket = p.protocol != ""
	b = h1.AppendRequestLine(b, method, target, "")
	head, trailers, err := r.appendFields(b, p.authority, fields)
	switch {
	case err != nil:
		return b, err
	case r.length > 0 && (ended || r.webSocket): // a member would take the next request for this one's body
		return b, errBodyLength
	case r.webSocket:
		r.length, r.expects = -1, false
		head = appendUpgrade(head)
	case r.length >= 0 && (ended || !trailers): // only chunks can have trailers behind them
		head = h1.AppendContentLength(head, r.length)
	case !ended && method != "CONNECT":
		head = h1.AppendField(head, "Transfer-Encoding", "chunked")
	}
	return h1.AppendEnd(head), nil
}

// appendFields appends all but those that frame the body, and reports whether trailers are announced.
func (r *request) appendFields(b []byte, authority string, fields []field) (_ []byte, trailers bool, _ *h1.Error) {
	if authority != "" {
		b = h1.AppendField(b, "Host", authority)
	}
	var host, cookie bool // was seen
	for i, f := range fields {
		if err := f.check(); err != nil {
			return nil, false, err
		}
		switch f.name {
		case "host":
			if host || authority != "" && !strings.EqualFold(f.value, authority) {
				return nil, false, errHostRepeated
			}
			if host = true; authority != "" {
				continue
			}
		case "content-length":
			n, err := strconv.ParseUint(f.value, 10, 63)
			if err != nil || r.length >= 0 {
				return nil, false, errLength
			}
			r.length = int64(n)
			continue
		case "cookie":
			if !cookie {
				b, cookie = appendCookie(b, fields[i:]), true
			}
			continue
		case "sec-websocket-key":
			if r.webSocket {
				continue
			}
		case "trailer":
			trailers = true
		case "expect":
			r.expects = r.expects || strings.EqualFold(f.value, "100-continue")
		case "priority":
			r.urgency = urgencyOf(f.value)
		}
		b = h1.AppendField(appendCapitalized(b, f.name), "", f.value)
	}
	return b, trailers, nil
}

// inName says of each octet whether a name may have it.
var inName = func() (t [256]bool) {
	for c := range t {
		t[c] = h1.ValidToken([]byte{byte(c)}) && (c < 'A' || c > 'Z')
	}
	return t
}()

// check returns why a head, or trailers, cannot have the field (section 8.2).
func (f field) check() *h1.Error {
	for i := range len(f.name) {
		if !inName[f.name[i]] {
			return errName
		}
	}
	switch f.name {
	case "":
		return errName
	case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
		return errConnection
	case "te":
		if f.value != "" && !strings.EqualFold(f.value, "trailers") {
			return errConnection
		}
	}
	if !h1.ValidValue([]byte(f.value)) {
		return errValue
	}
	return nil
}

// appendCapitalized appends a name as clients of HTTP/1.1 write it: there are servers that know it only so.
func appendCapitalized(b []byte, name string) []byte {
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

// appendCookie appends as one field all crumbs among fields, of which the first is one (section 8.2.3).
func appendCookie(b []byte, fields []field) []byte {
	b = append(append(b, "Cookie: "...), fields[0].value...)
	for _, f := range fields[1:] {
		if f.name == "cookie" {
			b = append(append(b, "; "...), f.value...)
		}
	}
	return h1.AppendEnd(b)
}

// appendUpgrade appends what asks for a WebSocket in HTTP/1.1 (RFC 6455, section 4.1).
func appendUpgrade(b []byte) []byte {
	var key [16]byte
	_, _ = rand.Read(key[:])
	b = append(b, "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: "...)
	return h1.AppendEnd(base64.StdEncoding.AppendEncode(b, key[:]))
}

// trailersOf returns a copy of the fields that have come behind a body.
func trailersOf(l *list, lim *Limits) ([]h1.Field, *h1.Error) {
	switch {
	case l.size > lim.list():
		return nil, errHeadSize
	case len(l.fields) > lim.fields():
		return nil, errFieldCount
	}
	out := make([]h1.Field, len(l.fields))
	for i, f := range l.fields {
		if err := f.check(); err != nil {
			return nil, err
		}
		out[i] = h1.Field{Name: appendCapitalized(nil, f.name), Value: []byte(strings.Trim(f.value, " \t")), ID: h1.IDOf(f.name)}
	}
	return out, nil
}

const usualUrgency = 3

// urgencyOf reads the value of a Priority field, such as "u=1, i" (RFC 9218, section 4).
func urgencyOf(value string) uint8 {
	urgency := uint8(usualUrgency)
	for member := range strings.SplitSeq(value, ",") {
		member, _, _ = strings.Cut(strings.TrimSpace(member), ";")
		if u, ok := strings.CutPrefix(member, "u="); ok && len(u) == 1 && '0' <= u[0] && u[0] <= '7' {
			urgency = u[0] - '0'
		}
	}
	return urgency
}
