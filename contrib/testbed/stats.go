package main

import (
	"fmt"

	"backhand/contrib/internal/stats"
)

// spread is the median, minimum and maximum of some values. A run has too few repetitions for a
// confidence interval.
type spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
	N      int     `json:"n"` // number of values; if 0, the other fields are meaningless
}

func spreadOf(values []float64) spread {
	s := stats.SpreadOf(values)
	return spread{s.Median, s.Min, s.Max, s.N}
}

// format formats the spread, using the fmt verb for each number.
func (s spread) format(verb string) string {
	switch s.N {
	case 0:
		return "-"
	case 1:
		return fmt.Sprintf(verb, s.Median)
	}
	return fmt.Sprintf(verb+" ["+verb+"-"+verb+"]", s.Median, s.Min, s.Max)
}

// seriesKey identifies a series of samples, one per repetition.
type seriesKey struct {
	Scenario string
	Fronts   int
	Gossip   float64
	Policy   string
}

func (s sample) seriesKey() seriesKey { return seriesKey{s.Scenario, s.Fronts, s.Gossip, s.Policy} }

// Metric accessors for metricSpread and ratio.
func meanOf(s sample) float64 { return s.Mean }

func p99Of(s sample) float64 { return s.P99 }

func failedPercent(s sample) float64 { return 100 * s.Failed }

type samples []sample

// metricSpread returns the spread of a metric in a series, ignoring void samples.
func (all samples) metricSpread(at seriesKey, metric func(sample) float64) spread {
	var list []float64
	for _, s := range all {
		if s.seriesKey() == at && !s.Void {
			list = append(list, metric(s))
		}
	}
	return spreadOf(list)
}

// ratio returns the spread of a/b for a metric, over the repetitions in which neither is void.
func (all samples) ratio(a, b seriesKey, metric func(sample) float64) spread {
	var list []float64
	for _, s := range all {
		for _, t := range all {
			if s.seriesKey() == a && t.seriesKey() == b && s.Rep == t.Rep && !s.Void && !t.Void && metric(t) > 0 {
				list = append(list, metric(s)/metric(t))
			}
		}
	}
	return spreadOf(list)
}
