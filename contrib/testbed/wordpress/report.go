package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"backhand/contrib/internal/stats"
)

const (
	figuresHeader = " failed% in2s%  mean   p50   p95   p99  file"
	trialHeader   = "balancer              phase     seed" + figuresHeader +
		" local% local  cpu% agent%   MiB cores  shares%      capacities"
	meansHeader = "balancer              phase    seeds" + figuresHeader + "      mean/tuned"

	maxClientDelay = 500 * time.Millisecond
	timelyPage     = 2 * time.Second
)

// result is one phase of a trial.
type result struct {
	balancer, phase      string
	seed                 uint64
	visits               []visit
	cores                float64 // the farm's mean quota
	cpuShare, agentShare float64 // of that quota
	memory               float64 // of each load balancer at the end, in MiB
	lacksCores           bool
	capacities           string
}

// figures has the percentages of the pages that failed and that arrived within timelyPage, the
// latency of the successful pages, and the mean latency of all files. Latencies are in
// milliseconds, and NaN without a successful page.
type figures struct{ failed, timely, mean, p50, p95, p99, file float64 }

func (f figures) String() string {
	return fmt.Sprintf("%8.1f%6.1f%6.0f%6.0f%6.0f%6.0f%6.0f", f.failed, f.timely, f.mean, f.p50, f.p95, f.p99, f.file)
}

// computeFigures returns the mean of the results' figures.
func computeFigures(results ...result) (f figures) {
	n := float64(len(results))
	for _, r := range results {
		var pages, files []float64
		for _, v := range r.visits {
			ms := 1000 * v.latency.Seconds()
			if v.isFile {
				files = append(files, ms)
			} else if v.member != "" {
				pages = append(pages, ms)
			}
		}
		asked := float64(len(r.visits) - len(files))
		f.failed += 100 * (1 - float64(len(pages))/asked) / n
		for _, ms := range pages {
			if ms <= 1000*timelyPage.Seconds() {
				f.timely += 100 / asked / n
			}
		}
		if len(pages) == 0 {
			pages = []float64{math.NaN()}
		}
		f.mean += mean(pages) / n
		f.p50 += stats.Quantile(pages, .5) / n
		f.p95 += stats.Quantile(pages, .95) / n
		f.p99 += stats.Quantile(pages, .99) / n
		f.file += mean(files) / n
	}
	return f
}

// formatVoidNote returns a note for the end of a line if any of the results is unreliable.
func formatVoidNote(results ...result) string {
	for _, r := range results {
		if r.lacksCores {
			return "  void: raise -cores or lower -capacity"
		}
		if slices.ContainsFunc(r.visits, func(v visit) bool { return v.late > maxClientDelay }) {
			return "  void: the client was late"
		}
	}
	return ""
}

// measureLocalFiles returns the share of the files that came from the client's own host, and their
// mean latency in milliseconds.
func (r result) measureLocalFiles() (share, latency float64) {
	var files, local []float64
	for _, v := range r.visits {
		ms := 1000 * v.latency.Seconds()
		if v.isFile {
			files = append(files, ms)
		}
		if v.isFile && v.isLocal {
			local = append(local, ms)
		}
	}
	return float64(len(local)) / float64(len(files)), mean(local)
}

func (r result) write(out io.Writer, f farm) {
	served := slices.DeleteFunc(slices.Clone(r.visits), func(v visit) bool {
		return v.isFile || v.member == ""
	})
	shares := map[string]float64{}
	for _, v := range served {
		shares[v.member] += 100 / float64(len(served))
	}
	localShare, localTime := r.measureLocalFiles()
	fmt.Fprintf(out, "%-22s%-9s%5d%v%7.0f%6.0f%6.0f%7.1f%6.0f%6.2f  %-12s %s%s\n", r.balancer, r.phase, r.seed,
		computeFigures(r), 100*localShare, localTime, 100*r.cpuShare, 100*r.agentShare, r.memory, r.cores,
		f.formatByHost(shares), r.capacities, formatVoidNote(r))
}

// writeMeans writes the means over the seeds of one scenario.
func writeMeans(out io.Writer, all []result, phases []phase, balancers []string) {
	fmt.Fprintf(out, "\n%s\n", meansHeader)
	for _, p := range phases {
		byBalancer := map[string][]result{}
		for _, r := range all {
			if r.phase == p.name {
				byBalancer[r.balancer] = append(byBalancer[r.balancer], r)
			}
		}
		for _, name := range balancers {
			results, baseline := byBalancer[name], byBalancer[rivalOf(name)]
			f, ratio := computeFigures(results...), "-"
			if baseline != nil {
				ratio = fmt.Sprintf("%.2f", f.mean/computeFigures(baseline...).mean)
			}
			fmt.Fprintf(out, "%-22s%-9s%5d%v%16s%s\n",
				name, p.name, len(results), f, ratio, formatVoidNote(results...))
		}
	}
}

func mean(values []float64) (m float64) {
	for _, v := range values {
		m += v / float64(len(values))
	}
	return m
}
