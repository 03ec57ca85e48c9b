package urlpath

import (
	"fmt"
	"path"
	"strings"
)

// NormalizePattern normalizes the percent-encoding of a glob pattern as [Normalize] does.
func NormalizePattern(pattern string) string {
	const syntax = `*?[]\^`
	var b []byte
	for i := 0; i < len(pattern); {
		c, size := decodeByteAt(pattern, i)
		isSyntax := strings.IndexByte(syntax, c) >= 0
		switch {
		case size == 1 && (isSyntax || validPathByte[c]):
			b = append(b, c)
		case isSyntax && validPathByte[c]: // an encoded metacharacter is a literal
			b = append(b, '\\', c)
		default:
			b = appendNormalized(b, pattern[i:i+size])
		}
		i += size
	}
	return string(b)
}

// PatternRegexp translates a result of NormalizePattern to a regexp for one segment.
func PatternRegexp(pattern string) string {
	var b []byte
	for len(pattern) > 0 {
		if pattern[0] == '*' {
			b, pattern = append(b, "[^/]*"...), pattern[1:]
			continue
		}
		// The shortest valid prefix matches one character. List the characters that it accepts.
		n := 1
		for ; n < len(pattern); n++ {
			if _, err := path.Match(pattern[:n], ""); err == nil {
				break
			}
		}
		b = append(b, `[\x00`...) // never in a path, and keeps the class from being empty
		for c := byte('!'); c <= '~'; c++ {
			if ok, _ := path.Match(pattern[:n], string(c)); ok && c != '/' {
				b = fmt.Appendf(b, `\x%02x`, c)
			}
		}
		b, pattern = append(b, ']'), pattern[n:]
	}
	return string(b)
}

// EncodeUnsafe percent-encodes the bytes that are not allowed in a request line's target.
func EncodeUnsafe(s string) string {
	var b []byte
	from := 0
	for i := range len(s) {
		if c := s[i]; c <= ' ' || c >= 0x7f || c == '#' {
			b = append(append(b, s[from:i]...), '%', upperHex[c>>4], upperHex[c&15])
			from = i + 1
		}
	}
	if from == 0 {
		return s
	}
	return string(append(b, s[from:]...))
}

// appendNormalized appends part of a path with minimal encoding. Encoded delimiters stay encoded.
func appendNormalized(b []byte, part string) []byte {
	for i := 0; i < len(part); {
		if c := part[i]; validPathByte[c] {
			b = append(b, c)
			i++
			continue
		}
		c, size := decodeByteAt(part, i)
		if validPathByte[c] && c != '/' && c != ';' {
			b = append(b, c)
		} else {
			b = append(b, '%', upperHex[c>>4], upperHex[c&15])
		}
		i += size
	}
	return b
}

// decodeByteAt returns the byte at s[i], decoding a percent escape, and its encoded length.
func decodeByteAt(s string, i int) (c byte, size int) {
	if s[i] == '%' && i+2 < len(s) {
		if hi, lo := unhex(s[i+1]), unhex(s[i+2]); hi >= 0 && lo >= 0 {
			return byte(hi<<4 | lo), 3
		}
	}
	return s[i], 1
}

const upperHex = "0123456789ABCDEF"

func unhex(c byte) int {
	switch {
	case '0' <= c && c <= '9':
		return int(c - '0')
	case 'a' <= c && c <= 'f':
		return int(c-'a') + 10
	case 'A' <= c && c <= 'F':
		return int(c-'A') + 10
	}
	return -1
}

// validPathByte marks "/" and pchar (RFC 3986, section 3.3) except "%", which need no encoding.
var validPathByte = func() (is [256]bool) {
	for c := range is {
		is[c] = IsUnreserved(byte(c)) || strings.IndexByte("/!$&'()*+,;=:@", byte(c)) >= 0
	}
	return is
}()

// IsUnreserved reports whether a byte never needs to be encoded (RFC 3986, section 2.3).
func IsUnreserved(c byte) bool {
	return ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9') || strings.IndexByte("-._~", c) >= 0
}
