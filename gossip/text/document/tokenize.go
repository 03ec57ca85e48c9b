package document

import (
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxDepth limits the nesting of tables and lists and the parts of a dotted key. Real files need
// fewer than three levels, and the TOML library's time and memory are quadratic in the depth.
const maxDepth = 16

// tokenize splits any text, valid or not, into quoted strings, comments and single characters, and
// yields each with its line number.
func tokenize(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for line, rest := 1, text; rest != ""; {
			_, n := utf8.DecodeRuneInString(rest)
			switch rest[0] {
			case '#':
				comment, _, _ := strings.Cut(rest, "\n")
				n = len(comment)
			case '"', '\'':
				n = stringLiteralLen(rest)
			}
			if !yield(line, rest[:n]) {
				return
			}
			line, rest = line+strings.Count(rest[:n], "\n"), rest[n:]
		}
	}
}

// firstTooDeepLine returns the first line on which nesting exceeds maxDepth, or 0.
func firstTooDeepLine(text string) int {
	depth, dots := 0, 0
	for line, piece := range tokenize(text) {
		switch piece {
		case "[", "{":
			depth++
			dots = 0
		case "]", "}":
			depth = max(0, depth-1)
		case "=", ",", "\n":
			dots = 0
		case ".":
			dots++
		}
		if depth > maxDepth || dots > maxDepth {
			return line
		}
	}
	return 0
}

// normalizeSource removes insignificant input that the library rejects: comments, which may have
// any encoding, and unusual spaces pasted from web pages. It preserves strings and line numbers.
func normalizeSource(text string) string {
	var b strings.Builder
	for _, piece := range tokenize(text) {
		switch r, _ := utf8.DecodeRuneInString(piece); {
		case r == '#', r == '\r', unicode.Is(unicode.Cf, r):
		case r != '\n' && unicode.IsSpace(r):
			b.WriteByte(' ')
		default:
			b.WriteString(piece)
		}
	}
	return b.String()
}

// trimInvisible removes leading and trailing spaces and zero-width characters.
func trimInvisible(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

// stringLiteralLen returns the length of the TOML string, of any of the four kinds, at the start of
// s. An unterminated string extends to the end of the line or, if multi-line, of s.
func stringLiteralLen(s string) int {
	quote, end := s[:1], "\n"
	if long := strings.Repeat(quote, 3); strings.HasPrefix(s, long) {
		quote, end = long, ""
	}
	for i := len(quote); i < len(s); i++ {
		switch {
		case s[i] == '\\' && quote[0] == '"':
			i++
		case strings.HasPrefix(s[i:], quote):
			for len(quote) > 1 && strings.HasPrefix(s[i+1:], quote) { // content may end in quotes
				i++
			}
			return i + len(quote)
		case end != "" && s[i] == '\n':
			return i
		}
	}
	return len(s)
}
