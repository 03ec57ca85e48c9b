package tabular

import (
	"bufio"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/width"
)

// ContinuationIndent begins the lines that continue a sentence or a table row.
const ContinuationIndent = "    "

// Width returns the number of terminal columns that the printable text s occupies.
func Width(s string) (n int) {
	for _, r := range s {
		n += runeWidth(r)
	}
	return n
}

func runeWidth(r rune) int {
	const emojiSelector = '\uFE0F' // widens the character before it
	if r < utf8.RuneSelf || r == emojiSelector {
		return 1
	}
	if unicode.In(r, unicode.Mn, unicode.Me) {
		return 0
	}
	if kind := width.LookupRune(r).Kind(); kind == width.EastAsianWide || kind == width.EastAsianFullwidth {
		return 2
	}
	return 1
}

// splitAtWidth splits s after as many characters as fit in the given columns, but at least one.
func splitAtWidth(s string, columns int) (head, tail string) {
	for i, r := range s {
		columns -= runeWidth(r)
		if columns < 0 && i > 0 {
			return s[:i], s[i:]
		}
	}
	return s, ""
}

// Truncate shortens s to the given columns, ending in an ellipsis. 0 means unlimited.
func Truncate(s string, columns int) string {
	if columns <= 0 || Width(s) <= columns {
		return s
	}
	head, _ := splitAtWidth(s, columns-1)
	if Width(head) >= columns {
		return "…"
	}
	return head + "…"
}

// wrapUnit matches the text that stays on one line. The first group is a command, which is quoted,
// or begins with a known word and ends with its clause. Anything else is a single word. A match
// never ends inside a word, because the matches are joined with spaces.
var wrapUnit = regexp.MustCompile(`('[^' ][^']* [^']*'\S*|` +
	`(?:run|backhand|systemctl) (?:'[^']*'|"[^"]*"|\S)+?(?: (?:'[^']*'|"[^"]*"|\S)+?)*?` +
	`(?:(?:[,;:]| to| and| or) |$| \(\S*))|\S+`)

// WriteWrapped writes text wrapped at the given columns; 0 disables wrapping. It omits nothing. A
// command that is longer than a line is continued with backslashes, so that it can be pasted into a
// shell. Only a link may exceed the line, because it is useless unless it is whole.
func WriteWrapped(b *bufio.Writer, text string, columns int) {
	if columns <= 0 || Width(text) <= columns {
		fmt.Fprintln(b, text)
		return
	}
	indent := ContinuationIndent
	if columns < 4*len(indent) {
		indent = ""
	}
	line := ""
	if strings.HasPrefix(text, " ") {
		line = indent
	}
	for _, match := range wrapUnit.FindAllStringSubmatch(text, -1) {
		unit, isCommand := strings.TrimSuffix(match[0], " "), match[1] != ""
		switch {
		case line == "" || line == indent:
			line += unit
		case Width(line)+1+Width(unit) <= columns:
			line += " " + unit
		default:
			fmt.Fprintln(b, line)
			line = indent + unit
		}
		for Width(line) > columns && !strings.Contains(unit, "://") {
			head, tail := splitAtWidth(line, columns)
			if tail == "" {
				break // one wide character in a terminal of one column
			}
			line = indent + tail
			if isCommand && indent != "" {
				head, line = continueCommand(head+tail, columns)
			}
			fmt.Fprintln(b, head)
		}
	}
	fmt.Fprintln(b, line)
}

// continueCommand splits a long command, between two arguments if possible, so that a shell joins
// the parts again.
func continueCommand(command string, columns int) (head, tail string) {
	head, tail = splitAtWidth(command, columns-1)
	if i := strings.LastIndexByte(head, ' '); i > len(ContinuationIndent) {
		return command[:i+1] + `\`, command[i+1:]
	}
	return head + `\`, tail
}

// Hang breaks text at spaces into lines of width columns. The first line begins with prefix,
// and the others are indented as far. A word that does not fit is split after maxWord characters.
func Hang(prefix, text string, width, maxWord int) (lines []string) {
	width = max(width-len(prefix), 1)
	for rest := []rune(text); len(rest) > 0; prefix = strings.Repeat(" ", len(prefix)) {
		isBreak := func(i int) bool { return i == len(rest) || rest[i] == ' ' }
		end := min(width, len(rest))
		for end > 0 && !isBreak(end) {
			end--
		}
		if end == 0 {
			for end = width; end < maxWord && !isBreak(end); end++ {
			}
		}
		lines = append(lines, prefix+string(rest[:end]))
		rest = rest[end:]
		if len(rest) > 0 && rest[0] == ' ' {
			rest = rest[1:]
		}
	}
	return lines
}
