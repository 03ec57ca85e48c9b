package recent

import "strings"

// appendPathGroup appends the host in lowercase and the path with {id} in place of identifiers, as
// far as they fit the capacity of b.
func appendPathGroup(b []byte, host, path string) []byte {
	b = appendEscaped(b, host)
	for i, c := range b {
		if isLetter(c) {
			b[i] = c | 0x20
		}
	}
	for path != "" && len(b) < cap(b) {
		end := strings.IndexByte(path[1:], '/') + 1
		if end == 0 {
			end = len(path)
		}
		segment := path[:end] // includes the leading slash
		path = path[end:]
		// Dots separate the parts, so that 123.jpg and app.3f9c2b1a.js keep their type.
		for start, i := 0, 1; i <= len(segment); i++ {
			if i < len(segment) && segment[i] != '.' {
				continue
			}
			if isIdentifier(segment[start+1 : i]) {
				b = appendEscaped(appendEscaped(b, segment[start:start+1]), "{id}")
			} else {
				b = appendEscaped(b, segment[start:i])
			}
			start = i
		}
	}
	return b
}

// isIdentifier reports whether s looks like a number, hash, UUID or random token.
func isIdentifier(s string) bool {
	if len(s) < 8 {
		return s != "" && isDigit(s[0]) && countDigits(s) == len(s)
	}
	digits := 0
	upper := 0
	isHex := true
	for i := range len(s) {
		switch c := s[i]; {
		case isDigit(c):
			digits++
		case 'A' <= c && c <= 'Z':
			upper, isHex = upper+1, isHex && c <= 'F'
		default:
			isHex = isHex && (('a' <= c && c <= 'f') || c == '-')
		}
	}
	return (isHex && digits > 0) || 3*digits >= len(s) || (len(s) >= 16 && digits > 0 && 4*(digits+upper) >= len(s))
}
