package main

import (
	"bytes"
	"os"

	"backhand/contrib/internal/stats"
)

// metric is a key of sample.Values and its column heading.
type metric struct{ key, heading string }

// comparedMetrics returns the metrics that the report shows as ratios.
func comparedMetrics() []metric {
	return []metric{{"cpu", "CPU"}, {"user", "user CPU"}, {"rate", "requests/s"}, {"p50", "p50"}, {"p99", "p99"}}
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
func ratio(samples []sample, a, b series, key string) stats.Spread {
	mine, theirs := valuesByRep(samples, a, key), valuesByRep(samples, b, key)
	var q []float64
	for rep, v := range mine {
		if w := theirs[rep]; w > 0 {
			q = append(q, v/w)
		}
	}
	return stats.SpreadOf(q)
}

// ratioTo returns the ratio of backhand to a peer that was measured in the same row and test.
func (b *bench) ratioTo(peer string, r row, t test, key string) stats.Spread {
	return ratio(b.samples, series{r.key, t.key, backhandName}, series{r.key, t.key, peer}, key)
}

// metricSpread returns the spread of a metric's absolute values.
func metricSpread(samples []sample, of series, key string) stats.Spread {
	var all []float64
	for _, v := range valuesByRep(samples, of, key) {
		all = append(all, v)
	}
	return stats.SpreadOf(all)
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
