package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"backhand/contrib/testbed/watch"
)

// lossRow is what was seen of a cluster whose hosts lose beats. Times are in milliseconds, if they are not in seconds.
type lossRow struct {
	Nodes   int     `json:"nodes"`
	Loss    float64 `json:"loss"` // share of the beats that each host was made to lose
	Seconds float64 `json:"seconds"`

	Pairs         int     `json:"pairs"`     // of a node that hears, and one that is heard
	BeatsDue      int     `json:"beats_due"` // beats that were sent, each as often as there are others to hear it
	BeatsReceived int     `json:"beats_heard"`
	MeasuredLoss  float64 `json:"measured_loss"`

	Alarms          int     `json:"false_alarms"`
	ExpectedAlarms  float64 `json:"by_chance"`  // false alarms that this loss makes by itself
	UncertainAlarms int     `json:"unsure"`     // that may have been alarms: nobody looked at the time
	FailedPolls     int     `json:"blind"`      // looks that got no answer
	UnobservedBeats int     `json:"overlooked"` // beats that came and went between two looks

	Requests     int     `json:"requests"`
	Failed       int     `json:"failed"`
	TooOld       int     `json:"too_old"` // how often a request found a candidate too old
	Slowest      float64 `json:"slowest"` // request
	MaxSendDelay float64 `json:"late"`    // how much later than planned a beat was sent, at most
	FirstError   string  `json:"why,omitempty"`
}

func newLossRow(nodes, percent int, duration time.Duration, r watch.Result) lossRow {
	loss := float64(percent) / 100
	row := lossRow{
		Nodes: nodes, Loss: loss, Seconds: duration.Seconds(), Pairs: r.Pairs, BeatsDue: r.BeatsDue, BeatsReceived: r.BeatsReceived,
		Alarms: r.Alarms, ExpectedAlarms: watch.ExpectedAlarms(r.BeatsDue, loss), UncertainAlarms: r.UncertainAlarms, FailedPolls: r.FailedPolls, UnobservedBeats: r.UnobservedBeats,
		Requests: r.Requests, Failed: r.Failed, TooOld: r.Dropped, Slowest: ms(r.Slowest), MaxSendDelay: ms(r.MaxSendDelay), FirstError: r.FirstError,
	}
	if r.BeatsDue > 0 {
		row.MeasuredLoss = 1 - float64(r.BeatsReceived)/float64(r.BeatsDue)
	}
	return row
}

func (r lossRow) title() string {
	return fmt.Sprintf("%d nodes that lose %.0f %%", r.Nodes, 100*r.Loss)
}

// summary is a row for the eye.
func (r lossRow) summary() string {
	text := fmt.Sprintf("loss, %s: %d false alarms, by chance %.3g, unsure %d; %.2f %% of %d beats lost, sent late by %.0f ms; "+
		"%d of %d requests failed, %d found a candidate too old, the slowest took %.0f ms",
		r.title(), r.Alarms, r.ExpectedAlarms, r.UncertainAlarms, 100*r.MeasuredLoss, r.BeatsDue, r.MaxSendDelay, r.Failed, r.Requests, r.TooOld, r.Slowest)
	if r.FailedPolls > 0 || r.UnobservedBeats > 0 {
		text += fmt.Sprintf("; %d looks got no answer, %d beats were overlooked", r.FailedPolls, r.UnobservedBeats)
	}
	if r.FirstError != "" {
		text += "; one failed: " + r.FirstError
	}
	return text
}

// writeLossTable writes a table of them, or nothing of none.
func writeLossTable(w io.Writer, rows []lossRow) {
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(w, "\n**loss: hosts lose beats, each by chance; beats every %v, `%s`**\n\n", defaultBeatInterval, strings.Join(lossChain(), "`, `"))
	fmt.Fprintln(w, "| nodes | loss | seconds | pairs | beats due | heard | loss, measured | false alarms | by chance | unsure | "+
		"requests | failed | too old | late, ms |")
	fmt.Fprintf(w, "|%s\n", strings.Repeat("---|", 14))
	for _, r := range rows {
		fmt.Fprintf(w, "| %d | %.0f %% | %.0f | %d | %d | %d | %.2f %% | %d | %.3g | %d | %d | %d | %d | %.0f |\n",
			r.Nodes, 100*r.Loss, r.Seconds, r.Pairs, r.BeatsDue, r.BeatsReceived, 100*r.MeasuredLoss, r.Alarms, r.ExpectedAlarms, r.UncertainAlarms,
			r.Requests, r.Failed, r.TooOld, r.MaxSendDelay)
	}
}

// Of so many alarms their number says something: it is off by 2 in one of a thousand runs. Of so few there should be none.
const (
	minAlarmsToCompare = 20
	negligibleAlarms   = .1
)

// lossTargets returns the targets of the rows: no alarm where hardly any is to be expected; as many as chance makes, or half or
// twice that, where there are many; and no request that fails.
func lossTargets(rows []lossRow) (list []target) {
	add := func(description string, limit, value float64) {
		list = append(list, newTarget(description, limit, spreadOf([]float64{value})))
	}
	for _, r := range rows {
		deviation := func(alarms int) float64 {
			n := max(1, float64(alarms))
			return max(n/r.ExpectedAlarms, r.ExpectedAlarms/n)
		}
		switch worst := r.Alarms + r.UncertainAlarms; {
		case r.ExpectedAlarms < negligibleAlarms:
			add(r.title()+": false alarms", 0, float64(worst))
		case r.ExpectedAlarms >= minAlarmsToCompare:
			add(r.title()+": false alarms by those of chance, or the inverse", 2, max(deviation(r.Alarms), deviation(worst)))
		}
		add(r.title()+": failed requests", 0, float64(r.Failed))
	}
	return list
}
