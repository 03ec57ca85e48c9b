package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
)

// writeReport writes the results as Markdown tables.
func (b *bench) writeReport(w io.Writer, args []string) {
	fmt.Fprintf(w, "Machine: %s. backhand: %s. ", describeMachine(), b.commit)
	for _, name := range slices.Sorted(maps.Keys(b.versions)) {
		fmt.Fprintf(w, "%s: %s. ", name, b.versions[name])
	}
	fmt.Fprintf(w, "CPU time from %s.\n\n    %s\n", b.cpuTimeSource(), strings.Join(slices.Concat([]string{"go run -C contrib/bench ."}, args), " "))
	for _, p := range b.opt.against {
		b.writeRatioTable(w, "backhand / "+p.key, func(r row, t test) (a, b series) {
			return series{r.key, t.key, backhandName}, series{r.key, t.key, p.key}
		})
	}
	if slices.ContainsFunc(b.opt.rows, func(r row) bool { return r.twoHops }) {
		b.writeRatioTable(w, "backhand, two hops / backhand, one hop to 4 members", func(r row, t test) (a, b series) {
			if !r.twoHops {
				return a, b
			}
			return series{r.key, t.key, backhandName}, series{oneHopRow, t.key, backhandName}
		})
	}
	b.writeRatioTable(w, fmt.Sprintf("backhand / backhand with %d routes", fewestRoutes), func(r row, t test) (a, b series) {
		if r.routes <= fewestRoutes {
			return a, b
		}
		return series{r.key, t.key, backhandName}, series{fmt.Sprint(r.routeKind, fewestRoutes), t.key, backhandName}
	})
	b.writeCountTable(w)
	for _, n := range b.notes {
		fmt.Fprintf(w, "\nnote: %s\n", n)
	}
	for _, c := range b.failures {
		fmt.Fprintf(w, "\nBAD RESPONSES from backhand: %s\n", c)
	}
}

// writeRatioTable writes a line of ratios for each row and test, or nothing if there are none.
func (b *bench) writeRatioTable(w io.Writer, title string, pair func(row, test) (a, b series)) {
	var lines []string
	for _, r := range b.opt.rows {
		for _, t := range b.opt.tests {
			mine, theirs := pair(r, t)
			line, hasData := fmt.Sprintf("| %s | %s |", r.description, t.description), false
			for _, m := range comparedMetrics() {
				q := ratio(b.samples, mine, theirs, m.key)
				hasData = hasData || q.N > 0
				line += " " + q.String() + " |"
			}
			if hasData {
				lines = append(lines, line)
			}
		}
	}
	if len(lines) == 0 {
		return
	}
	fmt.Fprintf(w, "\n**%s**, median of %d repetitions [min-max]:\n\n| farm | load |", title, b.opt.reps)
	for _, m := range comparedMetrics() {
		fmt.Fprintf(w, " %s |", m.heading)
	}
	fmt.Fprintf(w, "\n%s\n%s\n", "|---|---|"+strings.Repeat("---|", len(comparedMetrics())), strings.Join(lines, "\n"))
}

// writeCountTable writes memory use and system call counts as absolute values.
func (b *bench) writeCountTable(w io.Writer) {
	var lines []string
	for _, r := range b.opt.rows {
		names := []string{backhandName}
		for _, p := range b.opt.against {
			names = append(names, p.key)
		}
		for _, name := range names {
			mem := metricSpread(b.samples, series{r.key, "idle", name}, "memory")
			if r.tls {
				mem = metricSpread(b.samples, series{r.key, "h2-idle", name}, "memory")
			}
			calls := metricSpread(b.samples, series{r.key, "sys", name}, "calls")
			if mem.N+calls.N > 0 {
				lines = append(lines, fmt.Sprintf("| %s | %s | %v | %v |", r.description, name, mem, calls))
			}
		}
	}
	if len(lines) > 0 {
		fmt.Fprintf(w, "\n| farm | proxy | KiB per idle connection | system calls per request |\n|---|---|---|---|\n%s\n",
			strings.Join(lines, "\n"))
	}
}

// jsonReport is the format of the -json file.
type jsonReport struct {
	Machine  string            `json:"machine"`
	Commit   string            `json:"commit"`
	Versions map[string]string `json:"versions"`
	CPU      string            `json:"cpu"`
	Reps     int               `json:"reps"`
	Secs     float64           `json:"secs"`
	Notes    []string          `json:"notes"`
	Bad      []string          `json:"bad"`
	Ratios   []jsonRatio       `json:"ratios"`
	Samples  []sample          `json:"samples"`
}

type jsonRatio struct {
	Row    string `json:"row"`
	Test   string `json:"test"`
	Peer   string `json:"peer"`
	Metric string `json:"metric"`
	spread
}

func (b *bench) saveJSON(path string) error {
	s := jsonReport{
		Machine: describeMachine(), Commit: b.commit, Versions: b.versions, CPU: b.cpuTimeSource(), Reps: b.opt.reps, Secs: b.opt.duration.Seconds(),
		Notes: b.notes, Bad: b.failures, Samples: b.samples,
	}
	keys := []string{"memory", "calls"}
	for _, m := range comparedMetrics() {
		keys = append(keys, m.key)
	}
	for _, r := range b.opt.rows {
		for _, t := range b.opt.tests {
			for _, p := range b.opt.against {
				for _, k := range keys {
					if q := ratio(b.samples, series{r.key, t.key, backhandName}, series{r.key, t.key, p.key}, k); q.N > 0 {
						s.Ratios = append(s.Ratios, jsonRatio{r.key, t.key, p.key, k, q})
					}
				}
			}
		}
	}
	text, err := json.MarshalIndent(s, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
