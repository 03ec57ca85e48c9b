package h1

import (
	"bytes"
	"iter"
)

// What stands in this file is done to responses only, and only where the strict reading of something has failed: a clean one
// never comes here. What can be read in one way only is taken, and noted as what it would have been refused for (Mended).
// What comes out is valid HTTP, whoever gets it: names are tokens, and values one line without control characters.
//
// The buffer is written to when all of the head is there, and not before: if it is read anew from a buffer that has moved,
// what was odd must still be so.

// tolerate notes a fault of a response, and returns it for a request.
func (p *lineParser) tolerate(v parseResult) parseResult {
	if !p.lenient {
		return v
	}
	p.recordFault(v)
	return parseOK
}

// repairState is what was odd about a message so far.
type repairState struct {
	faults           Faults
	afterDroppedLine int // where the line begins that follows a field that was left out; 0: none was
	foldedValueStart int // where the value begins that went on in another line last
	headersAtFold    int // how many fields there were then: if there are more, it is over
}

func (p *lineParser) recordFault(v parseResult) { p.recordFaults(1 << v) }

func (p *lineParser) recordFaults(f Faults) {
	if p.repairs == nil {
		p.repairs = new(repairState)
	}
	p.repairs.faults |= f
}

// readBareLFLine returns a line that ends with LF alone, at end (RFC 9112, section 2.2, lets us take it or refuse it).
func (p *lineParser) readBareLFLine(buf []byte, end int) (line []byte, v parseResult) {
	if !p.lenient {
		return nil, bareLF
	}
	p.recordFault(bareLF)
	line = buf[p.lineStart:end:end]
	p.lineStart, p.scannedTo = end+1, end+1
	return line, parseOK
}

// Mended returns what was wrong with a response, or its trailers, and taken all the same.
func (s *Section) Mended() Faults {
	if s.parser.repairs == nil {
		return 0
	}
	return s.parser.repairs.faults
}

// findStatusLine goes to the first byte of a status line that does not begin with an H. Empty lines before it come from scripts that
// wrote more behind the response before than they had announced.
func (p *lineParser) findStatusLine(buf []byte) parseResult {
	for ; p.messageStart < len(buf); p.messageStart++ {
		switch buf[p.messageStart] {
		case '\r', '\n', ' ', '\t':
			if p.messageStart == 2*maxEmptyLines {
				return tooManyEmptyLines
			}
			p.recordFault(tooManyEmptyLines)
			continue
		case 'H', 'h', 'I':
			p.lineStart, p.scannedTo = p.messageStart, max(p.scannedTo, p.messageStart)
			return parseOK
		}
		return badVersion // not HTTP: there may never be a line
	}
	p.lineStart, p.scannedTo = p.messageStart, p.messageStart
	return incomplete
}

// repairStatusLine reads a status line that is refused for the reason v: with several blanks or tabs, the name of HTTP in lower case,
// another version (what comes as text is HTTP/1, whatever it says), a status from 600 to 999 (RFC 9110, section 15), or with
// decimals, as IIS has them (403.1). "ICY" is what SHOUTcast has for HTTP/1.0.
func (r *Response) repairStatusLine(line []byte, v parseResult) parseResult {
	if r.parser.trimExtraCR(&line) {
		if v = r.parseStatusLine(line); v == parseOK {
			return parseOK
		}
	}
	r.Status, r.Reason, r.Minor = 0, nil, 1
	n := bytes.IndexAny(line, " \t")
	switch {
	case n < 0 && !looksLikeStatusLine(line):
		return badVersion
	case n < 0:
		return v
	}
	name, rest := line[:n], trimSpace(line[n:])
	switch {
	case string(name) == "ICY":
		r.Minor = 0
	case !looksLikeStatusLine(name), len(bytes.Trim(name[len("HTTP/"):], "0123456789.")) > 0:
		return badVersion
	case name[5] == '0', string(name[5:]) == "1.0":
		r.Minor = 0
	}
	digits := 0
	for ; digits < len(rest) && isDigit(rest[digits]); digits++ {
		r.Status = min(r.Status*10+int(rest[digits]-'0'), 1000)
	}
	if digits != 3 || r.Status < 100 {
		return badStatus
	}
	if rest = rest[3:]; len(rest) > 1 && rest[0] == '.' && isDigit(rest[1]) {
		for rest = rest[1:]; len(rest) > 0 && isDigit(rest[0]); {
			rest = rest[1:]
		}
	}
	r.Reason = trimSpace(rest)
	var found Faults
	if _, v := parseVersion(name); v != parseOK {
		found |= 1 << v
	}
	if r.Status > 599 {
		found |= 1 << badStatus
	}
	if !ValidValue(r.Reason) {
		found |= 1 << badHeaderValue
	}
	if found == 0 {
		found = 1 << badStartLine
	}
	r.parser.recordFaults(found)
	return parseOK
}

// trimExtraCR takes off what a line has before its end by CR LF, if it is CR: what writes CR LF as text on Windows sends CR CR LF.
func (p *lineParser) trimExtraCR(line *[]byte) bool {
	cut := bytes.TrimRight(*line, "\r")
	if len(cut) == len(*line) {
		return false
	}
	p.recordFault(bareLF)
	*line = cut[:len(cut):len(cut)]
	return true
}

// looksLikeStatusLine reports whether a line begins like a status line.
func looksLikeStatusLine(line []byte) bool {
	return len(line) > len("HTTP/") && equalFold(line[:len("HTTP/")], "HTTP/") && isDigit(line[len("HTTP/")])
}

// repairHeaderLine takes a line that add has refused for the reason v. If it is the empty line behind the fields, end is true.
//
// A field whose name is none is left out: it cannot be passed on, and nobody knows it. With white space or a control character
// in the name it may as well be text, from a body before which the empty line is missing; so may a line without a colon.
func (s *Section) repairHeaderLine(buf, line []byte, v parseResult) (end bool, _ parseResult) {
	p := &s.parser
	from := p.lineStart - len("\n") - len(line)
	if buf[p.lineStart-2] == '\r' {
		from--
	}
	if p.trimExtraCR(&line) {
		if len(line) == 0 {
			return true, parseOK
		}
		if v = s.parseHeaderLine(line); v == parseOK {
			return false, parseOK
		}
	}
	colon := bytes.IndexByte(line, ':')
	switch {
	case v == obsoleteFolding:
		return false, s.unfoldLine(buf, from, line)
	case looksLikeStatusLine(line): // IIS sends a second status line when a script does
		p.recordFault(v)
		p.repairs.afterDroppedLine = p.lineStart
		return false, parseOK
	case colon < 0:
		return false, noColon
	}
	name := trimSpace(line[:colon])
	switch n := classPrefixLen(name, isTokenChar); {
	case n == len(name) && n > 0:
	case !ValidValue(name), bytes.ContainsAny(name, " \t"):
		return false, badHeaderName
	default:
		p.recordFault(badHeaderName)
		p.repairs.afterDroppedLine = p.lineStart
		return false, parseOK
	}
	value := trimSpace(line[colon+1:])
	if p.recordFault(v); !ValidValue(value) {
		p.recordFault(badHeaderValue)
	}
	id := lookupID(name)
	s.presentIDs |= 1 << id
	s.Fields = append(s.Fields, Field{Name: name, Value: value, ID: id})
	return false, parseOK
}

// unfoldLine adds a line to the value of the field before it (RFC 9112, section 5.2). Before the first field it may be one of its own
// that is indented (section 2.2), and one of white space only the end of the head: these are not guessed at.
func (s *Section) unfoldLine(buf []byte, from int, line []byte) parseResult {
	p := &s.parser
	switch {
	case len(trimSpace(line)) == 0:
		return whitespaceOnlyLine
	case p.repairs != nil && p.repairs.afterDroppedLine == from && from > 0:
		p.repairs.afterDroppedLine = p.lineStart
		p.recordFault(obsoleteFolding)
		return parseOK
	case len(s.Fields) == 0:
		return obsoleteFolding
	}
	p.recordFault(obsoleteFolding)
	m := p.repairs
	if m.headersAtFold != len(s.Fields) {
		start := bytes.LastIndexByte(buf[:from-1], '\n') + 1
		m.foldedValueStart, m.headersAtFold = start+bytes.IndexByte(buf[start:], ':')+1, len(s.Fields)
	}
	s.Fields[len(s.Fields)-1].Value = trimSpace(buf[m.foldedValueStart : p.lineStart-1])
	return parseOK
}

// sanitizeValues cleans the values of a section that is complete.
func (s *Section) sanitizeValues() {
	for i := range s.Fields {
		s.Fields[i].Value = sanitizeValue(s.Fields[i].Value)
	}
}

// sanitizeValue writes a value anew, in its own place, if it is not valid: a space stands for each control character (RFC 9110, section
// 5.5), and one for each end of a line with the white space around it.
func sanitizeValue(b []byte) []byte {
	if ValidValue(b) {
		return b
	}
	n := 0
	for i := 0; i < len(b); i++ {
		c := b[i]
		if c == '\n' {
			for n > 0 && (b[n-1] == ' ' || b[n-1] == '\t') {
				n--
			}
			for i+1 < len(b) && (b[i+1] == ' ' || b[i+1] == '\t') {
				i++
			}
		}
		if charClass[c]&isValueChar == 0 {
			c = ' '
		}
		b[n] = c
		n++
	}
	return trimSpace(b[:n])
}

// repairContentLength reads the Content-Length fields of a response that do not hold one number. Equal ones are one; what is empty or
// negative says that the length is not known, as servers write it that compute it.
func (h *Head) repairContentLength(v parseResult) {
	h.Length = -1
	h.parser.recordFault(v)
	for e := range h.listElements(ContentLength) {
		n, ok := parseDecimal(bytes.TrimPrefix(e, []byte("+")))
		if _, negative := parseDecimal(bytes.TrimPrefix(e, []byte("-"))); !ok && negative {
			continue
		}
		if !ok {
			h.Length, h.framingFailure = -1, badContentLength
			return
		}
		if h.Length >= 0 && h.Length != n {
			h.Length, h.framingFailure = -1, contentLengthRepeated
			return
		}
		h.Length = n
	}
}

// listElements yields those of all lists in the fields of that ID.
func (h *Head) listElements(id ID) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for i := range h.Fields {
			if h.Fields[i].ID != id {
				continue
			}
			for e, rest, ok := cutListElement(h.Fields[i].Value); ok; e, rest, ok = cutListElement(rest) {
				if !yield(e) {
					return
				}
			}
		}
	}
}

// repairTransferEncoding reads the Transfer-Encoding fields of a response that do not say chunked, once, and nothing else. Chunked goes before
// any length, also in HTTP/1.0; twice it means once, since frameworks add the field without looking whether it is there.
func (h *Head) repairTransferEncoding(v parseResult) {
	h.chunked = false
	h.parser.recordFault(v)
	for e := range h.listElements(TransferEncoding) {
		switch e, _, _ = bytes.Cut(e, []byte(";")); { // chunked has no parameters
		case equalName(trimSpace(e), "chunked"):
			h.chunked = true
		case !isIdentityCoding(e): // it would have to be taken off, since not all clients know it
			h.chunked, h.framingFailure = false, unsupportedEncoding
			return
		}
	}
	if h.chunked {
		h.Length, h.framingFailure = -1, parseOK
	}
}

// repairUpgrade takes the Upgrade field of a 101 that says HTTP/1.0, or lacks it among its Connection options: the status says the same.
func (r *Response) repairUpgrade() {
	if r.Upgrade != nil || !r.Has(Upgrade) {
		return
	}
	minor := r.Minor
	r.Minor = 1
	r.readUpgrade()
	if r.Minor = minor; r.Upgrade != nil {
		r.parser.recordFault(badConnectionHeader)
	}
}

// isIdentityCoding reports whether a word says that a body was not changed: identity in older versions of HTTP, and the others in MIME
// (RFC 2045, section 6.2), from where people know them.
func isIdentityCoding(name []byte) bool {
	for _, coding := range [...]string{"identity", "binary", "8bit", "7bit"} {
		if equalName(name, coding) {
			return true
		}
	}
	return false
}

func equalName(b []byte, name string) bool { return len(b) == len(name) && equalFold(b, name) }

// tolerateFramingByte takes a byte between chunks that frame has refused for the reason v, if it is a response's. A line may end with LF alone or
// with CR CR LF, and behind a size and its first blank or semicolon anything may stand, since nobody reads that.
func (c *Chunked) tolerateFramingByte(b byte, v parseResult) parseResult {
	switch {
	case c.direction == InRequest, v == chunkLineTooLong, v == chunkTooLarge:
		return v
	case c.state == beforeDataCR && b == '\n':
		c.state, c.sizeDigits, c.lineLen = inChunkSize, 0, 0
	case c.state == beforeDataCR:
		return v
	case c.state == beforeDataLF, c.state == beforeSizeLF:
		if b != '\r' {
			return v
		}
		v = bareLF
	case c.state == inChunkSize && c.sizeDigits == 0:
		if b != ' ' && b != '\t' {
			return v
		}
	case b == '\n':
		v = bareLF
		c.endSizeLine(b)
	case c.state == inChunkSize:
		return v
	case b == '\r':
		c.state = beforeSizeLF
	default:
		c.state = afterExtQuoted // or behind whatever it was
	}
	c.faults |= 1 << v
	return parseOK
}
