package main

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"slices"
)

// metric is a key of sample.Values and its column heading.
type metric struct{ key, heading string }

// comparedMetrics returns the metrics that the report shows as ratios.
func comparedMetrics() []metric {
	return []metric{{"cpu", "CPU"}, {"user", "user CPU"}, {"rate", "requests/s"}, {"p50", "p50"}, {"p99", "p99"}}
}

// spread is the median of some values, with their range and its confidence interval.
type spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
	Low    float64 `json:"low"` // Low and High bound the median with 95% confidence
	High   float64 `json:"high"`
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
	k := countOutsideInterval(len(s))
	return spread{Median: m, Min: s[0], Max: s[len(s)-1], Low: s[k], High: s[len(s)-1-k], N: len(s)}
}

// minIntervalValues is the least number of values whose range has the median with 95% confidence.
const minIntervalValues = 6

// countOutsideInterval returns how many of n sorted values lie beyond each end of the 95%
// confidence interval of their median. The number of values below the true median has a binomial
// distribution, whatever the distribution of the values.
func countOutsideInterval(n int) int {
	logFactorial := func(n int) float64 {
		v, _ := math.Lgamma(float64(n + 1))
		return v
	}
	tail := 0.0
	for k := range n {
		tail += math.Exp(logFactorial(n) - logFactorial(k) - logFactorial(n-k) - float64(n)*math.Ln2)
		if tail > .025 {
			return max(0, k-1)
		}
	}
	return 0
}

// isWithin reports whether both ends of the interval are within a fraction of the median.
func (s spread) isWithin(fraction float64) bool {
	return s.N >= minIntervalValues && max(s.High-s.Median, s.Median-s.Low) <= fraction*s.Median
}

func (s spread) String() string {
	if s.N == 0 {
		return "-"
	}
	return fmt.Sprintf("%s [%s-%s]", formatNumber(s.Median), formatNumber(s.Low), formatNumber(s.High))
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

// ratioTo returns the ratio of backhand to a peer that was measured in the same row and test.
func (b *bench) ratioTo(peer string, r row, t test, key string) spread {
	return ratio(b.samples, series{r.key, t.key, backhandName}, series{r.key, t.key, peer}, key)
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
