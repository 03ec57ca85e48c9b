// Package stats summarizes the measurements of the benchmarks. It uses only order statistics, which
// assume no distribution and tolerate outliers. Empty input yields zero values.
package stats

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// Spread is the median of some values, with their range and its confidence interval.
type Spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
	Low    float64 `json:"low"` // Low and High bound the median with 95% confidence
	High   float64 `json:"high"`
	N      int     `json:"n"` // number of values; if 0, the other fields are meaningless
}

// SpreadOf summarizes values without changing them.
func SpreadOf(values []float64) Spread {
	if len(values) == 0 {
		return Spread{}
	}
	s := slices.Sorted(slices.Values(values))
	m := s[len(s)/2]
	if len(s)%2 == 0 {
		m = (s[len(s)/2-1] + m) / 2
	}
	k := countOutsideInterval(len(s))
	return Spread{Median: m, Min: s[0], Max: s[len(s)-1], Low: s[k], High: s[len(s)-1-k], N: len(s)}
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

// IsWithin reports whether both ends of the interval are within a fraction of the median.
func (s Spread) IsWithin(fraction float64) bool {
	return s.N >= minIntervalValues && max(s.High-s.Median, s.Median-s.Low) <= fraction*s.Median
}

func (s Spread) String() string {
	if s.N == 0 {
		return "-"
	}
	return fmt.Sprintf("%s [%s-%s]", FormatNumber(s.Median), FormatNumber(s.Low), FormatNumber(s.High))
}

// FormatNumber formats v with fewer decimals as it grows.
func FormatNumber(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 20:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// Quantile sorts values in place and returns their q-quantile, without interpolation.
func Quantile[T cmp.Ordered](values []T, q float64) (value T) {
	if len(values) == 0 {
		return value
	}
	slices.Sort(values)
	return values[min(len(values)-1, int(q*float64(len(values))))]
}
