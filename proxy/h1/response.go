package h1

// Response is a parsed status line and header section. Its slices point into the parsed buffer.
type Response struct {
	Head

	Status int    // 100 to 999; HTTP defines none above 599
	Reason []byte // may be empty
}

// Interim reports whether another response to the same request follows: 1xx, but not 101.
func (r *Response) Interim() bool { return r.Status < 200 && r.Status != 101 }

// ParseResponse parses the status line and headers at the start of buf and returns their length.
// method is that of the request. The error is ErrIncomplete if more bytes are needed, or else an
// *Error with status 502. The package documentation explains how parsing resumes.
//
// A malformed but unambiguous response is normalized, which modifies buf; see Mended.
func ParseResponse(buf []byte, lim *Limits, method MethodID, r *Response) (n int, err error) {
	if len(buf) == 0 {
		return 0, ErrIncomplete
	}
	if !r.parser.canResume(buf) {
		repairs := r.interimRepairs()
		r.Reset()
		r.parser = lineParser{bufBase: &buf[0], state: stateStartLine, lenient: true, repairs: repairs}
	}
	v := r.parse(buf, lim, method)
	if v == incomplete {
		return 0, ErrIncomplete
	}
	r.parser.state = stateDone
	if v != parseOK {
		return 0, InResponse.errorFor(v)
	}
	return r.parser.lineStart, nil
}

// interimRepairs returns the faults of a preceding 1xx response, which carry over to the next one.
func (r *Response) interimRepairs() *repairState {
	if r.parser.repairs == nil || r.parser.state != stateDone || !r.Interim() {
		return nil
	}
	return &repairState{faults: r.parser.repairs.faults}
}

// Reset discards a partly parsed response. It keeps the header slice for reuse.
func (r *Response) Reset() {
	*r = Response{Fields: r.Fields[:0]}
}

func (r *Response) parse(buf []byte, lim *Limits, method MethodID) parseResult {
	if r.parser.state == stateStartLine {
		if v := r.readStatusLine(buf, lim); v != parseOK {
			return v
		}
		r.parser.state = stateHeaders
	}
	if v := r.readHeaders(buf, lim); v != parseOK {
		return v
	}
	if r.parser.repairs != nil {
		r.Reason = sanitizeValue(r.Reason)
		r.sanitizeValues()
	}
	if v := r.readFramingHeaders(lim); v != parseOK {
		return v
	}
	return r.determineFraming(method)
}

func (r *Response) readStatusLine(buf []byte, lim *Limits) parseResult {
	p := &r.parser
	if p.messageStart == len(buf) || buf[p.messageStart] != 'H' {
		if v := p.findStatusLine(buf); v != parseOK {
			return v
		}
	}
	line, v := p.nextLine(buf, p.messageStart, lim.maxStartLine(), lineTooLong)
	if v != parseOK {
		return v
	}
	v = r.parseStatusLine(line)
	if v != parseOK {
		return r.repairStatusLine(line, v)
	}
	return parseOK
}

// parseStatusLine strictly parses version SP status SP [reason] (RFC 9112, section 4).
func (r *Response) parseStatusLine(line []byte) (v parseResult) {
	const form = "HTTP/1.1 200"
	if len(line) < len(form) {
		return badStartLine
	}
	r.Minor, v = parseVersion(line[:8])
	if v != parseOK {
		return v
	}
	if line[8] != ' ' {
		return badStartLine
	}
	r.Status = 0
	for _, c := range line[9:12] {
		if !isDigit(c) {
			return badStatus
		}
		r.Status = r.Status*10 + int(c-'0')
	}
	if r.Status < 100 || r.Status > 599 {
		return badStatus // RFC 9110, section 15
	}
	return r.readReason(line[12:])
}

func (r *Response) readReason(b []byte) parseResult {
	switch {
	case len(b) == 0:
		return parseOK
	case isDigit(b[0]):
		return badStatus
	case b[0] != ' ':
		return badStartLine
	case !ValidValue(b[1:]):
		return badHeaderValue
	}
	r.Reason = b[1:]
	return parseOK
}

// determineFraming sets r.Framing by applying the rules of RFC 9112, section 6.3, in order.
func (r *Response) determineFraming(method MethodID) parseResult {
	switch {
	case r.Status == 101:
		r.Framing = FramingTunnel
		r.repairUpgrade()
	case method == MethodConnect && r.Status/100 == 2:
		r.Framing = FramingTunnel
	case r.Status < 200 || r.Status == 204:
		// A declared body may really follow, and must not be mistaken for the next response.
		if r.chunked || r.Length > 0 {
			r.parser.recordFault(unexpectedBody)
		}
	case method == MethodHead || r.Status == 304:
	case r.chunked:
		r.Framing = FramingChunked
	case r.framingFailure != parseOK:
		return r.framingFailure
	case r.Length >= 0:
		r.Framing = FramingLength
	default:
		r.Framing = FramingClose
	}
	if r.Framing == FramingTunnel || r.Status < 200 || r.Status == 204 {
		r.Length, r.chunked = -1, false // forbidden by RFC 9110, section 8.6; RFC 9112, section 6.1
	}
	return parseOK
}
