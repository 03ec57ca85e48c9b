package status

import (
	"fmt"
	"math"
	"strconv"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// FormatSeconds formats a duration with at most two units.
func FormatSeconds(seconds float64) string {
	s := int64(seconds)
	switch {
	case seconds < 10:
		return strconv.FormatFloat(max(0, seconds), 'f', 1, 64) + " s"
	case s < 120:
		return fmt.Sprintf("%d s", s)
	case s < 2*3600:
		return fmt.Sprintf("%d min", s/60)
	case s < 48*3600:
		return fmt.Sprintf("%d h %d min", s/3600, s/60%60)
	}
	return fmt.Sprintf("%d d %d h", s/86400, s/3600%24)
}

// roundSignificant rounds v, which must be at least 1, so that the displayed value is stable.
func roundSignificant(v float64, digits int) uint64 {
	unit := math.Pow10(max(0, int(math.Log10(v))+1-digits))
	return uint64(math.Round(v/unit) * unit)
}

// FormatRate formats a per-second rate. A positive rate is never shown as 0.
func FormatRate(v float64) string {
	switch {
	case !(v > 0):
		return "0"
	case v < 9.95:
		return strconv.FormatFloat(max(v, 0.1), 'f', 1, 64)
	}
	return human.Count(roundSignificant(min(v, 1e18), 3))
}

func FormatLatency(seconds float64) string {
	switch {
	case !(seconds > 0):
		return tabular.Missing
	case seconds < 0.00995:
		return FormatRate(1000*seconds) + " ms"
	case seconds < 0.995:
		return human.Count(roundSignificant(1000*seconds, 2)) + " ms"
	}
	return FormatSeconds(seconds)
}

// FormatDecimal formats v with about three significant digits.
func FormatDecimal(v float64) string {
	switch {
	case v < 9.995 && v > -9.995:
		return strconv.FormatFloat(v, 'f', 2, 64)
	case v < 99.95 && v > -99.95:
		return strconv.FormatFloat(v, 'f', 1, 64)
	case v < 1e9 && v > -1e9:
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 3, 64)
}

func FormatPercent(share float64) string {
	if share != 0 && share < 0.0995 {
		return strconv.FormatFloat(100*share, 'f', 1, 64) + "%"
	}
	return FormatWholePercent(share)
}

func FormatWholePercent(share float64) string {
	return strconv.FormatFloat(100*share, 'f', 0, 64) + "%"
}

// The Cell methods format a row's values for both the page and the terminal.

// sanitizeAll sanitizes each string. The result is non-nil, so that it encodes as [] in JSON.
func sanitizeAll(texts []string) []string {
	out := make([]string, 0, len(texts))
	for _, s := range texts {
		out = append(out, human.Printable(s))
	}
	return out
}

// FiniteOrZero replaces NaN and infinities, which JSON cannot encode, with 0.
func FiniteOrZero(v float64) float64 {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return 0
	}
	return v
}

func Parenthesize(s string) string {
	if s == "" {
		return ""
	}
	return "(" + s + ")"
}
