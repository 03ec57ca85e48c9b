package h1

import "bytes"

// Field is a header or trailer. Name and Value point into the parsed buffer; Value is trimmed.
type Field struct {
	Name, Value []byte
	ID          ID
	Named       bool // listed in the Connection header, so it must not be forwarded
}

// Section is a header or trailer section, together with its parsing state.
type Section struct {
	Fields []Field // in the order received

	presentIDs uint64 // bit set of the IDs in Fields
	parser     lineParser
}

// lineParser holds the state needed to resume parsing when more of a message arrives.
type lineParser struct {
	bufBase      *byte // first byte of the buffer, to detect that it has moved
	state        parseState
	messageStart int // offset of the message, after any empty lines
	lineStart    int // offset of the next line to parse
	scannedTo    int // buf[lineStart:scannedTo] contains no LF

	lenient bool         // parsing a response; see normalize.go
	repairs *repairState // nil for a well-formed message
}

type parseState uint8

const (
	stateDone      parseState = iota // the next call starts a new message
	stateStartLine                   // the start line is incomplete
	stateHeaders                     // the header section is incomplete
)

// Has reports whether a header with the ID is present. It takes constant time.
func (s *Section) Has(id ID) bool { return s.presentIDs>>id&1 != 0 }

// Value returns the value of the first header with the ID, or nil if there is none.
func (s *Section) Value(id ID) []byte {
	if !s.Has(id) {
		return nil
	}
	for i := range s.Fields {
		if s.Fields[i].ID == id {
			return s.Fields[i].Value
		}
	}
	return nil
}

// Lookup returns the value of the first header with the name, ignoring case.
func (s *Section) Lookup(name string) (value []byte, ok bool) {
	for i := range s.Fields {
		if f := &s.Fields[i]; len(f.Name) == len(name) && (string(f.Name) == name || equalFold(f.Name, name)) {
			return f.Value, true
		}
	}
	return nil, false
}

// canResume reports whether buf extends the buffer of an unfinished parse.
func (p *lineParser) canResume(buf []byte) bool {
	return p.state != stateDone && p.bufBase == &buf[0] && p.scannedTo <= len(buf)
}

// nextLine returns the next line without its terminator, or tooLong if it ends more than limit
// bytes after offset from. Length is checked before content, so splitting cannot change the result.
func (p *lineParser) nextLine(buf []byte, from, limit int, tooLong parseResult) (line []byte, v parseResult) {
	i := bytes.IndexByte(buf[p.scannedTo:], '\n')
	if i < 0 {
		p.scannedTo = len(buf)
		if len(buf)-from >= limit {
			return nil, tooLong
		}
		return nil, incomplete
	}
	end := p.scannedTo + i
	if end+1-from > limit {
		return nil, tooLong
	}
	if end == p.lineStart || buf[end-1] != '\r' {
		return p.readBareLFLine(buf, end)
	}
	line = buf[p.lineStart : end-1 : end-1]
	p.lineStart, p.scannedTo = end+1, end+1
	return line, parseOK
}

func (s *Section) readHeaders(buf []byte, lim *Limits) parseResult {
	maxBytes, maxHeaders := lim.maxHeaderBytes(), lim.maxHeaders()
	for {
		if p := &s.parser; p.scannedTo == p.lineStart { // otherwise a long line would be scanned repeatedly
			s.readPlainHeaders(buf[:p.messageStart+min(len(buf)-p.messageStart, maxBytes)], maxHeaders)
		}
		line, v := s.parser.nextLine(buf, s.parser.messageStart, maxBytes, headersTooLarge)
		switch {
		case v != parseOK:
			return v
		case len(line) == 0:
			return parseOK
		case len(s.Fields) >= maxHeaders:
			return tooManyHeaders
		}
		if v := s.parseHeaderLine(line); v != parseOK {
			if !s.parser.lenient {
				return v
			}
			if end, v := s.repairHeaderLine(buf, line, v); end || v != parseOK {
				return v
			}
		}
	}
}

// parseHeaderLine parses a header line (RFC 9112, section 5) and adds it to the section.
func (s *Section) parseHeaderLine(line []byte) parseResult {
	n := classPrefixLen(line, isTokenChar)
	if n == 0 || n == len(line) || line[n] != ':' {
		return headerLineError(line, n)
	}
	value := trimSpace(line[n+1:])
	if !ValidValue(value) {
		return badHeaderValue
	}
	id := lookupID(line[:n])
	s.presentIDs |= 1 << id
	s.Fields = append(s.Fields, Field{Name: line[:n:n], Value: value, ID: id})
	return parseOK
}

// headerLineError classifies an invalid header line whose first n bytes are token characters.
func headerLineError(line []byte, n int) parseResult {
	switch {
	case line[0] == ' ' || line[0] == '\t':
		return obsoleteFolding // RFC 9112, sections 2.2 and 5.2
	case bytes.IndexByte(line, ':') < 0:
		return noColon
	case n > 0 && line[n] != ':' && trimSpace(line[n:])[0] == ':':
		return spaceBeforeColon // RFC 9112, section 5.1
	}
	return badHeaderName
}

// equalFold compares two strings of equal length, ignoring ASCII case.
func equalFold[A, B ~string | ~[]byte](a A, b B) bool {
	for i := range len(a) {
		if toLower(a[i]) != toLower(b[i]) {
			return false
		}
	}
	return true
}

func toLower(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		return c | 0x20
	}
	return c
}

// cutListElement removes the first element from a comma-separated list (RFC 9110, section 5.6.1),
// skipping empty ones as required. ok is false if none is left. It does not handle quoted strings,
// because it is used only on lists of tokens.
func cutListElement(list []byte) (first, rest []byte, ok bool) {
	for len(list) > 0 {
		first, rest = list, nil
		if i := bytes.IndexByte(list, ','); i >= 0 {
			first, rest = list[:i], list[i+1:]
		}
		first = trimSpace(first)
		if len(first) > 0 {
			return first, rest, true
		}
		list = rest
	}
	return nil, nil, false
}
