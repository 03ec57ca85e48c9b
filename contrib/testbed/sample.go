package main

import (
	"fmt"
	"time"

	"backhand/contrib/internal/stats"
	"backhand/contrib/testbed/load"
)

// sample is the result of one measurement. Latencies are in milliseconds and exclude failures.
type sample struct {
	Scenario string  `json:"scenario"`
	Policy   string  `json:"policy"`
	Fronts   int     `json:"fronts"`
	Gossip   float64 `json:"gossip"` // seconds between beats
	Rep      int     `json:"rep"`

	Requests   int     `json:"requests"`
	Mean       float64 `json:"mean"`
	P50        float64 `json:"p50"`
	P99        float64 `json:"p99"`
	P999       float64 `json:"p999"`
	Failed     float64 `json:"failed"`   // fraction of all requests
	Refusals   float64 `json:"refusals"` // per request
	FirstError string  `json:"why,omitempty"`

	WorkMean float64 `json:"work_mean"` // requested work, without queueing
	WorkP50  float64 `json:"work_p50"`

	// P99Before and P99After cover the ten seconds before and after each tenfold slowdown.
	P99Before float64 `json:"before,omitempty"`
	P99After  float64 `json:"after,omitempty"`

	CPU          float64            `json:"cpu"`      // fraction of the machine's CPU time
	CPUPeak      float64            `json:"cpu_most"` // the same for the busiest second
	CPUSeconds   map[string]float64 `json:"cores"`    // used by the testbed's processes, by role
	SendDelayP99 float64            `json:"late"`     // how late requests were sent
	Void         bool               `json:"void"`

	Shares []float64 `json:"shares"` // fraction of requests per member
}

// maxSendDelayMillis limits the p99 send delay. Above it, the machine stalled and a sample is void.
const maxSendDelayMillis = 3

func (tb *testbed) newSample(t measurement, r load.Result, used map[string]float64) sample {
	s := sample{
		Scenario: t.Scenario, Policy: t.policy.key, Fronts: t.Fronts, Gossip: t.Gossip.Seconds(), Rep: t.Rep,
		Requests: len(r.Records), FirstError: r.FirstError, CPU: r.CPU, CPUPeak: r.CPUPeak, CPUSeconds: used, SendDelayP99: ms(r.SendDelayP99),
		Shares: make([]float64, t.trace.Members),
	}
	var latencies, works, before, later []float64
	failed := 0
	for _, q := range r.Records {
		works = append(works, ms(q.Work))
		if q.Member >= 0 && q.Member < len(s.Shares) {
			s.Shares[q.Member] += 1 / float64(len(r.Records))
		}
		if q.Status != 200 {
			failed++
			continue
		}
		latencies = append(latencies, ms(q.Latency))
		for _, slowdown := range t.trace.Slowdowns {
			switch {
			case q.At >= slowdown-t.trace.SlowdownDuration && q.At < slowdown:
				before = append(before, ms(q.Latency))
			case q.At >= slowdown && q.At < slowdown+t.trace.SlowdownDuration:
				later = append(later, ms(q.Latency))
			}
		}
	}
	n := max(1, float64(len(r.Records)))
	s.Failed, s.Refusals = float64(failed)/n, r.Refusals/n
	s.Mean = mean(latencies)
	s.P50 = stats.Quantile(latencies, .5)
	s.P99 = stats.Quantile(latencies, .99)
	s.P999 = stats.Quantile(latencies, .999)
	s.WorkMean, s.WorkP50 = mean(works), stats.Quantile(works, .5)
	s.Void = s.CPU > tb.opt.maxCPUShare || s.SendDelayP99 > maxSendDelayMillis
	s.P99Before, s.P99After = stats.Quantile(before, .99), stats.Quantile(later, .99)
	return s
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

func mean(list []float64) (m float64) {
	for _, v := range list {
		m += v / float64(len(list))
	}
	return m
}

// summary formats the sample for the progress output.
func (s sample) summary() string {
	text := fmt.Sprintf("%s F=%d beats=%vs %s: mean %.1f p50 %.1f p99 %.0f p99.9 %.0f, failed %.2f %%, refusals %.3f, "+
		"CPU %.0f %% (peak %.0f %%), sent late by %.2f", s.Scenario, s.Fronts, s.Gossip, s.Policy, s.Mean, s.P50, s.P99, s.P999,
		100*s.Failed, s.Refusals, 100*s.CPU, 100*s.CPUPeak, s.SendDelayP99)
	if s.P99Before > 0 {
		text += fmt.Sprintf(", p99 %.0f before and %.0f after", s.P99Before, s.P99After)
	}
	if s.Void {
		text += " VOID"
	}
	if s.FirstError != "" {
		text += "; first error: " + s.FirstError
	}
	return text
}
