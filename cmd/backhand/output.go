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

// supportsEscapeCodes reports whether escape codes may be written to w.
func supportsEscapeCodes(w io.Writer) bool {
	return terminalWidth(w) > 0 && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
}

// terminalWidth returns how many columns w shows, or 0 for any number if it is no terminal.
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

// sanitizeRemoteText is what somebody else said, as one line for a terminal, shortened.
func sanitizeRemoteText(s string) string {
	if len(s) > maxRemoteTextBytes {
		s = strings.ToValidUTF8(s[:maxRemoteTextBytes], "") + "..."
	}
	return node.Printable(s)
}

// pluralize returns "1 farm" or "2 farms".
func pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
