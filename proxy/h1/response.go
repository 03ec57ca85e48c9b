package h1

// Response is the head of a response. Its slices point into the buffer that was parsed.
type Response struct {
	Head

	Status int    // 100 to 999; above 599 it is one of those that have no meaning in HTTP
	Reason []byte // may be empty
}

// Interim reports whether another response to the same request follows: 1xx, but not 101.
func (r *Response) Interim() bool { return r.Status < 200 && r.Status != 101 }

// ParseResponse reads the head of a response to a request with that method from the front of buf and returns how many
// bytes it takes. The error is ErrIncomplete if more bytes are needed, else an *Error with status 502. See doc.go for
// what happens when it is called again.
//
// It takes also what is odd, if it can be read in one way only; Mended tells. Of such a response, parts of buf are written
// anew.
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

// interimRepairs returns what was mended of an interim response that was read before: what follows belongs to the same answer.
func (r *Response) interimRepairs() *repairState {
	if r.parser.repairs == nil || r.parser.state != stateDone || !r.Interim() {
		return nil
	}
	return &repairState{faults: r.parser.repairs.faults}
}

// Reset forgets a response that came only in part. The slice of fields is kept for the next one.
func (r *Response) Reset() {
	*r = Response{Head: Head{Section: Section{Fields: r.Fields[:0]}}}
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

// readStatusLine reads the status line.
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
	if v = r.parseStatusLine(line); v != parseOK {
		return r.repairStatusLine(line, v)
	}
	return parseOK
}

// parseStatusLine reads version SP status SP [reason] (RFC 9112, section 4).
func (r *Response) parseStatusLine(line []byte) (v parseResult) {
	const form = "HTTP/1.1 200"
	if len(line) < len(form) {
		return badStartLine
	}
	if r.Minor, v = parseVersion(line[:8]); v != parseOK {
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

// determineFraming finds how the body ends, by the rules of RFC 9112, section 6.3, in their order.
func (r *Response) determineFraming(method MethodID) parseResult {
	switch {
	case r.Status == 101:
		r.Framing = FramingTunnel
		r.repairUpgrade()
	case method == MethodConnect && r.Status/100 == 2:
		r.Framing = FramingTunnel
	case r.Status < 200 || r.Status == 204:
		// What says that it has a body may be followed by one, which must not be taken for the next response.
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
		r.Length, r.chunked = -1, false // must not be there: RFC 9110, section 8.6; RFC 9112, section 6.1
	}
	return parseOK
}
