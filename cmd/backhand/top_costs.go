package main

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/text/tabular"
	"backhand/status"
)

// formatCosts returns the lines about the kinds of pages, which cover the time between two others.
// until is zero for now.
func formatCosts(c status.Costs, since, until, now time.Time) []string {
	if len(c.Kinds) == 0 {
		return nil
	}
	columns := []tabular.Column{{Title: "KIND OF PAGE", MinWidth: 20}}
	for _, title := range []string{"TIME", "REQUESTS", "MEAN"} {
		columns = append(columns, tabular.Column{Title: title, AlignRight: true})
	}
	summary := "Since " + formatMoment(since, now) + ", requests have taken "
	if !until.IsZero() {
		summary = "From " + formatMoment(since, now) + " to " + formatMoment(until, now) + ", requests took "
	}
	summary += status.FormatSeconds(max(c.Seconds, 1)) + " in all."
	if !c.ReleasedAt.IsZero() {
		columns = append(columns, tabular.Column{Title: "BEFORE", AlignRight: true}, tabular.Column{Title: "RELEASE"})
		summary += " Beside a release, MEAN is since then, and BEFORE is the usual time before it."
	}
	hasSlowHost := false
	var rows [][]string
	for _, k := range c.Kinds {
		row := []string{k.Label(), status.FormatWholePercent(k.Share), strconv.FormatUint(k.Pages, 10), formatLatency(k.Mean)}
		if k.MeanBefore > 0 {
			row = append(row, formatLatency(k.MeanBefore), cmp.Or(k.Version, "the last"))
		} else if !c.ReleasedAt.IsZero() {
			row = append(row, "", "")
		}
		rows, hasSlowHost = append(rows, append(row, k.DescribeSlowHost())), hasSlowHost || k.SlowHost != ""
	}
	if hasSlowHost {
		columns = append(columns, tabular.Column{Title: "SLOWER ON"})
	}
	for i := range rows {
		rows[i] = rows[i][:len(columns)]
	}
	return append(append(wrapReportText("", summary), ""), formatReportTable(columns, rows)...)
}

// formatMoment returns a time of day, with the date unless that is today's.
func formatMoment(t, now time.Time) string {
	return strings.TrimPrefix(t.In(now.Location()).Format("2006-01-02 15:04"), now.Format("2006-01-02 "))
}
