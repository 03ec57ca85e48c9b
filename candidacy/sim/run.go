package sim

import (
	"context"
	"sync"
	"time"
)

// Options control how a scenario is run. They never affect the results.
type Options struct {
	// Workers is the number of concurrent simulations. The default is 1.
	Workers int
	// Progress, if not nil, receives the completed fraction, 0 to 1. Calls are serialized.
	Progress func(share float64)
}

// Report holds the results of a scenario.
type Report struct {
	Title   string   `json:"title,omitempty"`
	Seeds   []uint64 `json:"seeds"`
	WarmUp  float64  `json:"warm_up_s"`
	Measure float64  `json:"measured_s"`
	Rows    []Row    `json:"rows"`
}

// Row holds the results of one case and policy over all seeds. Latencies are in milliseconds, cover
// successful requests only, and start when the client sends the request.
type Row struct {
	Policy   string  `json:"policy"`
	Fronts   int     `json:"fronts"`
	Load     float64 `json:"load,omitempty"` // fraction of capacity; 0 for recorded arrivals
	Work     float64 `json:"work_ms"`        // mean service time
	Interval float64 `json:"interval_s"`     // beat interval
	K        float64 `json:"k"`              // requests per member per beat interval

	Requests   int       `json:"requests"` // in the measurement period
	Mean       float64   `json:"mean_ms"`
	P50        float64   `json:"p50_ms"`
	P99        float64   `json:"p99_ms"`
	P999       float64   `json:"p999_ms"`
	Spread     float64   `json:"spread"`     // coefficient of variation of member utilization
	Refusals   float64   `json:"refusals"`   // per request
	Errors     float64   `json:"errors"`     // fraction of requests
	Unfinished int       `json:"unfinished"` // in flight a minute after the end; counted as done
	Means      []float64 `json:"means_ms"`   // per seed
}

// task is one simulation of a run.
type task struct {
	simCase Case
	policy  *Policy
	seed    uint64
	result  result
	err     error
}

// Run simulates all cases of a scenario, which must be valid, like those that [Parse] returns. If
// ctx is canceled, Run stops and returns the context's error.
func Run(ctx context.Context, s *Scenario, opt Options) (*Report, error) {
	tasks := s.tasks()
	p := &progress{callback: opt.Progress, fractions: make([]float64, len(tasks))}
	next := make(chan int)
	var wg sync.WaitGroup
	for range max(1, opt.Workers) {
		wg.Go(func() {
			for i := range next {
				t := &tasks[i]
				t.result, t.err = s.simulate(ctx, t.simCase, t.seed, t.policy, func(fraction float64) { p.update(i, fraction) })
			}
		})
	}
	for i := range tasks {
		next <- i
	}
	close(next)
	wg.Wait()
	for i := range tasks {
		if tasks[i].err != nil {
			return nil, tasks[i].err
		}
	}
	return s.buildReport(tasks), nil
}

// tasks returns all simulations. Those of one row are adjacent.
func (s *Scenario) tasks() []task {
	var out []task
	for _, c := range s.cases() {
		for i := range s.Policies {
			for _, seed := range s.Seeds {
				out = append(out, task{simCase: c, policy: &s.Policies[i], seed: seed})
			}
		}
	}
	return out
}

// progress aggregates the progress of all simulations.
type progress struct {
	callback  func(share float64)
	mu        sync.Mutex
	fractions []float64
	sum       float64
}

func (p *progress) update(i int, fraction float64) {
	if p.callback == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sum += fraction - p.fractions[i]
	p.fractions[i] = fraction
	p.callback(p.sum / float64(len(p.fractions)))
}

// buildReport merges the simulations of each row.
func (s *Scenario) buildReport(tasks []task) *Report {
	rep := &Report{Title: s.Title, Seeds: s.Seeds, WarmUp: s.WarmUp.Seconds(), Measure: s.Measure.Seconds()}
	for len(tasks) > 0 {
		var all result
		var means []float64
		for i := range s.Seeds {
			all.merge(&tasks[i].result)
			means = append(means, 1000*tasks[i].result.latency.mean())
		}
		rep.Rows = append(rep.Rows, s.buildRow(&tasks[0], &all, means))
		tasks = tasks[len(s.Seeds):]
	}
	return rep
}

func (s *Scenario) buildRow(t *task, all *result, means []float64) Row {
	ms := func(fraction float64) float64 { return 1000 * all.latency.quantile(fraction) }
	requests := float64(max(1, all.Requests))
	return Row{
		Policy: t.policy.Name, Fronts: t.simCase.Fronts, Load: t.simCase.Load, K: s.K(t.simCase),
		Work: float64(t.simCase.Mean) / float64(time.Millisecond), Interval: t.simCase.Interval.Seconds(),
		Requests: all.Requests, Mean: 1000 * all.latency.mean(), P50: ms(0.5), P99: ms(0.99), P999: ms(0.999),
		Spread: all.spreadSum / float64(max(1, all.spreadSamples)), Refusals: float64(all.Refusals) / requests,
		Errors: float64(all.Errors) / requests, Unfinished: all.Unfinished, Means: means,
	}
}
