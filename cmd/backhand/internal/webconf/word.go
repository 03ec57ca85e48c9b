// Package webconf parses the syntax of web server configuration files, for the convert and setup
// commands. It reads no files, expands no includes or variables, and leaves the meaning of
// directives to its callers.
//
// Offsets refer to the unmodified input, so that a caller can edit a file and keep its comments and
// layout. They increase in the order of parsing, and a block contains its children. Any input
// yields either an error or a tree of bounded depth.
package webconf

import "strings"

// ScanWord scans the first word of text, up to unquoted whitespace or a byte in ends. It keeps
// backslashes, which regular expressions need, except before a byte in escaped. If escaped has n, r
// or t, these stand for control characters.
func ScanWord(text, ends, escaped string) (w, rest string, closed bool) {
	var b strings.Builder
	var quote byte
	lastEscaped := -1
	for i := 0; i < len(text); i++ {
		switch ch := text[i]; {
		case ch == '\\' && i+1 < len(text):
			i++
			lastEscaped = i
			switch control := strings.IndexByte("nrt", text[i]); {
			case strings.IndexByte(escaped, text[i]) < 0:
				b.WriteString(text[i-1 : i+1])
			case control >= 0:
				b.WriteByte("\n\r\t"[control])
			default:
				b.WriteByte(text[i])
			}
		case i == 0 && (ch == '"' || ch == '\''):
			quote = ch
		case quote != 0 && ch == quote:
			return b.String(), text[i+1:], true
		case quote == 0 && i > 0 && strings.IndexByte(" \t\n"+ends, ch) >= 0 &&
			(text[i-1:i+1] != "${" || lastEscaped == i-1):
			return b.String(), text[i:], true
		default:
			b.WriteByte(ch)
		}
	}
	return b.String(), "", quote == 0
}
