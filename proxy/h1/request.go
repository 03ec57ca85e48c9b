package h1

import (
	"bytes"
	"math"
)

// Request is a parsed request line and header section. Its slices point into the parsed buffer.
type Request struct {
	Head

	MethodID       MethodID
	Form           Form   // form of the target
	Scheme         Scheme // set if the target is in absolute form
	ExpectContinue bool   // Expect: 100-continue applies (RFC 9110, section 10.1.1)
	TETrailers     bool   // the client accepts trailers (RFC 9110, section 10.1.4)
	MaxForwards    int32  // for TRACE and OPTIONS (RFC 9110, section 7.6.2); -1 if unlimited

	Method    []byte // as received; methods are case-sensitive
	Target    []byte // as received
	Authority []byte // nil unless the target is in absolute or authority form
	Path      []byte // begins with a slash; "*" in asterisk form; nil in authority form
	Query     []byte // includes the "?"; empty if there is no query

	// Host is the requested host and optional port, from the target's authority or else the Host
	// header. It can be empty only in HTTP/1.0.
	Host []byte
}

// MethodID identifies a standard method. The zero value stands for any other method.
type MethodID uint8

// The methods of RFC 9110, section 9, and PATCH (RFC 5789).
const (
	OtherMethod MethodID = iota
	MethodGet
	MethodHead
	MethodPost
	MethodPut
	MethodDelete
	MethodConnect
	MethodOptions
	MethodTrace
	MethodPatch
)

// Idempotent reports whether the method is idempotent (RFC 9110, section 9.2.2).
func (m MethodID) Idempotent() bool {
	switch m {
	case MethodGet, MethodHead, MethodPut, MethodDelete, MethodOptions, MethodTrace:
		return true
	}
	return false
}

func methodID(name []byte) MethodID {
	switch string(name) {
	case "GET":
		return MethodGet
	case "HEAD":
		return MethodHead
	case "POST":
		return MethodPost
	case "PUT":
		return MethodPut
	case "DELETE":
		return MethodDelete
	case "CONNECT":
		return MethodConnect
	case "OPTIONS":
		return MethodOptions
	case "TRACE":
		return MethodTrace
	case "PATCH":
		return MethodPatch
	}
	return OtherMethod
}

const (
	maxEmptyLines = 4  // before a request line
	maxMethodLen  = 64 // the longest registered method has 17 bytes
)

// ParseRequest parses the request line and headers at the start of buf and returns their length,
// including leading empty lines. The error is ErrIncomplete if more bytes are needed, or else an
// *Error with the status to send. The package documentation explains how parsing resumes.
func ParseRequest(buf []byte, lim *Limits, r *Request) (n int, err error) {
	if len(buf) == 0 {
		return 0, ErrIncomplete
	}
	if !r.parser.canResume(buf) {
		r.Reset()
		r.parser = lineParser{bufBase: &buf[0], state: stateStartLine}
	}
	v := r.parse(buf, lim)
	if v == incomplete {
		return 0, ErrIncomplete
	}
	r.parser.state = stateDone
	if v != parseOK {
		return 0, InRequest.errorFor(v)
	}
	return r.parser.lineStart, nil
}

// Reset discards a partly parsed request. It keeps the header slice for reuse.
func (r *Request) Reset() {
	*r = Request{Fields: r.Fields[:0]}
}

// Begun reports whether an incomplete request contains more than empty lines, which distinguishes a
// client that expects a response from an idle one.
func (r *Request) Begun() bool {
	return r.parser.state != stateDone && r.parser.scannedTo > r.parser.messageStart
}

func (r *Request) parse(buf []byte, lim *Limits) parseResult {
	if r.parser.state == stateStartLine {
		if v := r.readRequestLine(buf, lim); v != parseOK {
			return v
		}
		r.parser.state = stateHeaders
	}
	if v := r.readHeaders(buf, lim); v != parseOK {
		return v
	}
	return r.interpretHeaders(lim)
}

// readRequestLine parses method SP target SP version (RFC 9112, section 3).
func (r *Request) readRequestLine(buf []byte, lim *Limits) parseResult {
	p := &r.parser
	if p.scannedTo == p.messageStart {
		if v := p.skipEmptyLines(buf); v != parseOK {
			return v
		}
	}
	line, v := p.nextLine(buf, p.messageStart, lim.maxStartLine(), lineTooLong)
	if v != parseOK {
		return v
	}
	n := classPrefixLen(line, isTokenChar)
	if n == len(line) {
		return badStartLine
	}
	if line[n] != ' ' {
		return badMethod
	}
	rest := line[n+1:]
	if len(rest) < len(" HTTP/1.1") {
		return badStartLine
	}
	split := len(rest) - len(" HTTP/1.1")
	r.Minor, v = parseVersion(rest[split+1:])
	if v != parseOK {
		return v
	}
	if rest[split] != ' ' {
		return badStartLine
	}
	if n > maxMethodLen {
		return methodTooLong // RFC 9112, section 3
	}
	r.Method, r.MethodID = line[:n:n], methodID(line[:n])
	r.Target = rest[:split:split]
	if v := r.readTarget(); v != parseOK {
		if bytes.IndexByte(r.Target, ' ') >= 0 {
			return badStartLine
		}
		return v
	}
	return parseOK
}

// skipEmptyLines advances to the first byte of the request line (RFC 9112, section 2.2). It checks
// that byte immediately, because a client speaking TLS or another protocol may never send a line.
func (p *lineParser) skipEmptyLines(buf []byte) parseResult {
	for p.messageStart < len(buf) {
		switch c := buf[p.messageStart]; {
		case c == '\n':
			return bareLF
		case c != '\r' && charClass[c]&isTokenChar == 0:
			return badMethod
		case c != '\r':
			p.lineStart, p.scannedTo = p.messageStart, p.messageStart
			return parseOK
		case p.messageStart+1 == len(buf):
			return incomplete
		case buf[p.messageStart+1] != '\n':
			return badStartLine
		case p.messageStart/2 == maxEmptyLines:
			return tooManyEmptyLines
		}
		p.messageStart += 2
		p.scannedTo = p.messageStart
	}
	return incomplete
}

// parseVersion parses HTTP-version (RFC 9112, section 2.3) and returns the minor version, 0 or 1.
func parseVersion(b []byte) (minor uint8, v parseResult) {
	const form = "HTTP/d.d"
	if len(b) != len(form) || string(b[:5]) != form[:5] || b[6] != '.' || !isDigit(b[5]) || !isDigit(b[7]) {
		return 0, badVersion
	}
	if b[5] != '1' {
		return 0, unsupportedVersion
	}
	return min(b[7]-'0', 1), parseOK
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// interpretHeaders evaluates the routing, framing and connection headers of a complete request.
func (r *Request) interpretHeaders(lim *Limits) parseResult {
	if v := r.readHost(); v != parseOK {
		return v
	}
	if v := r.readFramingHeaders(lim); v != parseOK {
		return v
	}
	switch {
	case r.chunked:
		r.Framing = FramingChunked
	case r.Length >= 0:
		r.Framing = FramingLength
	}
	if r.MethodID == MethodTrace && (r.chunked || r.Length > 0) {
		return traceWithBody // RFC 9110, section 9.3.8
	}
	r.ExpectContinue = r.Has(Expect) && r.Minor >= 1 && (r.chunked || r.Length > 0) && r.listContains(Expect, "100-continue")
	r.TETrailers = r.Has(TE) && r.listContains(TE, "trailers")
	return r.readMaxForwards()
}

// readHost sets r.Host from the target's authority or the Host header (RFC 9112, section 3.2).
func (r *Request) readHost() parseResult {
	count := 0
	for i := range r.Fields {
		if f := &r.Fields[i]; f.ID == Host {
			r.Host = f.Value
			count++
		}
	}
	switch {
	case count > 1:
		return hostRepeated
	case count == 0 && r.Minor >= 1:
		return hostMissing
	case count == 1:
		if _, ok := splitAuthority(r.Host); !ok {
			return badHost
		}
	}
	if r.Authority != nil {
		r.Host = r.Authority
	}
	return parseOK
}

// listContains reports whether a header with the ID lists the element want.
func (s *Section) listContains(id ID, want string) bool {
	for i := range s.Fields {
		if s.Fields[i].ID != id {
			continue
		}
		for list := s.Fields[i].Value; ; {
			e, rest, ok := cutListElement(list)
			if !ok {
				break
			}
			if len(e) == len(want) && equalFold(e, want) {
				return true
			}
			list = rest
		}
	}
	return false
}

// readMaxForwards parses Max-Forwards for TRACE and OPTIONS. A malformed value is rejected, because
// the header exists to stop loops. A value that overflows is clamped.
func (r *Request) readMaxForwards() parseResult {
	r.MaxForwards = -1
	if !r.Has(MaxForwards) || (r.MethodID != MethodTrace && r.MethodID != MethodOptions) {
		return parseOK
	}
	for i := range r.Fields {
		f := &r.Fields[i]
		if f.ID != MaxForwards {
			continue
		}
		digits := bytes.IndexFunc(f.Value, func(c rune) bool { return c < '0' || '9' < c }) < 0
		if r.MaxForwards >= 0 || !digits || len(f.Value) == 0 {
			return badMaxForwards
		}
		n, ok := parseDecimal(f.Value)
		if !ok {
			n = math.MaxInt32
		}
		r.MaxForwards = int32(min(n, math.MaxInt32))
	}
	return parseOK
}
