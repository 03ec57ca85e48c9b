package tabular

import (
	"strings"
	"testing"
)

func TestHang(t *testing.T) {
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
		if got := strings.Join(Hang("> ", tt.text, tt.width, tt.maxWord), "|"); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
