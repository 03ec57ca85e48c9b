package h1

import "math"

// Chunked is a streaming parser for a chunked body (RFC 9112, section 7.1). It accepts input split
// at any point, validates every framing byte and buffers nothing. Call Reset before each body. In
// responses it tolerates malformed but unambiguous framing; see Mended.
//
// Next parses up to the last chunk. ReadTrailers then parses the trailer section, including its
// final empty line, from a buffer that holds the section from its start.
type Chunked struct {
	// Section holds the trailers after ReadTrailers has succeeded.
	Section

	direction      Direction
	state          chunkState
	escaped        bool  // after a backslash in a quoted string
	sizeDigits     uint8 // digits read of the chunk size
	remaining      int64 // data bytes left in this chunk
	lineLen        int   // bytes read of the size line
	extensionBytes int   // total bytes of chunk extensions in the body
	failure        parseResult
	faults         Faults // tolerated faults, excluding those in the trailers
	limits         *Limits
}

// Part classifies the bytes of a chunked body.
type Part uint8

const (
	// Frame is chunk sizes, extensions and line endings. Drop these bytes when re-encoding.
	Frame Part = iota
	// Data is the body's content.
	Data
	// Trailers is the start of the trailer section, which may be only the final empty line.
	Trailers
)

type chunkState uint8

const (
	inChunkSize     chunkState = iota // hexadecimal digits
	beforeSemicolon                   // whitespace after a size or extension; ";" must follow
	beforeExtName                     // whitespace after ";"
	inExtName
	afterExtName   // whitespace after the name; "=" or ";" must follow
	beforeExtValue // whitespace after "="
	inExtToken     // extension value, as a token
	inExtQuoted    // extension value, as a quoted string
	afterExtQuoted // after the closing quote
	beforeSizeLF   // LF must follow to end the size line
	inData
	beforeDataCR // CR must follow
	beforeDataLF // LF must follow
	inTrailers
)

const maxChunkDigits = 16

// Reset prepares c for a new body. It keeps the trailer slice for reuse.
func (c *Chunked) Reset(lim *Limits, d Direction) {
	*c = Chunked{Fields: c.Fields[:0], limits: lim, direction: d}
}

// Left returns the number of data bytes left in the current chunk, or 0 if the next byte is not
// data. The caller may transfer them without calling Next; see Skip.
func (c *Chunked) Left() int64 {
	if c.state != inData {
		return 0
	}
	return c.remaining
}

func (c *Chunked) consumeData(n int64) {
	c.remaining -= n
	if c.state == inData && c.remaining == 0 {
		c.state = beforeDataCR
	}
}

// Next classifies the start of b: its first n bytes all belong to part p. n is 0 only if b is empty
// or the trailers begin. Errors are of type *Error and are sticky.
func (c *Chunked) Next(b []byte) (n int, p Part, err error) {
	switch {
	case c.failure != parseOK:
		return 0, Frame, c.direction.errorFor(c.failure)
	case c.state == inTrailers:
		return 0, Trailers, nil
	case c.state == inData:
		n = int(min(c.remaining, int64(len(b))))
		c.consumeData(int64(n))
		return n, Data, nil
	}
	for n < len(b) && c.state != inData && c.state != inTrailers {
		if v := c.readFramingByte(b[n]); v != parseOK {
			v = c.tolerateFramingByte(b[n], v)
			if v != parseOK {
				c.failure = v
				return 0, Frame, c.direction.errorFor(v)
			}
		}
		n++
	}
	return n, Frame, nil
}

// ReadTrailers parses the trailer section at the start of buf, by the rules and limits for headers,
// and returns its length. The body ends there. On ErrIncomplete, call again with more bytes
// appended; other errors are *Error. Not all trailers may be forwarded; see ID.InTrailers.
func (c *Chunked) ReadTrailers(buf []byte) (n int, err error) {
	if len(buf) == 0 {
		return 0, ErrIncomplete
	}
	if !c.parser.canResume(buf) {
		c.Section = Section{Fields: c.Fields[:0], parser: lineParser{
			bufBase: &buf[0], state: stateHeaders, lenient: c.direction == InResponse,
		}}
	}
	v := c.readHeaders(buf, c.limits)
	if v == incomplete {
		return 0, ErrIncomplete
	}
	c.parser.state = stateDone
	if v != parseOK {
		return 0, c.direction.errorFor(v)
	}
	if c.parser.repairs != nil {
		c.sanitizeValues()
	}
	return c.parser.lineStart, nil
}

// Mended returns the faults that were tolerated in a response's chunks and trailers.
func (c *Chunked) Mended() Faults { return c.faults | c.Section.Mended() }

// EndsWith reports whether a response is complete although its sender closed the connection with
// only rest unparsed. Many servers omit the empty line after the last chunk. An unterminated
// trailer section does not count as complete.
func (c *Chunked) EndsWith(rest []byte) bool {
	if c.direction != InResponse || c.state != inTrailers || len(rest) > 1 || (len(rest) == 1 && rest[0] != '\r') {
		return false
	}
	c.faults |= 1 << missingFinalCRLF
	return true
}

// readFramingByte consumes one non-data byte. On failure the state is unchanged.
func (c *Chunked) readFramingByte(b byte) parseResult {
	switch c.state {
	case beforeDataCR:
		if b != '\r' {
			return badChunkEnd
		}
		c.state = beforeDataLF
		return parseOK
	case beforeDataLF:
		if b != '\n' {
			return badChunkEnd
		}
		c.state = inChunkSize
		c.sizeDigits = 0
		c.lineLen = 0
		return parseOK
	}
	c.lineLen++
	if c.lineLen > c.limits.maxChunkLine() {
		return chunkLineTooLong
	}
	switch {
	case c.state == beforeSizeLF:
		return c.endSizeLine(b)
	case c.state == inChunkSize:
		return c.readSizeByte(b)
	}
	c.extensionBytes++
	if c.extensionBytes > c.limits.maxChunkExtensions() && c.direction == InRequest {
		return tooManyExtensions
	}
	return c.readExtensionByte(b)
}

func failUnless(ok bool, v parseResult) parseResult {
	if ok {
		return parseOK
	}
	return v
}

// readSizeByte consumes a byte of chunk-size, which has at most 16 digits including leading zeros.
func (c *Chunked) readSizeByte(b byte) parseResult {
	if charClass[b]&isHexDigit == 0 {
		if c.sizeDigits == 0 {
			return badChunkSize
		}
		return c.readAfterSize(b)
	}
	d := int64(b & 0xf)
	if b > '9' {
		d += 9
	}
	if c.sizeDigits == maxChunkDigits || c.remaining > (math.MaxInt64-d)/16 {
		return chunkTooLarge
	}
	c.remaining, c.sizeDigits = c.remaining*16+d, c.sizeDigits+1
	return parseOK
}

func (c *Chunked) readAfterSize(b byte) parseResult {
	switch b {
	case '\r':
		c.state = beforeSizeLF
	case ';':
		c.state = beforeExtName
	case ' ', '\t':
		c.state = beforeSemicolon
	default:
		return badChunkSize
	}
	return parseOK
}

// endSizeLine consumes a size line's LF. It rejects a bare CR; earlier states reject a bare LF.
func (c *Chunked) endSizeLine(b byte) parseResult {
	switch {
	case b != '\n':
		return badChunkExtension
	case c.remaining == 0:
		c.state = inTrailers
	default:
		c.state = inData
	}
	return parseOK
}

// readExtensionByte parses *( BWS ";" BWS name [ BWS "=" BWS value ] ) (RFC 9112, section 7.1.1).
func (c *Chunked) readExtensionByte(b byte) parseResult {
	isSpace := b == ' ' || b == '\t'
	token := charClass[b]&isTokenChar != 0
	switch c.state {
	case beforeSemicolon:
		return c.advanceExtension(beforeExtName, b == ';', isSpace)
	case beforeExtName:
		return c.advanceExtension(inExtName, token, isSpace)
	case inExtName, afterExtName:
		switch {
		case b == '=':
			c.state = beforeExtValue
			return parseOK
		case isSpace:
			c.state = afterExtName
			return parseOK
		case b == '\r' && c.state == afterExtName:
			return badChunkExtension
		case token && c.state == inExtName:
			return parseOK
		}
		return c.endExtension(b)
	case beforeExtValue:
		if b == '"' {
			c.state = inExtQuoted
			return parseOK
		}
		return c.advanceExtension(inExtToken, token, isSpace)
	case inExtToken:
		if token {
			return parseOK
		}
		return c.endExtension(b)
	case inExtQuoted:
		return c.readQuotedByte(b)
	}
	return c.endExtension(b) // afterExtQuoted
}

// advanceExtension enters state s if the byte advances. Otherwise the byte must be repeatable.
func (c *Chunked) advanceExtension(s chunkState, advances, repeats bool) parseResult {
	if advances {
		c.state = s
	}
	return failUnless(advances || repeats, badChunkExtension)
}

func (c *Chunked) endExtension(b byte) parseResult {
	switch b {
	case ';':
		c.state = beforeExtName
	case '\r':
		c.state = beforeSizeLF
	case ' ', '\t':
		c.state = beforeSemicolon
	default:
		return badChunkExtension
	}
	return parseOK
}

// readQuotedByte consumes a byte of a quoted string (RFC 9110, section 5.6.4).
func (c *Chunked) readQuotedByte(b byte) parseResult {
	switch {
	case c.escaped:
		c.escaped = false
		return failUnless(charClass[b]&isValueChar != 0, badChunkExtension)
	case b == '\\':
		c.escaped = true
	case b == '"':
		c.state = afterExtQuoted
	default:
		return failUnless(charClass[b]&isQuotedChar != 0, badChunkExtension)
	}
	return parseOK
}
