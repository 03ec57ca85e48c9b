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

// tolerates notes a fault of a response, and returns it for a request.
func (p *progress) tolerates(v verdict) verdict {
	if !p.lenient {
		return v
	}
	p.add(v)
	return fine
}

// mended is what was odd about a message so far.
type mended struct {
	faults  Faults
	dropped int // where the line begins that follows a field that was left out; 0: none was
	value   int // where the value begins that went on in another line last
	fields  int // how many fields there were then: if there are more, it is over
}

func (p *progress) add(v verdict) { p.addAll(1 << v) }

func (p *progress) addAll(f Faults) {
	if p.mended == nil {
		p.mended = new(mended)
	}
	p.mended.faults |= f
}

// bareLF returns a line that ends with LF alone, at end (RFC 9112, section 2.2, lets us take it or refuse it).
func (p *progress) bareLF(buf []byte, end int) (line []byte, v verdict) {
	if !p.lenient {
		return nil, bareLF
	}
	p.add(bareLF)
	line = buf[p.line:end:end]
	p.line, p.clean = end+1, end+1
	return line, fine
}

// Mended returns what was wrong with a response, or its trailers, and taken all the same.
func (s *Section) Mended() Faults {
	if s.progress.mended == nil {
		return 0
	}
	return s.progress.mended.faults
}

// findStart goes to the first byte of a status line that does not begin with an H. Empty lines before it come from scripts that
// wrote more behind the response before than they had announced.
func (p *progress) findStart(buf []byte) verdict {
	for ; p.start < len(buf); p.start++ {
		switch buf[p.start] {
		case '\r', '\n', ' ', '\t':
			if p.start == 2*maxEmptyLines {
				return tooManyEmptyLines
			}
			p.add(tooManyEmptyLines)
			continue
		case 'H', 'h', 'I':
			p.line, p.clean = p.start, max(p.clean, p.start)
			return fine
		}
		return badVersion // not HTTP: there may never be a line
	}
	p.line, p.clean = p.start, p.start
	return incomplete
}

// mendStart reads a status line that is refused for the reason v: with several blanks or tabs, the name of HTTP in lower case,
// another version (what comes as text is HTTP/1, whatever it says), a status from 600 to 999 (RFC 9110, section 15), or with
// decimals, as IIS has them (403.1). "ICY" is what SHOUTcast has for HTTP/1.0.
func (r *Response) mendStart(line []byte, v verdict) verdict {
	if r.progress.cutCR(&line) {
		if v = r.readStatus(line); v == fine {
			return fine
		}
	}
	r.Status, r.Reason, r.Minor = 0, nil, 1
	n := bytes.IndexAny(line, " \t")
	switch {
	case n < 0 && !namesHTTP(line):
		return badVersion
	case n < 0:
		return v
	}
	name, rest := line[:n], trim(line[n:])
	switch {
	case string(name) == "ICY":
		r.Minor = 0
	case !namesHTTP(name), len(bytes.Trim(name[len("HTTP/"):], "0123456789.")) > 0:
		return badVersion
	case name[5] == '0', string(name[5:]) == "1.0":
		r.Minor = 0
	}
	digits := 0
	for ; digits < len(rest) && digit(rest[digits]); digits++ {
		r.Status = min(r.Status*10+int(rest[digits]-'0'), 1000)
	}
	if digits != 3 || r.Status < 100 {
		return badStatus
	}
	if rest = rest[3:]; len(rest) > 1 && rest[0] == '.' && digit(rest[1]) {
		for rest = rest[1:]; len(rest) > 0 && digit(rest[0]); {
			rest = rest[1:]
		}
	}
	r.Reason = trim(rest)
	var found Faults
	if _, v := version(name); v != fine {
		found |= 1 << v
	}
	if r.Status > 599 {
		found |= 1 << badStatus
	}
	if !ValidValue(r.Reason) {
		found |= 1 << badValue
	}
	if found == 0 {
		found = 1 << badLine
	}
	r.progress.addAll(found)
	return fine
}

// cutCR takes off what a line has before its end by CR LF, if it is CR: what writes CR LF as text on Windows sends CR CR LF.
func (p *progress) cutCR(line *[]byte) bool {
	cut := bytes.TrimRight(*line, "\r")
	if len(cut) == len(*line) {
		return false
	}
	p.add(bareLF)
	*line = cut[:len(cut):len(cut)]
	return true
}

// namesHTTP reports whether a line begins like a status line.
func namesHTTP(line []byte) bool {
	return len(line) > len("HTTP/") && equalFold(line[:len("HTTP/")], "HTTP/") && digit(line[len("HTTP/")])
}

// mend takes a line that add has refused for the reason v. If it is the empty line behind the fields, end is true.
//
// A field whose name is none is left out: it cannot be passed on, and nobody knows it. With white space or a control character
// in the name it may as well be text, from a body before which the empty line is missing; so may a line without a colon.
func (s *Section) mend(buf, line []byte, v verdict) (end bool, _ verdict) {
	p := &s.progress
	from := p.line - len("\n") - len(line)
	if buf[p.line-2] == '\r' {
		from--
	}
	if p.cutCR(&line) {
		if len(line) == 0 {
			return true, fine
		}
		if v = s.add(line); v == fine {
			return false, fine
		}
	}
	colon := bytes.IndexByte(line, ':')
	switch {
	case v == folded:
		return false, s.unfold(buf, from, line)
	case namesHTTP(line): // IIS sends a second status line when a script does
		p.add(v)
		p.mended.dropped = p.line
		return false, fine
	case colon < 0:
		return false, noColon
	}
	name := trim(line[:colon])
	switch n := span(name, isToken); {
	case n == len(name) && n > 0:
	case !ValidValue(name), bytes.ContainsAny(name, " \t"):
		return false, badName
	default:
		p.add(badName)
		p.mended.dropped = p.line
		return false, fine
	}
	value := trim(line[colon+1:])
	if p.add(v); !ValidValue(value) {
		p.add(badValue)
	}
	id := identify(name)
	s.seen |= 1 << id
	s.Fields = append(s.Fields, Field{Name: name, Value: value, ID: id})
	return false, fine
}

// unfold adds a line to the value of the field before it (RFC 9112, section 5.2). Before the first field it may be one of its own
// that is indented (section 2.2), and one of white space only the end of the head: these are not guessed at.
func (s *Section) unfold(buf []byte, from int, line []byte) verdict {
	p := &s.progress
	switch {
	case len(trim(line)) == 0:
		return blankLine
	case p.mended != nil && p.mended.dropped == from && from > 0:
		p.mended.dropped = p.line
		p.add(folded)
		return fine
	case len(s.Fields) == 0:
		return folded
	}
	p.add(folded)
	m := p.mended
	if m.fields != len(s.Fields) {
		start := bytes.LastIndexByte(buf[:from-1], '\n') + 1
		m.value, m.fields = start+bytes.IndexByte(buf[start:], ':')+1, len(s.Fields)
	}
	s.Fields[len(s.Fields)-1].Value = trim(buf[m.value : p.line-1])
	return fine
}

// scrub cleans the values of a section that is complete.
func (s *Section) scrub() {
	for i := range s.Fields {
		s.Fields[i].Value = scrubbed(s.Fields[i].Value)
	}
}

// scrubbed writes a value anew, in its own place, if it is not valid: a space stands for each control character (RFC 9110, section
// 5.5), and one for each end of a line with the white space around it.
func scrubbed(b []byte) []byte {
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
		if class[c]&isText == 0 {
			c = ' '
		}
		b[n] = c
		n++
	}
	return trim(b[:n])
}

// mendLength reads the Content-Length fields of a response that do not hold one number. Equal ones are one; what is empty or
// negative says that the length is not known, as servers write it that compute it.
func (h *Head) mendLength(v verdict) {
	h.Length = -1
	h.progress.add(v)
	for e := range h.elements(ContentLength) {
		n, ok := number(bytes.TrimPrefix(e, []byte("+")))
		if _, negative := number(bytes.TrimPrefix(e, []byte("-"))); !ok && negative {
			continue
		}
		if !ok {
			h.Length, h.unclear = -1, badLength
			return
		}
		if h.Length >= 0 && h.Length != n {
			h.Length, h.unclear = -1, lengthRepeated
			return
		}
		h.Length = n
	}
}

// elements yields those of all lists in the fields of that ID.
func (h *Head) elements(id ID) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for i := range h.Fields {
			if h.Fields[i].ID != id {
				continue
			}
			for e, rest, ok := element(h.Fields[i].Value); ok; e, rest, ok = element(rest) {
				if !yield(e) {
					return
				}
			}
		}
	}
}

// mendCodings reads the Transfer-Encoding fields of a response that do not say chunked, once, and nothing else. Chunked goes before
// any length, also in HTTP/1.0; twice it means once, since frameworks add the field without looking whether it is there.
func (h *Head) mendCodings(v verdict) {
	h.chunked = false
	h.progress.add(v)
	for e := range h.elements(TransferEncoding) {
		switch e, _, _ = bytes.Cut(e, []byte(";")); { // chunked has no parameters
		case equalName(trim(e), "chunked"):
			h.chunked = true
		case !isNoCoding(e): // it would have to be taken off, since not all clients know it
			h.chunked, h.unclear = false, codingUnknown
			return
		}
	}
	if h.chunked {
		h.Length, h.unclear = -1, fine
	}
}

// mendUpgrade takes the Upgrade field of a 101 that says HTTP/1.0, or lacks it among its Connection options: the status says the same.
func (r *Response) mendUpgrade() {
	if r.Upgrade != nil || !r.Has(Upgrade) {
		return
	}
	minor := r.Minor
	r.Minor = 1
	r.readUpgrade()
	if r.Minor = minor; r.Upgrade != nil {
		r.progress.add(badConnection)
	}
}

// isNoCoding reports whether a word says that a body was not changed: identity in older versions of HTTP, and the others in MIME
// (RFC 2045, section 6.2), from where people know them.
func isNoCoding(word []byte) bool {
	for _, none := range [...]string{"identity", "binary", "8bit", "7bit"} {
		if equalName(word, none) {
			return true
		}
	}
	return false
}

func equalName(b []byte, name string) bool { return len(b) == len(name) && equalFold(b, name) }

// mend takes a byte between chunks that frame has refused for the reason v, if it is a response's. A line may end with LF alone or
// with CR CR LF, and behind a size and its first blank or semicolon anything may stand, since nobody reads that.
func (c *Chunked) mend(b byte, v verdict) verdict {
	switch {
	case c.direction == InRequest, v == chunkLineTooLong, v == chunkTooLarge:
		return v
	case c.state == dataCR && b == '\n':
		c.state, c.digits, c.line = inSize, 0, 0
	case c.state == dataCR:
		return v
	case c.state == dataLF, c.state == lineEnd:
		if b != '\r' {
			return v
		}
		v = bareLF
	case c.state == inSize && c.digits == 0:
		if b != ' ' && b != '\t' {
			return v
		}
	case b == '\n':
		v = bareLF
		c.endLine(b)
	case c.state == inSize:
		return v
	case b == '\r':
		c.state = lineEnd
	default:
		c.state = afterQuoted // or behind whatever it was
	}
	c.mended |= 1 << v
	return fine
}
