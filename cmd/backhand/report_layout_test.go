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
