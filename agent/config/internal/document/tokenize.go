package document

import (
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxDepth is how many tables and lists may stand within one another, and how many names a dotted key may have. No file
// needs three; the TOML library takes time and memory by the square of it.
const maxDepth = 16

// tokenize cuts a text into strings with their quotes, comments, and the single characters between them, each with its line. It is no
// parser, and takes any text.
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

// firstTooDeepLine returns the line in which a text goes deeper than maxDepth, or 0.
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

// normalizeSource takes away what the library refuses and has no meaning: comments, which may be in any encoding, and the odd blanks that come
// with text from a web page. Strings and lines stay as they are.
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

// trimInvisible drops the blanks around a value, and characters without width.
func trimInvisible(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

// stringLiteralLen returns how long the string is that a text begins with: one of four kinds. One that is not closed goes to the
// end of its line, or of the text.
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
			for len(quote) > 1 && strings.HasPrefix(s[i+1:], quote) { // a long one may end in quotes of its own
				i++
			}
			return i + len(quote)
		case end != "" && s[i] == '\n':
			return i
		}
	}
	return len(s)
}
