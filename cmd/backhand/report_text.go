package main

import (
	"cmp"
	"fmt"
	"strings"

	"backhand/agent/control"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

const reportWidth = 100

// wrapReportText escapes text and breaks it into lines that fit reportWidth; see tabular.Hang.
func wrapReportText(prefix, text string) []string {
	return tabular.Hang(prefix, human.Printable(text), reportWidth, reportWidth-len(prefix))
}

// formatMissingHosts names the hosts that did not answer, grouped by reason.
func formatMissingHosts(hosts []control.QueriedHost) (lines []string) {
	var problems []string
	names := map[string][]string{}
	for _, h := range hosts {
		if h.Problem == "" {
			continue
		}
		if names[h.Problem] == nil {
			problems = append(problems, h.Problem)
		}
		names[h.Problem] = append(names[h.Problem], h.Name)
	}
	for _, problem := range problems {
		lines = append(lines, wrapReportText("No answer from ", strings.Join(names[problem], ", ")+": "+problem)...)
	}
	return lines
}

func countAnswers(hosts []control.QueriedHost) (n int) {
	for _, h := range hosts {
		if h.Problem == "" {
			n++
		}
	}
	return n
}

// formatLatency formats seconds with three significant digits or so.
func formatLatency(seconds float64) string {
	switch {
	case seconds < 0.1:
		return fmt.Sprintf("%.1f ms", 1000*seconds)
	case seconds < 1:
		return fmt.Sprintf("%.0f ms", 1000*seconds)
	}
	return fmt.Sprintf("%.1f s", seconds)
}

// formatReportTable returns the header and the rows of a table that fits reportWidth.
func formatReportTable(columns []tabular.Column, rows [][]string) []string {
	table := tabular.Table{Columns: columns}
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = cmp.Or(cell, "-")
		}
		table.AddRow(cells...)
	}
	return table.Lines(reportWidth)
}
