package h1

import (
	"bytes"
	"iter"
)

// This file normalizes responses after strict parsing has failed; well-formed responses never reach
// it. Unambiguous faults are accepted and recorded (see Mended). The result is valid HTTP: names
// are tokens, and values are single lines without control characters.
//
// The buffer is modified only once the header section is complete, so that a parse that restarts in
// a moved buffer finds the same faults.

// tolerate records the fault v in a response. For a request it returns v.
func (p *lineParser) tolerate(v parseResult) parseResult {
	if !p.lenient {
		return v
	}
	p.recordFault(v)
	return parseOK
}

// repairState tracks the normalization of a malformed response.
type repairState struct {
	faults           Faults
	afterDroppedLine int // offset of the line after the last dropped header, or 0
	foldedValueStart int // offset of the most recent folded value
	headersAtFold    int // header count at that time; a further header ends the fold
}

func (p *lineParser) recordFault(v parseResult) { p.recordFaults(1 << v) }

func (p *lineParser) recordFaults(f Faults) {
	if p.repairs == nil {
		p.repairs = new(repairState)
	}
	p.repairs.faults |= f
}

// readBareLFLine handles a line terminated by a bare LF at offset end (RFC 9112, section 2.2).
func (p *lineParser) readBareLFLine(buf []byte, end int) (line []byte, v parseResult) {
	if !p.lenient {
		return nil, bareLF
	}
	p.recordFault(bareLF)
	line = buf[p.lineStart:end:end]
	p.lineStart, p.scannedTo = end+1, end+1
	return line, parseOK
}

// Mended returns the faults that were tolerated and normalized in a response's headers or trailers.
func (s *Section) Mended() Faults {
	if s.parser.repairs == nil {
		return 0
	}
	return s.parser.repairs.faults
}

// findStatusLine advances to the status line of a response that does not start with "H". Leading
// empty lines come from scripts that wrote past the declared end of the previous response.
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
		return badVersion // not HTTP, so a line ending may never arrive
	}
	p.lineStart, p.scannedTo = p.messageStart, p.messageStart
	return incomplete
}

// repairStatusLine parses a status line that was rejected with v. It accepts extra whitespace,
// lower-case "http", other versions (a text response is always HTTP/1), status codes from 600 to
// 999 (RFC 9110, section 15), IIS substatus codes (403.1), and SHOUTcast's "ICY" for HTTP/1.0.
func (r *Response) repairStatusLine(line []byte, v parseResult) parseResult {
	if r.parser.trimExtraCR(&line) {
		v = r.parseStatusLine(line)
		if v == parseOK {
			return parseOK
		}
	}
	r.Status = 0
	r.Reason = nil
	r.Minor = 1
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
	rest = rest[3:]
	if len(rest) > 1 && rest[0] == '.' && isDigit(rest[1]) {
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

// trimExtraCR removes trailing CRs from a line. Writing CRLF in Windows text mode sends CR CR LF.
func (p *lineParser) trimExtraCR(line *[]byte) bool {
	cut := bytes.TrimRight(*line, "\r")
	if len(cut) == len(*line) {
		return false
	}
	p.recordFault(bareLF)
	*line = cut[:len(cut):len(cut)]
	return true
}

func looksLikeStatusLine(line []byte) bool {
	return len(line) > len("HTTP/") && equalFold(line[:len("HTTP/")], "HTTP/") && isDigit(line[len("HTTP/")])
}

// repairHeaderLine handles a line that parseHeaderLine rejected with v. end reports whether it is
// the empty line that ends the section.
//
// A header with an invalid name is dropped, since it can be neither forwarded nor understood. A
// line without a colon, or with whitespace or a control character in the name, is rejected: it may
// be body text after a missing empty line.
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
		v = s.parseHeaderLine(line)
		if v == parseOK {
			return false, parseOK
		}
	}
	colon := bytes.IndexByte(line, ':')
	switch {
	case v == obsoleteFolding:
		return false, s.unfoldLine(buf, from, line)
	case looksLikeStatusLine(line): // IIS sends a second status line if a script writes one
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
	p.recordFault(v)
	if !ValidValue(value) {
		p.recordFault(badHeaderValue)
	}
	id := lookupID(name)
	s.presentIDs |= 1 << id
	s.Fields = append(s.Fields, Field{Name: name, Value: value, ID: id})
	return false, parseOK
}

// unfoldLine appends a continuation line to the previous header's value (RFC 9112, section 5.2). It
// rejects two ambiguous cases: a line before the first header, which may be an indented header
// (section 2.2), and a whitespace-only line, which may be the end of the section.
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

func (s *Section) sanitizeValues() {
	for i := range s.Fields {
		s.Fields[i].Value = sanitizeValue(s.Fields[i].Value)
	}
}

// sanitizeValue rewrites an invalid value in place. A space replaces each control character (RFC
// 9110, section 5.5), and each line break with its surrounding whitespace.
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

// repairContentLength handles response Content-Length headers that are not a single number. Equal
// values are merged. An empty or negative value is how some servers express an unknown length.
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

// listElements yields the comma-separated elements of all headers with the ID.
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

// repairTransferEncoding handles a response whose Transfer-Encoding is not just "chunked" in
// HTTP/1.1 without a length. Chunked overrides any length, even in HTTP/1.0. A repeated "chunked"
// counts once, because frameworks add the header without checking for it.
func (h *Head) repairTransferEncoding(v parseResult) {
	h.chunked = false
	h.parser.recordFault(v)
	for e := range h.listElements(TransferEncoding) {
		e, _, _ = bytes.Cut(e, []byte(";"))
		switch { // chunked has no parameters
		case equalName(trimSpace(e), "chunked"):
			h.chunked = true
		case !isIdentityCoding(e): // it would need decoding, since not all clients support it
			h.chunked, h.framingFailure = false, unsupportedEncoding
			return
		}
	}
	if h.chunked {
		h.Length, h.framingFailure = -1, parseOK
	}
}

// repairUpgrade accepts Upgrade in a 101 response that claims HTTP/1.0 or does not list it in
// Connection. The status code alone is unambiguous.
func (r *Response) repairUpgrade() {
	if r.Upgrade != nil || !r.Has(Upgrade) {
		return
	}
	minor := r.Minor
	r.Minor = 1
	r.readUpgrade()
	r.Minor = minor
	if r.Upgrade != nil {
		r.parser.recordFault(badConnectionHeader)
	}
}

// isIdentityCoding reports whether a transfer coding leaves the body unchanged: "identity" from
// older HTTP, or one of the MIME equivalents (RFC 2045, section 6.2).
func isIdentityCoding(name []byte) bool {
	for _, coding := range [...]string{"identity", "binary", "8bit", "7bit"} {
		if equalName(name, coding) {
			return true
		}
	}
	return false
}

func equalName(b []byte, name string) bool { return len(b) == len(name) && equalFold(b, name) }

// tolerateFramingByte handles a response byte that was rejected with v. Lines may end with LF or CR
// CR LF. Anything may follow a chunk size and a space or semicolon, since it is unused.
func (c *Chunked) tolerateFramingByte(b byte, v parseResult) parseResult {
	switch {
	case c.direction == InRequest, v == chunkLineTooLong, v == chunkTooLarge:
		return v
	case c.state == beforeDataCR && b == '\n':
		c.state = inChunkSize
		c.sizeDigits = 0
		c.lineLen = 0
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
		c.state = afterExtQuoted // treat the byte as the end of an extension
	}
	c.faults |= 1 << v
	return parseOK
}
