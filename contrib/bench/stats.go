package main

import (
	"bytes"
	"fmt"
	"os"
	"slices"
)

// metric is a key of sample.Values and its column heading.
type metric struct{ key, heading string }

// comparedMetrics returns the metrics that the report shows as ratios.
func comparedMetrics() []metric {
	return []metric{{"cpu", "CPU"}, {"user", "user CPU"}, {"rate", "requests/s"}, {"p50", "p50"}, {"p99", "p99"}}
}

// spread is the median, minimum and maximum of some values.
type spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
	N      int     `json:"n"` // number of values; if 0, the other fields are meaningless
}

func spreadOf(values []float64) spread {
	if len(values) == 0 {
		return spread{}
	}
	s := slices.Sorted(slices.Values(values))
	m := s[len(s)/2]
	if len(s)%2 == 0 {
		m = (s[len(s)/2-1] + m) / 2
	}
	return spread{m, s[0], s[len(s)-1], len(s)}
}

func (s spread) String() string {
	if s.N == 0 {
		return "-"
	}
	return fmt.Sprintf("%s [%s-%s]", formatNumber(s.Median), formatNumber(s.Min), formatNumber(s.Max))
}

// formatNumber formats v with fewer decimals as it grows.
func formatNumber(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 20:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// series names a sequence of measurements.
type series struct{ row, test, proxy string }

// valuesByRep returns a metric's values by repetition, skipping samples with bad responses.
func valuesByRep(samples []sample, of series, key string) map[int]float64 {
	found := map[int]float64{}
	for _, s := range samples {
		if s.Row == of.row && s.Test == of.test && s.Proxy == of.proxy && s.Bad == 0 && s.Values[key] > 0 {
			found[s.Rep] = s.Values[key]
		}
	}
	return found
}

// ratio returns the spread of a/b over the repetitions in which both samples are valid.
func ratio(samples []sample, a, b series, key string) spread {
	mine, theirs := valuesByRep(samples, a, key), valuesByRep(samples, b, key)
	var q []float64
	for rep, v := range mine {
		if w := theirs[rep]; w > 0 {
			q = append(q, v/w)
		}
	}
	return spreadOf(q)
}

// metricSpread returns the spread of a metric's absolute values.
func metricSpread(samples []sample, of series, key string) spread {
	var all []float64
	for _, v := range valuesByRep(samples, of, key) {
		all = append(all, v)
	}
	return spreadOf(all)
}

// countLines returns the number of lines in a file, or 0 if it cannot be opened.
func countLines(path string) (n int) {
	f, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer f.Close()
	for b := make([]byte, 256<<10); ; {
		k, err := f.Read(b)
		n += bytes.Count(b[:k], []byte{'\n'})
		if err != nil || k == 0 {
			return n
		}
	}
}
