package spelling

import (
	"strings"
	"testing"
)

func TestNearest(t *testing.T) {
	names := []string{"accept", "interface", "interval", "send", "source", "url"}
	for typed, want := range map[string]string{
		"intervall": "interval", "Interval": "interval", "intreval": "interval", "acept": "accept", "sned": "send", "surce": "source",
		"nitrevla": "", "nitreval": "interval", "intrevall": "interval", "ntreval": "interval",
		"ulr": "url", "uri": "url", "keys": "", "x": "", "": "", "peers": "", strings.Repeat("send", 1000): "",
	} {
		if got := Nearest(typed, names); got != want {
			t.Errorf("Nearest(%q) = %q, want %q", typed, got, want)
		}
	}
}
