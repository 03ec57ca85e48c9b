package human

import (
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"
)

// ParseDuration is like [time.ParseDuration], but also accepts days, weeks, spelled-out units, any
// letter case and spaces: "5 s", "5sec", "1d", "1 Hour 30 min".
func ParseDuration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	var sum time.Duration
	for rest := strings.ToLower(strings.TrimSpace(s)); ; {
		var number, word string
		number, rest = cutWhile(rest, func(r rune) bool { return ('0' <= r && r <= '9') || r == '.' })
		word, rest = cutWhile(rest, unicode.IsLetter)
		unit, times := timeUnit(word)
		d, err := time.ParseDuration(number + unit) // exact, unlike a floating-point product
		if err != nil || times == 0 || d > (math.MaxInt64-sum)/times {
			return 0, fmt.Errorf("invalid duration %.64q: use a number and a unit, "+
				"such as 500ms, 1.5s, 10m, 2h or 1d", s)
		}
		sum += d * times
		if rest == "" {
			return sum, nil
		}
	}
}

// cutWhile splits s after the leading runes that satisfy match, and trims spaces from the rest.
func cutWhile(s string, match func(rune) bool) (front, rest string) {
	rest = strings.TrimLeftFunc(s, match)
	return s[:len(s)-len(rest)], strings.TrimSpace(rest)
}

// timeUnit returns word as a multiple of a unit of package time. The multiple is 0 if it is
// unknown.
func timeUnit(word string) (unit string, times time.Duration) {
	switch word {
	case "us", "µs", "μs", "usec", "microsecond", "microseconds":
		return "us", 1
	case "ms", "msec", "msecs", "millis", "millisecond", "milliseconds":
		return "ms", 1
	case "s", "sec", "secs", "second", "seconds":
		return "s", 1
	case "m", "min", "mins", "minute", "minutes":
		return "m", 1
	case "h", "hr", "hrs", "hour", "hours":
		return "h", 1
	case "d", "day", "days":
		return "h", 24
	case "w", "week", "weeks":
		return "h", 7 * 24
	}
	return "", 0
}

// FormatDuration formats d without trailing zero units: "1m", not "1m0s".
func FormatDuration(d time.Duration) string {
	if d > time.Minute && d%time.Minute != 0 && d%time.Second == 0 {
		return fmt.Sprintf("%ds", d/time.Second)
	}
	t := d.String()
	if strings.HasSuffix(t, "m0s") {
		t = strings.TrimSuffix(t, "0s")
	}
	if strings.HasSuffix(t, "h0m") {
		t = strings.TrimSuffix(t, "0m")
	}
	return t
}
