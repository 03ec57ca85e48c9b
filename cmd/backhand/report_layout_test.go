package main

import (
	"strings"
	"testing"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

func TestFullTableEscapesButDoesNotShorten(t *testing.T) {
	long := strings.Repeat("x", 2*reportWidth)
	got := tabular.Align([][]string{{"  é", long}, {"a\nb\tc", ""}})
	if want := "  é    " + long + "\n" + human.Printable("a\nb\tc") + "\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
