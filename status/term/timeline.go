package term

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/history"
	"backhand/status/internal/cell"
)

// maxTimelineEntries is the number of the most important entries that WriteTimeline prints.
const maxTimelineEntries = 40

// WriteTimeline writes the sentences of a timeline, oldest first, and the peaks of its hosts.
func WriteTimeline(w io.Writer, t status.Timeline, now time.Time, width int) error {
	b := bufio.NewWriter(w)
	writeLine(b, width, "%s", t.Headline)
	if t.Began.Sub(t.From) > max(time.Minute, time.Duration(t.Step)*time.Second) {
		writeLine(b, width, "This agent has no figures from before %s.", cell.PeriodText(t.Began, t.Began, now))
	}
	isRoutine := func(e status.Entry) bool { return e.Kind == status.EntryRoutine }
	entries := cell.PickEntries(slices.DeleteFunc(slices.Clone(t.Entries), isRoutine), maxTimelineEntries)
	var rows [][2]string
	for _, e := range slices.Backward(entries) {
		rows = append(rows, [2]string{cell.PeriodText(e.At, e.Until, now), e.Label + ": " + e.Text + " " + e.Note})
	}
	for _, p := range t.Peaks {
		rows = append(rows, [2]string{cell.PeriodText(p.At, p.Until, now), "Peak: " + p.Text + " " + p.Answer})
	}
	writeSentences(b, rows, width)
	if omitted := len(t.Entries) - len(entries); omitted > 0 {
		writeLine(b, width, "backhand events lists %s, such as restarts and drains.", human.Plural(omitted, "more event"))
	}
	for _, text := range t.MissingPeaks {
		writeLine(b, width, "%s", human.Printable(text))
	}
	if table := hostPeakTable(t.Hosts); len(table.Rows) > 0 {
		fmt.Fprintln(b)
		writeLine(b, width, "The highest means over %s; a shorter period shows shorter peaks:", cell.StepText(t))
		table.Write(b, width)
	}
	return b.Flush()
}

// writeSentences writes each time with its sentence beside it.
func writeSentences(b *bufio.Writer, rows [][2]string, width int) {
	indent := 0
	for i, row := range rows {
		indent = max(indent, len(row[0]))
		if i == 0 {
			fmt.Fprintln(b)
		}
	}
	for _, row := range rows {
		text := human.Printable(strings.TrimSpace(row[1]))
		for _, line := range tabular.Hang(fmt.Sprintf("%-*s  ", indent, row[0]), text, max(width, 2*indent+2), width) {
			fmt.Fprintln(b, line)
		}
	}
}

// hostPeakTable returns the highest values among the points of each host.
func hostPeakTable(lanes []status.Lane) tabular.Table {
	g := tabular.Table{Columns: []tabular.Column{
		{Title: "HOST"},
		{Title: "REQ/S", AlignRight: true},
		{Title: "BUSY", AlignRight: true},
		{Title: "CPU", AlignRight: true},
		{Title: "MEMORY", AlignRight: true},
		{Title: "DISK", AlignRight: true},
	}}
	for _, l := range lanes {
		var most status.HostPoint
		for _, p := range l.Points {
			if p != nil {
				most = status.HostPoint{
					Rate: max(most.Rate, p.Rate), Busy: max(most.Busy, p.Busy), CPU: max(most.CPU, p.CPU),
					Memory: max(most.Memory, p.Memory), Disk: max(most.Disk, p.Disk),
				}
			}
		}
		row := []string{status.ShortenName(l.Name), status.FormatRate(most.Rate)}
		if l.Role == history.Watch {
			row[1] = tabular.Missing
		}
		for _, share := range []float64{most.Busy, most.CPU, most.Memory, most.Disk} {
			row = append(row, map[bool]string{true: status.FormatWholePercent(share), false: tabular.Missing}[share > 0])
		}
		g.AddRow(row...)
	}
	return g
}
