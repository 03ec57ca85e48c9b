package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"text/template"
	"time"

	"backhand/contrib/testbed/trace"
)

// runSimulator replays the measured traces in the simulator with the same policies, using its
// omniscient balancer for the ideal. Requests and slowdown times come from the trace, but the
// slowed members are drawn again, so each trace is played several times.
func (tb *testbed) runSimulator(ctx context.Context, measurements []measurement) (samples, error) {
	var all samples
	for _, group := range groupByTrace(measurements) {
		g := group[0]
		if g.Scenario != keyMain && g.Scenario != keyGossip {
			continue
		}
		fmt.Fprintf(tb.progress, "simulating %s, %s, repetition %d\n", g.Scenario, g.title(), g.Rep+1)
		file, err := tb.writeScenario(group)
		if err != nil {
			return all, err
		}
		cmd := exec.CommandContext(ctx, tb.binary, "simulate", "--json", file)
		cmd.Stderr = tb.progress
		out, err := cmd.Output()
		if err != nil {
			return all, fmt.Errorf("backhand simulate %s: %w", file, err)
		}
		rows, err := parseSimulation(out)
		if err != nil {
			return all, err
		}
		for _, r := range rows {
			all = append(all, sample{
				Scenario: g.Scenario, Policy: r.Policy, Fronts: g.Fronts, Gossip: g.Gossip.Seconds(), Rep: g.Rep,
				Requests: r.Requests, Mean: r.Mean, P50: r.P50, P99: r.P99, P999: r.P999, Failed: r.Errors, Refusals: r.Refusals,
			})
		}
	}
	return all, nil
}

// groupByTrace groups consecutive measurements that share a trace.
func groupByTrace(measurements []measurement) (groups [][]measurement) {
	for i, t := range measurements {
		last := len(groups) - 1
		if i == 0 || t.Rep != groups[last][0].Rep || t.Scenario != groups[last][0].Scenario || t.title() != groups[last][0].title() {
			groups = append(groups, nil)
			last++
		}
		groups[last] = append(groups[last], t)
	}
	return groups
}

// simulatedRow is a row of the output of backhand simulate --json.
type simulatedRow struct {
	Policy   string  `json:"policy"`
	Requests int     `json:"requests"`
	Mean     float64 `json:"mean_ms"`
	P50      float64 `json:"p50_ms"`
	P99      float64 `json:"p99_ms"`
	P999     float64 `json:"p999_ms"`
	Refusals float64 `json:"refusals"`
	Errors   float64 `json:"errors"`
}

func parseSimulation(text []byte) ([]simulatedRow, error) {
	var report struct{ Rows []simulatedRow }
	if err := json.Unmarshal(text, &report); err != nil {
		return nil, fmt.Errorf("parse the output of backhand simulate: %w", err)
	}
	return report.Rows, nil
}

// scenarioData is the input to conf/scenario.toml.
type scenarioData struct {
	measurement
	Warm, Measured time.Duration
	Trace          trace.Spec
	Workers        int
	Spans          []trace.Span
	Policies       []policy
}

func (tb *testbed) writeScenario(group []measurement) (string, error) {
	g := group[0]
	drawn, err := g.trace.Generate()
	if err != nil {
		return "", err
	}
	var requests bytes.Buffer
	for _, q := range drawn.Requests {
		fmt.Fprintf(&requests, "%.6f %.6f\n", q.At.Seconds(), ms(q.Work))
	}
	v := scenarioData{measurement: g, Warm: tb.opt.warmup, Measured: tb.opt.duration, Trace: g.trace, Workers: apacheWorkers, Spans: g.trace.AntagonistSpans()}
	for _, t := range group {
		v.Policies = append(v.Policies, t.policy)
	}
	dir, err := tb.makeDir("simulated-" + strings.ReplaceAll(g.name(), "/", "-"))
	if err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(dir, "requests"), requests.Bytes(), 0o644); err != nil {
		return "", err
	}
	return renderConfig("scenario.toml", dir, v)
}

// renderConfig writes the named template of conf/ to dir and returns the file's path.
func renderConfig(name, dir string, v any) (string, error) {
	t, err := template.ParseFS(confFiles, "conf/"+name)
	if err != nil {
		return "", err
	}
	var text bytes.Buffer
	if err := t.Execute(&text, v); err != nil {
		return "", err
	}
	path := filepath.Join(dir, name)
	return path, os.WriteFile(path, text.Bytes(), 0o644)
}
