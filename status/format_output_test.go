package status_test

import (
	"math"
	"testing"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
)

func TestFormatNumbers(t *testing.T) {
	tests := []struct{ name, got, want string }{
		{"zero duration", status.FormatSeconds(0), "0.0 s"},
		{"negative duration", status.FormatSeconds(-3), "0.0 s"},
		{"tenths of seconds", status.FormatSeconds(0.34), "0.3 s"},
		{"seconds", status.FormatSeconds(45.7), "45 s"},
		{"minutes", status.FormatSeconds(300), "5 min"},
		{"hours", status.FormatSeconds(3*3600 + 120), "3 h 2 min"},
		{"days", status.FormatSeconds(258949), "2 d 23 h"},
		{"zero bytes", cell.FormatBytes(0), tabular.Missing},
		{"bytes", cell.FormatBytes(17), "17 B"},
		{"KiB", cell.FormatBytes(1536), "1.5 KiB"},
		{"GiB", cell.FormatBytes(8 << 30), "8.0 GiB"},
		{"hundreds of GiB", cell.FormatBytes(512 << 30), "512 GiB"},
		{"maximum bytes", cell.FormatBytes(math.MaxUint64), "16 EiB"},
		{"a small count", human.Count(957), "957"},
		{"a count", human.Count(1234567), "1,234,567"},
		{"a small ratio", status.FormatDecimal(0.5), "0.50"},
		{"a ratio", status.FormatDecimal(12.34), "12.3"},
		{"a speed", status.FormatDecimal(308168), "308168"},
		{"huge number", status.FormatDecimal(1e30), "1e+30"},
		{"zero percent", status.FormatPercent(0), "0%"},
		{"small percentage", status.FormatPercent(0.012), "1.2%"},
		{"a third", status.FormatPercent(1.0 / 3), "33%"},
		{"all", status.FormatPercent(1), "100%"},
		{"one", human.Plural(1, "node"), "1 node"},
		{"several", human.Plural(3, "node"), "3 nodes"},
	}
	for _, tt := range tests {
		if tt.got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, tt.got, tt.want)
		}
	}
}
