package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"backhand/contrib/internal/proc"
	"backhand/contrib/internal/stats"
)

// writeReport writes the results as Markdown tables.
func (b *bench) writeReport(w io.Writer, args []string) {
	fmt.Fprintf(w, "Machine: %s. backhand: %s. ", proc.DescribeMachine(), b.commit)
	for _, name := range slices.Sorted(maps.Keys(b.versions)) {
		fmt.Fprintf(w, "%s: %s. ", name, b.versions[name])
	}
	fmt.Fprintf(w, "CPU time from %s.\n\n    %s\n", b.cpuTimeSource(), strings.Join(slices.Concat([]string{"go run -C contrib/bench ."}, args), " "))
	if h := b.headline(); len(h.Rows) > 0 {
		fmt.Fprint(w, "\n", h.formatTable())
	}
	for _, peer := range b.peers() {
		b.writeRatioTable(w, peer)
	}
	b.writeCountTable(w)
	for _, n := range b.notes {
		fmt.Fprintf(w, "\nnote: %s\n", n)
	}
	for _, c := range b.failures {
		fmt.Fprintf(w, "\nBAD RESPONSES from backhand: %s\n", c)
	}
}

// peers returns the names of the subjects that backhand was compared with.
func (b *bench) peers() (names []string) {
	for _, s := range b.samples {
		if s.Proxy != backhandName && s.Proxy != direct && !slices.Contains(names, s.Proxy) {
			names = append(names, s.Proxy)
		}
	}
	return names
}

// writeRatioTable writes a line of ratios for each row and test, or nothing if there are none.
func (b *bench) writeRatioTable(w io.Writer, peer string) {
	var lines []string
	for _, r := range b.opt.rows {
		for _, t := range b.opt.tests {
			line, pairs := fmt.Sprintf("| %s | %s |", r.description, t.description), 0
			for _, m := range comparedMetrics() {
				q := b.ratioTo(peer, r, t, m.key)
				pairs = max(pairs, q.N)
				line += " " + q.String() + " |"
			}
			if pairs > 0 {
				lines = append(lines, fmt.Sprintf("%s %d |", line, pairs))
			}
		}
	}
	if len(lines) == 0 {
		return
	}
	fmt.Fprintf(w, "\n**backhand / %s**, median [95%% confidence interval]:\n\n| farm | load |", peer)
	for _, m := range comparedMetrics() {
		fmt.Fprintf(w, " %s |", m.heading)
	}
	fmt.Fprintf(w, " pairs |\n%s\n%s\n", "|---|---|---|"+strings.Repeat("---|", len(comparedMetrics())), strings.Join(lines, "\n"))
}

// writeCountTable writes memory use and system call counts as absolute values.
func (b *bench) writeCountTable(w io.Writer) {
	var lines []string
	for _, r := range b.opt.rows {
		for _, name := range append([]string{backhandName}, b.peers()...) {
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
	stats.Spread
}

func (b *bench) saveJSON(path string) error {
	s := jsonReport{
		Machine: proc.DescribeMachine(), Commit: b.commit, Versions: b.versions, CPU: b.cpuTimeSource(), Reps: b.opt.reps, Secs: b.opt.duration.Seconds(),
		Notes: b.notes, Bad: b.failures, Samples: b.samples,
	}
	keys := []string{"memory", "calls", "front", "body"}
	for _, m := range comparedMetrics() {
		keys = append(keys, m.key)
	}
	for _, r := range b.opt.rows {
		for _, t := range b.opt.tests {
			for _, peer := range b.peers() {
				for _, k := range keys {
					if q := b.ratioTo(peer, r, t, k); q.N > 0 {
						s.Ratios = append(s.Ratios, jsonRatio{r.key, t.key, peer, k, q})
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
