package h1

import "encoding/binary"

const (
	isTokenChar  = 1 << iota // tchar: RFC 9110, section 5.6.2
	isTargetChar             // valid in a path or query; see the package documentation
	isHostChar               // unreserved and sub-delims, but not "%": RFC 3986, section 3.2.2
	isHexDigit               // HEXDIG in either case
	isValueChar              // field-vchar, obs-text, SP and HTAB: RFC 9110, section 5.5
	isQuotedChar             // qdtext: RFC 9110, section 5.6.4
)

var charClass = buildCharClasses()

func buildCharClasses() (t [256]uint8) {
	for i := range t {
		c := byte(i)
		alnum := ('0' <= c && c <= '9') || ('a' <= c|0x20 && c|0x20 <= 'z')
		visible := 0x21 <= c && c <= 0x7e
		add := func(cond bool, class uint8) {
			if cond {
				t[i] |= class
			}
		}
		add(alnum || isOneOf(c, "!#$%&'*+-.^_`|~"), isTokenChar)
		add((visible && c != '#') || c >= 0x80, isTargetChar)
		add(alnum || isOneOf(c, "-._~!$&'()*+,;="), isHostChar)
		add(('0' <= c && c <= '9') || ('a' <= c|0x20 && c|0x20 <= 'f'), isHexDigit)
		add(visible || c >= 0x80 || c == ' ' || c == '\t', isValueChar)
		add((visible || c >= 0x80 || c == ' ' || c == '\t') && c != '"' && c != '\\', isQuotedChar)
	}
	return t
}

func isOneOf(c byte, set string) bool {
	for i := range len(set) {
		if set[i] == c {
			return true
		}
	}
	return false
}

// classPrefixLen returns the number of leading bytes of b that are in the class.
func classPrefixLen(b []byte, class uint8) int {
	for i, c := range b {
		if charClass[c]&class == 0 {
			return i
		}
	}
	return len(b)
}

// ValidToken reports whether b is a valid method, header name or option (RFC 9110, section 5.6.2).
func ValidToken(b []byte) bool { return len(b) > 0 && classPrefixLen(b, isTokenChar) == len(b) }

const (
	byteLowBits  = 0x0101010101010101
	byteHighBits = 0x8080808080808080
)

// controlBits returns zero if none of the eight bytes in w is a control character. Otherwise its
// lowest set bit is in the first such byte.
func controlBits(w uint64) uint64 {
	del := w ^ 0x7f*byteLowBits
	return ((w - 0x20*byteLowBits) | (del - byteLowBits)) &^ w & byteHighBits
}

// ValidValue reports whether b is a valid header value (RFC 9110, section 5.5), ignoring
// surrounding whitespace. Most values are long and valid, so it tests eight bytes at a time and
// checks single bytes only where there may be a control character.
func ValidValue(b []byte) bool {
	for len(b) >= 8 {
		if controlBits(binary.LittleEndian.Uint64(b)) != 0 && classPrefixLen(b[:8], isValueChar) < 8 {
			return false
		}
		b = b[8:]
	}
	return classPrefixLen(b, isValueChar) == len(b)
}

// trimSpace returns b without surrounding spaces and tabs, and with no spare capacity.
func trimSpace(b []byte) []byte {
	for len(b) > 0 && (b[0] == ' ' || b[0] == '\t') {
		b = b[1:]
	}
	for len(b) > 0 && (b[len(b)-1] == ' ' || b[len(b)-1] == '\t') {
		b = b[:len(b)-1]
	}
	return b[:len(b):len(b)]
}
