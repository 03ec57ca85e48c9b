package h1

import "math"

// Chunked follows a chunked body (RFC 9112, section 7.1) as it passes, however it was cut, and checks every byte that is
// not data. It keeps none of them. Reset it before each body. Of a response it also takes what is odd, if it can be read in one
// way only; Mended tells.
//
// Next goes as far as the last chunk. What is behind that, the trailer section with the empty line that ends it, is read
// by ReadTrailers, from a buffer that holds it from its beginning.
type Chunked struct {
	// Section holds the trailers, when ReadTrailers has come to its end.
	Section

	direction      Direction
	state          chunkState
	escaped        bool  // within a quoted string, behind a backslash
	sizeDigits     uint8 // of the size
	remaining      int64 // bytes of data to come, in this chunk
	lineLen        int   // bytes of the line
	extensionBytes int   // bytes of all lines that belong to extensions
	failure        parseResult
	faults         Faults // of what is not in the trailers
	limits         *Limits
}

// Part is what bytes of a chunked body are.
type Part uint8

// The parts.
const (
	// Frame is for sizes, extensions and line ends. Whoever recodes the body drops them.
	Frame Part = iota
	// Data is for what the body is made of.
	Data
	// Trailers begin here, or the empty line that says there are none.
	Trailers
)

type chunkState uint8

const (
	inChunkSize     chunkState = iota // hexadecimal digits
	beforeSemicolon                   // white space behind size or extension, a semicolon must follow
	beforeExtName                     // white space behind the semicolon
	inExtName                         // an extension's name
	afterExtName                      // white space behind it, = or ; must follow
	beforeExtValue                    // white space behind =
	inExtToken                        // an extension's value
	inExtQuoted                       // the same as a quoted string
	afterExtQuoted                    // behind the closing quote
	beforeSizeLF                      // LF must follow
	inData
	beforeDataCR // CR must follow
	beforeDataLF // LF must follow
	inTrailers
)

const maxChunkDigits = 16

// Reset makes ready for a body. The slice of trailers is kept.
func (c *Chunked) Reset(lim *Limits, d Direction) {
	*c = Chunked{Section: Section{Fields: c.Fields[:0]}, limits: lim, direction: d}
}

// Left returns how many bytes of data follow before the chunk ends; 0 if the next byte is none. They may be moved past
// Next (Skip).
func (c *Chunked) Left() int64 {
	if c.state != inData {
		return 0
	}
	return c.remaining
}

// Skip says that n bytes of data, at most Left, went another way.
func (c *Chunked) Skip(n int64) {
	if n < 0 || n > c.Left() {
		panic("h1: skipped past the end of the chunk")
	}
	c.consumeData(n)
}

func (c *Chunked) consumeData(n int64) {
	c.remaining -= n
	if c.state == inData && c.remaining == 0 {
		c.state = beforeDataCR
	}
}

// Next says what b begins with: its first n bytes are all of one part. n is 0 only if b is empty or the trailers begin.
// The error is an *Error, and stays.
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
			if v = c.tolerateFramingByte(b[n], v); v != parseOK {
				c.failure = v
				return 0, Frame, c.direction.errorFor(v)
			}
		}
		n++
	}
	return n, Frame, nil
}

// Pass goes over b as far as the body goes in it, for those who pass it on as it is, extensions included. It returns how
// many bytes that are, and whether the trailers begin behind them.
func (c *Chunked) Pass(b []byte) (n int, trailers bool, err error) {
	for n < len(b) && c.state != inTrailers {
		m, _, err := c.Next(b[n:])
		if err != nil {
			return 0, false, err
		}
		n += m
	}
	return n, c.state == inTrailers, nil
}

// ReadTrailers reads the trailer section from the front of buf and returns how many bytes it takes; the body ends behind
// them. The rules and limits are those of header fields. The error is ErrIncomplete if more bytes are needed, which are
// to be given with those that came before, else an *Error. Not all trailers may be passed on, see ID.InTrailers.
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

// Mended returns what was wrong with the chunks and trailers of a response, and taken all the same.
func (c *Chunked) Mended() Faults { return c.faults | c.Section.Mended() }

// EndsWith reports whether a response is whole whose sender has closed the connection, with rest still unread: many leave out the
// empty line behind the last chunk. Trailers of which the end is missing are none.
func (c *Chunked) EndsWith(rest []byte) bool {
	if c.direction != InResponse || c.state != inTrailers || len(rest) > 1 || len(rest) == 1 && rest[0] != '\r' {
		return false
	}
	c.faults |= 1 << missingFinalCRLF
	return true
}

// readFramingByte takes a byte that is not data, or refuses it: then the state stays as it was.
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
		c.state, c.sizeDigits, c.lineLen = inChunkSize, 0, 0
		return parseOK
	}
	if c.lineLen++; c.lineLen > c.limits.maxChunkLine() {
		return chunkLineTooLong
	}
	switch {
	case c.state == beforeSizeLF:
		return c.endSizeLine(b)
	case c.state == inChunkSize:
		return c.readSizeByte(b)
	}
	if c.extensionBytes++; c.extensionBytes > c.limits.maxChunkExtensions() && c.direction == InRequest {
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

// readSizeByte takes a byte of chunk-readSizeByte, which has at most 16 digits, zeros in front included.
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

// endSizeLine takes the LF behind the CR of a chunk's first line. A bare CR is refused here, a bare LF above.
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

// readExtensionByte takes a byte of *( BWS ";" BWS name [ BWS "=" BWS value ] ), RFC 9112, section 7.1.1.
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
	return c.endExtension(b) // afterQuoted
}

// advanceExtension goes advanceExtension a state if a byte that leads there came, and stays if one came that may be repeated.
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

// readQuotedByte takes a byte of a readQuotedByte string (RFC 9110, section 5.6.4).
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
