package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"backhand/contrib/testbed/watch"
)

// lossRow is the result for one lossy cluster. Times other than Seconds are in milliseconds.
type lossRow struct {
	Nodes   int     `json:"nodes"`
	Loss    float64 `json:"loss"` // configured fraction of beats dropped
	Seconds float64 `json:"seconds"`

	Pairs         int     `json:"pairs"`         // ordered sender-receiver pairs
	BeatsDue      int     `json:"beats_due"`     // one per interval and pair
	BeatsReceived int     `json:"beats_heard"`   // by multicast or unicast
	MeasuredLoss  float64 `json:"measured_loss"` // fraction of datagrams dropped

	Alarms          int     `json:"false_alarms"`
	ExpectedAlarms  float64 `json:"by_chance"` // expected without unicast
	UncertainAlarms int     `json:"unsure"`    // possible alarms during polling gaps
	FailedPolls     int     `json:"blind"`

	Requests     int     `json:"requests"`
	Failed       int     `json:"failed"`
	TooOld       int     `json:"too_old"` // candidates dropped by byAge
	Slowest      float64 `json:"slowest"` // highest request latency
	MaxSendDelay float64 `json:"late"`    // longest delay in sending a beat
	FirstError   string  `json:"why,omitempty"`
}

func newLossRow(nodes, percent int, duration time.Duration, r watch.Result) lossRow {
	loss := float64(percent) / 100
	return lossRow{
		Nodes: nodes, Loss: loss, Seconds: duration.Seconds(), Pairs: r.Pairs, BeatsDue: r.BeatsDue, BeatsReceived: r.BeatsReceived,
		Alarms: r.Alarms, ExpectedAlarms: watch.ExpectedAlarms(r.BeatsDue, loss), UncertainAlarms: r.UncertainAlarms, FailedPolls: r.FailedPolls,
		Requests: r.Requests, Failed: r.Failed, TooOld: r.Dropped, Slowest: ms(r.Slowest), MaxSendDelay: ms(r.MaxSendDelay), FirstError: r.FirstError,
	}
}

func (r lossRow) title() string {
	return fmt.Sprintf("%d nodes, %.0f %% loss", r.Nodes, 100*r.Loss)
}

// summary formats the row for the progress output.
func (r lossRow) summary() string {
	text := fmt.Sprintf("loss, %s: %d false alarms, by chance %.3g, unsure %d; %.2f %% of the datagrams lost; "+
		"%d of %d beats received, sent late by %.0f ms; %d of %d requests failed, %d found a candidate too old, the slowest took %.0f ms",
		r.title(), r.Alarms, r.ExpectedAlarms, r.UncertainAlarms, 100*r.MeasuredLoss,
		r.BeatsReceived, r.BeatsDue, r.MaxSendDelay, r.Failed, r.Requests, r.TooOld, r.Slowest)
	if r.FailedPolls > 0 {
		text += fmt.Sprintf("; %d polls failed", r.FailedPolls)
	}
	if r.FirstError != "" {
		text += "; first error: " + r.FirstError
	}
	return text
}

// writeLossTable writes the rows as a Markdown table, or nothing if there are none.
func writeLossTable(w io.Writer, rows []lossRow) {
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(w, "\n**loss: hosts drop beats at random; beats every %v, `%s`**\n\n", defaultBeatInterval, strings.Join(lossChain(), "`, `"))
	fmt.Fprintln(w, "| nodes | loss | seconds | pairs | beats due | received | loss, measured | false alarms | by chance | unsure | "+
		"requests | failed | too old | late, ms |")
	fmt.Fprintf(w, "|%s\n", strings.Repeat("---|", 14))
	for _, r := range rows {
		fmt.Fprintf(w, "| %d | %.0f %% | %.0f | %d | %d | %d | %.2f %% | %d | %.3g | %d | %d | %d | %d | %.0f |\n",
			r.Nodes, 100*r.Loss, r.Seconds, r.Pairs, r.BeatsDue, r.BeatsReceived, 100*r.MeasuredLoss, r.Alarms, r.ExpectedAlarms, r.UncertainAlarms,
			r.Requests, r.Failed, r.TooOld, r.MaxSendDelay)
	}
}

// With minAlarmsToCompare expected alarms, chance alone halves the count in one run in a hundred.
// With fewer than negligibleAlarms expected, there should be none.
const (
	minAlarmsToCompare = 20
	negligibleAlarms   = .1
)

// lossTargets returns the targets for each row: no failed requests, no alarms if hardly any are
// expected, and if many are, that unicast prevents at least half of them.
func lossTargets(rows []lossRow) (list []target) {
	add := func(description string, limit, value float64) {
		list = append(list, newTarget(description, limit, spreadOf([]float64{value})))
	}
	for _, r := range rows {
		switch worst := r.Alarms + r.UncertainAlarms; {
		case r.ExpectedAlarms < negligibleAlarms:
			add(r.title()+": false alarms", 0, float64(worst))
		case r.ExpectedAlarms >= minAlarmsToCompare:
			add(r.title()+": false alarms / by chance", .5, float64(worst)/r.ExpectedAlarms)
		}
		add(r.title()+": failed requests", 0, float64(r.Failed))
	}
	return list
}
