package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"backhand/contrib/internal/proc"
)

// report holds all results of a run.
type report struct {
	opt      options
	Machine  string    `json:"machine"`
	Command  string    `json:"command"`
	Commit   string    `json:"commit"`
	Versions []string  `json:"versions"`
	Samples  samples   `json:"samples"`
	Targets  []target  `json:"targets"`
	Loss     []lossRow `json:"loss,omitempty"`
	// Simulated holds the simulator's results for the same traces.
	Simulated samples `json:"simulated"`
}

func newReport(opt options, args []string, commit string) *report {
	return &report{
		opt: opt, Machine: proc.DescribeMachine(), Command: strings.Join(append([]string{"go run -C contrib/testbed ."}, args...), " "),
		Commit: commit, Versions: rivalVersions(opt.activePolicies()),
	}
}

func rivalVersions(all []policy) (list []string) {
	known := map[string]bool{}
	for _, p := range all {
		if p.program != "" && !known[p.program] {
			known[p.program] = true
			out, _ := exec.Command(p.program, "-v").CombinedOutput()
			line, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
			list = append(list, strings.TrimSuffix(line, " - https://haproxy.org/"))
		}
	}
	return list
}

func (r *report) write(w io.Writer) {
	about := append([]string{"Machine: " + r.Machine, "backhand: " + r.Commit}, r.Versions...)
	fmt.Fprintf(w, "%s.\n\n    %s\n", strings.Join(about, ". "), r.Command)
	for _, s := range r.opt.scenarios {
		r.writeTable(w, s)
	}
	writeLossTable(w, r.Loss)
	if len(r.Targets) == 0 {
		return
	}
	fmt.Fprintf(w, "\n| target | want | got | |\n|---|---|---|---|\n")
	for _, t := range r.Targets {
		fmt.Fprintf(w, "| %s | %s | %s | %s |\n", t.Description, t.Want, t.Got, t.verdict())
	}
}

// writeTable writes a scenario's results, if any, as medians [min-max] over the repetitions.
func (r *report) writeTable(w io.Writer, s scenario) {
	var lines []string
	for _, g := range s.groups(r.opt) {
		for _, p := range r.opt.policies {
			if line := r.tableRow(g, p); line != "" {
				lines = append(lines, line)
			}
		}
	}
	if len(lines) == 0 {
		return
	}
	extra := ""
	switch s.key {
	case keyMain, keyGossip:
		extra = " mean, simulated | p99, simulated |"
	case keySlow:
		extra = " p99 after / before |"
	case keyLight:
		extra = " p50 - work p50 |"
	}
	fmt.Fprintf(w, "\n**%s: %s**\n\n| | policy | mean | p50 | p99 | p99.9 | mean / ideal | p99 / ideal | failed | refusals | CPU |%s\n",
		s.key, s.description, extra)
	fmt.Fprintf(w, "|%s\n", strings.Repeat("---|", 11+strings.Count(extra, "|")))
	fmt.Fprintln(w, strings.Join(lines, "\n"))
}

// tableRow formats a policy's results in a group, or returns "" if there are none. If all samples
// are void, it shows the last one and marks it.
func (r *report) tableRow(g group, p policy) string {
	at := seriesKey{g.Scenario, g.Fronts, g.Gossip.Seconds(), p.key}
	all, void := r.Samples, 0
	var last sample
	for _, s := range all {
		if s.seriesKey() != at {
			continue
		}
		last = s
		if s.Void {
			void++
		}
	}
	if last.Requests == 0 {
		return ""
	}
	note := ""
	if n := all.metricSpread(at, meanOf).N; void > 0 && n > 0 {
		note = fmt.Sprintf(", %d of %d void", void, void+n)
	} else if void > 0 {
		last.Void = false
		all, note = samples{last}, " **VOID**"
	}
	ideal := at
	ideal.Policy = keyIdeal
	show := func(verb string, metric func(sample) float64) string {
		return all.metricSpread(at, metric).format(verb)
	}
	cells := []string{
		g.title(), p.key, show("%.1f", meanOf), show("%.1f", func(s sample) float64 { return s.P50 }), show("%.0f", p99Of),
		show("%.0f", func(s sample) float64 { return s.P999 }), r.Samples.ratio(at, ideal, meanOf).format("%.3f"),
		r.Samples.ratio(at, ideal, p99Of).format("%.3f"), show("%.2f %%", failedPercent),
		show("%.3f", func(s sample) float64 { return s.Refusals }), show("%.0f %%", func(s sample) float64 { return 100 * s.CPU }) + note,
	}
	switch g.Scenario {
	case keyMain, keyGossip:
		cells = append(cells, r.Simulated.metricSpread(at, meanOf).format("%.1f"), r.Simulated.metricSpread(at, p99Of).format("%.0f"))
	case keySlow:
		cells = append(cells, show("%.2f", slowdownP99Ratio))
	case keyLight:
		cells = append(cells, show("%.2f", func(s sample) float64 { return s.P50 - s.WorkP50 }))
	}
	return "| " + strings.Join(cells, " | ") + " |"
}

func slowdownP99Ratio(s sample) float64 {
	if s.P99Before == 0 {
		return 0
	}
	return s.P99After / s.P99Before
}

// saveJSON writes the report to path, unless path is empty.
func (r *report) saveJSON(path string) error {
	if path == "" {
		return nil
	}
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
