package status

import (
	"testing"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

func TestFormatRoundsToStableValues(t *testing.T) {
	for _, tt := range [][2]string{
		{FormatRate(0), "0"},
		{FormatRate(0.01), "0.1"},
		{FormatRate(9.96), "10"},
		{FormatRate(2663.4), "2,660"},
		{FormatLatency(0), tabular.Missing},
		{FormatLatency(0.0004), "0.4 ms"},
		{FormatLatency(0.4567), "460 ms"},
		{FormatLatency(0.999), "1.0 s"},
	} {
		if tt[0] != tt[1] {
			t.Errorf("%s, want %s", tt[0], tt[1])
		}
	}
}

func TestSanitizeKeepsPrintableText(t *testing.T) {
	for in, want := range map[string]string{
		"www1":                "www1",
		"größe 猫":             "größe 猫",
		"a\x1b[2Jb":           "a\uFFFD[2Jb",
		"a\nb":                "a\uFFFDb",
		"\u009b31m":           "\uFFFD31m",
		"www\u202egpj":        "www\uFFFDgpj",
		"zero\u200bwidth":     "zero\uFFFDwidth",
		"\xff\xfe":            "\uFFFD\uFFFD",
		"tab\tand\u00a0space": "tab\uFFFDand\uFFFDspace",
	} {
		if got := human.Printable(in); got != want {
			t.Errorf("sanitize(%q) = %q, want %q", in, got, want)
		}
	}
}
