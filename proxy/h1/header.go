package h1

import "bytes"

// Field is one header or trailer field. Name and Value point into the buffer that was parsed; Value is without white
// space around it.
type Field struct {
	Name, Value []byte
	ID          ID
	Named       bool // the Connection field names it, so that it is not passed on; it may still be read
}

// Section is a header or trailer section, and how far reading it has come.
type Section struct {
	Fields []Field // in the order in which they came

	presentIDs uint64 // a bit for each ID that is among them
	parser     lineParser
}

// lineParser is where reading goes on when more of a message has come.
type lineParser struct {
	bufBase      *byte // the buffer's first byte: if it moved, what was found points to the old place
	state        parseState
	messageStart int // where the message begins, behind empty lines
	lineStart    int // where the line begins that is to be read next
	scannedTo    int // up to here there is no LF from line on

	lenient bool         // it is a response: what can be read in one way only is mended, see mend.go
	repairs *repairState // nil: nothing was, so that a clean message bears no more than this
}

type parseState uint8

const (
	stateDone      parseState = iota // the next call begins a message
	stateStartLine                   // the start line is not complete
	stateHeaders                     // the field section is not complete
)

// Has reports whether a field of that ID is there. It takes no search.
func (s *Section) Has(id ID) bool { return s.presentIDs>>id&1 != 0 }

// Value returns the value of the first field of that ID, or nil if there is none.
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

// Lookup returns the value of the first field of that name, in any case, and whether there is one.
func (s *Section) Lookup(name string) (value []byte, ok bool) {
	for i := range s.Fields {
		if f := &s.Fields[i]; len(f.Name) == len(name) && equalFold(f.Name, name) {
			return f.Value, true
		}
	}
	return nil, false
}

// canResume reports whether buf is what was read of before, with more behind it.
func (p *lineParser) canResume(buf []byte) bool {
	return p.state != stateDone && p.bufBase == &buf[0] && p.scannedTo <= len(buf)
}

// nextLine returns the nextLine line without its end. Whether a line is too long is decided before anything in it is looked at:
// so the verdict is the same when it comes in pieces. Both from, where counting begins, and most are in bytes.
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

// readHeaders reads field lines up to and with the empty line behind them.
func (s *Section) readHeaders(buf []byte, lim *Limits) parseResult {
	maxBytes, maxHeaders := lim.maxHeaderBytes(), lim.maxHeaders()
	for {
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

// parseHeaderLine takes a field line (RFC 9112, section 5).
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

// headerLineError says what is wrong with a line of which the first n bytes could be a name.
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

// equalFold is for names of equal length of which neither need be a known one.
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

// cutListElement cuts the first cutListElement off a comma-separated list (RFC 9110, section 5.6.1). Empty elements are skipped, as a
// recipient must; ok is false when there is no more. Quoted strings are not known here: the lists that are read hold
// tokens.
func cutListElement(list []byte) (first, rest []byte, ok bool) {
	for len(list) > 0 {
		first, rest = list, nil
		if i := bytes.IndexByte(list, ','); i >= 0 {
			first, rest = list[:i], list[i+1:]
		}
		if first = trimSpace(first); len(first) > 0 {
			return first, rest, true
		}
		list = rest
	}
	return nil, nil, false
}
