package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"backhand/agent"
	"backhand/gossip/node"
)

const reportWidth = 100

// A reportColumn describes a column of formatReportTable.
type reportColumn struct {
	title     string
	minWidth  int // to which it may be shortened; 0: never
	isNumeric bool
}

// formatReportTable returns the header and one line per row. It escapes the cells, and shortens the
// widest columns until the table fits reportWidth.
func formatReportTable(columns []reportColumn, rows [][]string) (lines []string) {
	header := make([]string, len(columns))
	for i, c := range columns {
		header[i] = c.title
	}
	rows = slices.Insert(rows, 0, header)
	widths, total := measureColumns(rows), 2*(len(columns)-1)
	for _, width := range widths {
		total += width
	}
	for ; total > reportWidth; total-- {
		widest := -1
		for i, c := range columns {
			if c.minWidth > 0 && widths[i] > c.minWidth &&
				(widest < 0 || widths[i]*columns[widest].minWidth > widths[widest]*c.minWidth) {
				widest = i
			}
		}
		if widest < 0 {
			break
		}
		widths[widest]--
	}
	for i := range widths {
		widths[i] = max(widths[i], 1) // for a dash
	}
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = shortenCell(cmp.Or(node.Printable(cell), "-"), widths[i])
			if columns[i].isNumeric {
				cells[i] = fmt.Sprintf("%*s", widths[i], cells[i])
			}
		}
		lines = append(lines, shortenCell(formatRow(cells, widths), reportWidth))
	}
	return lines
}

// formatFullTable escapes the cells and aligns them to the left, without shortening any. Each line
// ends with a newline.
func formatFullTable(rows [][]string) string {
	var table strings.Builder
	widths := measureColumns(rows)
	for _, row := range rows {
		table.WriteString(node.Printable(formatRow(row, widths)) + "\n")
	}
	return table.String()
}

// measureColumns returns the width of the widest cell in each column.
func measureColumns(rows [][]string) (widths []int) {
	for _, row := range rows {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	return widths
}

func formatRow(cells []string, widths []int) string {
	var line strings.Builder
	for i, cell := range cells {
		fmt.Fprintf(&line, "%-*s  ", widths[i], cell)
	}
	return strings.TrimRight(line.String(), " ")
}

// shortenCell replaces the end of s with ".." if s is wider than width.
func shortenCell(s string, width int) string {
	if runes := []rune(s); len(runes) > width {
		return string(runes[:width-2]) + ".."
	}
	return s
}

// wrapReportText escapes text and breaks it into lines that fit reportWidth; see wrapText.
func wrapReportText(prefix, text string) []string {
	return wrapText(prefix, node.Printable(text), reportWidth, reportWidth-len(prefix))
}

// formatMissingHosts names the hosts that did not answer, grouped by reason.
func formatMissingHosts(hosts []agent.QueriedHost) (lines []string) {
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

func countAnswers(hosts []agent.QueriedHost) (n int) {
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
