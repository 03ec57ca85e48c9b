package main

import (
	"encoding/json"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"backhand/gossip/text/human"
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
	return human.Abbreviate(s, maxRemoteTextBytes)
}
