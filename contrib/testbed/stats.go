package main

import (
	"fmt"
	"slices"
)

// spread is a median, with the least and the greatest of the figures.
type spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
	N      int     `json:"n"` // how many figures; 0: none, and the rest means nothing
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

// format writes it with a verb for its figures.
func (s spread) format(verb string) string {
	switch s.N {
	case 0:
		return "-"
	case 1:
		return fmt.Sprintf(verb, s.Median)
	}
	return fmt.Sprintf(verb+" ["+verb+"-"+verb+"]", s.Median, s.Min, s.Max)
}

// seriesKey is where a series of samples belongs: one a repetition.
type seriesKey struct {
	Scenario string
	Fronts   int
	Gossip   float64
	Policy   string
}

func (s sample) seriesKey() seriesKey { return seriesKey{s.Scenario, s.Fronts, s.Gossip, s.Policy} }

// The figures of a sample that are compared.
func meanOf(s sample) float64 { return s.Mean }

func p99Of(s sample) float64 { return s.P99 }

func failedPercent(s sample) float64 { return 100 * s.Failed }

// samples are those of a run.
type samples []sample

// metricSpread returns a figure of the samples of a place. Void ones do not count.
func (all samples) metricSpread(at seriesKey, metric func(sample) float64) spread {
	var list []float64
	for _, s := range all {
		if s.seriesKey() == at && !s.Void {
			list = append(list, metric(s))
		}
	}
	return spreadOf(list)
}

// ratio returns a figure at one place by that at another one, within each repetition in which neither is void.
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
