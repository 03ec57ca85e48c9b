package status

import (
	"math"
	"testing"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

func TestFormatNumbers(t *testing.T) {
	tests := []struct{ name, got, want string }{
		{"zero duration", formatSeconds(0), "0.0 s"},
		{"negative duration", formatSeconds(-3), "0.0 s"},
		{"tenths of seconds", formatSeconds(0.34), "0.3 s"},
		{"seconds", formatSeconds(45.7), "45 s"},
		{"minutes", formatSeconds(300), "5 min"},
		{"hours", formatSeconds(3*3600 + 120), "3 h 2 min"},
		{"days", formatSeconds(258949), "2 d 23 h"},
		{"zero bytes", formatBytes(0), tabular.Missing},
		{"bytes", formatBytes(17), "17 B"},
		{"KiB", formatBytes(1536), "1.5 KiB"},
		{"GiB", formatBytes(8 << 30), "8.0 GiB"},
		{"hundreds of GiB", formatBytes(512 << 30), "512 GiB"},
		{"maximum bytes", formatBytes(math.MaxUint64), "16 EiB"},
		{"a small count", human.Count(957), "957"},
		{"a count", human.Count(1234567), "1,234,567"},
		{"a small ratio", formatDecimal(0.5), "0.50"},
		{"a ratio", formatDecimal(12.34), "12.3"},
		{"a speed", formatDecimal(308168), "308168"},
		{"huge number", formatDecimal(1e30), "1e+30"},
		{"zero percent", formatPercent(0), "0%"},
		{"small percentage", formatPercent(0.012), "1.2%"},
		{"a third", formatPercent(1.0 / 3), "33%"},
		{"all", formatPercent(1), "100%"},
		{"one", human.Plural(1, "node"), "1 node"},
		{"several", human.Plural(3, "node"), "3 nodes"},
	}
	for _, tt := range tests {
		if tt.got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, tt.got, tt.want)
		}
	}
}

func TestFormatRoundsToStableValues(t *testing.T) {
	for _, tt := range [][2]string{
		{formatRate(0), "0"},
		{formatRate(0.01), "0.1"},
		{formatRate(9.96), "10"},
		{formatRate(2663.4), "2,660"},
		{formatLatency(0), tabular.Missing},
		{formatLatency(0.0004), "0.4 ms"},
		{formatLatency(0.4567), "460 ms"},
		{formatLatency(0.999), "1.0 s"},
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
