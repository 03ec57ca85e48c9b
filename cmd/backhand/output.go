package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"backhand/gossip/node"
)

func supportsEscapeCodes(w io.Writer) bool {
	return terminalWidth(w) > 0 && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
}

// terminalWidth returns the number of columns of w, or 0 (unlimited) if it is not a terminal.
func terminalWidth(w io.Writer) int {
	width, _ := terminalSize(w)
	return width
}

func terminalSize(w io.Writer) (width, height int) {
	f, ok := w.(*os.File)
	if !ok {
		return 0, 0
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, 0
	}
	return int(size.Col), int(size.Row)
}

func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// sanitizeRemoteText truncates untrusted text and makes it safe to print on one terminal line.
func sanitizeRemoteText(s string) string {
	if len(s) > maxRemoteTextBytes {
		s = strings.ToValidUTF8(s[:maxRemoteTextBytes], "") + "..."
	}
	return node.Printable(s)
}

// pluralize formats a count with its noun, such as "1 farm" or "2 farms".
func pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// wrapText breaks text at spaces into lines of width columns. The first line begins with prefix,
// and the others are indented as far. A word that does not fit is split after maxWord characters.
func wrapText(prefix, text string, width, maxWord int) (lines []string) {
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
