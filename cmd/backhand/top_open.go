package main

import (
	"strings"
	"time"

	"backhand/agent/control"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// formatOpenReport returns the output of 'backhand top --now'.
func formatOpenReport(r control.OpenReport) string {
	summary := human.Plural(r.Total, "open request") + " on " + human.Plural(countAnswers(r.Hosts), "host")
	if len(r.Requests) < r.Total {
		summary += "; these are the oldest, and --limit shows more"
	}
	lines := append(wrapReportText("", summary), formatMissingHosts(r.Hosts)...)
	var rows [][]string
	for _, o := range r.Requests {
		age := formatLatency(o.Age)
		if o.Age >= 60 {
			age = human.FormatDuration(time.Duration(o.Age) * time.Second)
		}
		rows = append(rows, []string{age, o.Method + " " + o.URL, o.WaitsFor, o.Member, o.Client})
	}
	if len(rows) > 0 {
		columns := []tabular.Column{
			{Title: "AGE", AlignRight: true}, {Title: "REQUEST", MinWidth: 20}, {Title: "WAITS FOR"}, {Title: "MEMBER"}, {Title: "CLIENT"},
		}
		lines = append(append(lines, ""), formatReportTable(columns, rows)...)
	}
	return strings.Join(lines, "\n") + "\n"
}
