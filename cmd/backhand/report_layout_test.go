package main

import (
	"strings"
	"testing"

	"backhand/gossip/node"
)

func TestFullTableEscapesButDoesNotShorten(t *testing.T) {
	long := strings.Repeat("x", 2*reportWidth)
	got := formatFullTable([][]string{{"  é", long}, {"a\nb\tc", ""}})
	if want := "  é    " + long + "\n" + node.Printable("a\nb\tc") + "\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWrapText(t *testing.T) {
	for _, tt := range []struct {
		text           string
		width, maxWord int
		want           string
	}{
		{"", 7, 5, ""},
		{"äb cd ef", 7, 5, "> äb cd|  ef"},
		{"a bcdefgh i", 7, 5, "> a|  bcdef|  gh i"},
		{"a bcdefgh i", 7, 99, "> a|  bcdefgh|  i"},
		{"ab cd", 1, 99, "> ab|  cd"},
	} {
		if got := strings.Join(wrapText("> ", tt.text, tt.width, tt.maxWord), "|"); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
