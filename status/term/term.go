package term

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
)

// memberColumn is a column of the terminal's member table.
type memberColumn struct {
	tabular.Column
	cell func(status.Row) string
}

// memberColumns returns the columns after the name.
func memberColumns(v *status.View) []memberColumn {
	text := func(title string, priority int, help string, format func(status.Row) string) memberColumn {
		return memberColumn{tabular.Column{Title: title, DropPriority: priority, Help: help}, format}
	}
	number := func(title string, priority int, help string, format func(status.Row) string) memberColumn {
		return memberColumn{tabular.Column{Title: title, AlignRight: true, DropPriority: priority, Help: help}, format}
	}
	host := func(format func(*status.Host) string) func(status.Row) string {
		return func(r status.Row) string { return cell.HostCell(r, format) }
	}
	current := func(format func(*status.Host) string) func(status.Row) string {
		return func(r status.Row) string { return cell.CurrentCell(r, format) }
	}
	fixed := func(title, help string, format func(status.Row) string) memberColumn {
		return memberColumn{tabular.Column{Title: title, AlignRight: true, IsFixed: true, Help: help}, format}
	}
	key := cell.KeyCell
	if v.Keys == nil {
		key = func(status.Row) string { return "" }
	}
	return []memberColumn{
		text("FARM", 0, "", func(r status.Row) string { return cell.OrMissing(r.Farm) }),
		text("STATE", 0, "", stateCell),
		number("LOAD", 1, cell.HelpLoad, current(cell.LoadText)),
		number("CPU", 2, cell.HelpUsed, current(cell.CPUText)),
		number("MEM", 6, cell.HelpUsed, current(cell.MemoryText)),
		number("AGE", tabular.DetailColumn, cell.HelpAge, cell.AgeCell),
		text("VERSION", 1, "", func(r status.Row) string { return cell.OrMissing(cell.VersionLabel(r)) }),
		text("CANDIDATE", tabular.DetailColumn, cell.HelpCandidate, cell.CandidateCell),
		text("KEY", tabular.DetailColumn, "the cluster key that it encrypts with", key),
		text("ADDRESS", tabular.OptionalColumn, "", func(r status.Row) string { return cell.OrMissing(r.Address) }),
		fixed("BUSY", cell.HelpBusy, cell.UtilizationCell),
		number("REQ/S", 3, cell.TrafficHelp(v), requestRateCell),
		number("ERR/S", 5, cell.TrafficHelp(v), func(r status.Row) string { return rateCell(r, r.Errors) }),
		number("IN FLIGHT", 7, cell.TrafficHelp(v), cell.InFlightCell),
		fixed("P50", cell.LatencyHelp(v), func(r status.Row) string { return status.FormatLatency(r.P50) }),
		number("P99", 8, cell.LatencyHelp(v), func(r status.Row) string { return status.FormatLatency(r.P99) }),
		number("FROM HERE", tabular.DetailColumn+2, "requests in flight from "+v.Agent.Name, cell.OutstandingCell),
		number("SHARE", tabular.DetailColumn, cell.SentHelp(v), cell.RequestsCell),
		number("MEAN TIME (SERVED)", tabular.DetailColumn+3, cell.HelpServeTime, cell.ServeTimeCell),
		number("IDLE WORKERS", tabular.DetailColumn+5, cell.HelpWorkers, cell.WorkersCell),
		number("TOTAL MEM", tabular.DetailColumn+7, "", host(func(h *status.Host) string { return cell.FormatBytes(h.MemTotal) })),
		number("AVAIL MEM", tabular.DetailColumn+4, "", host(func(h *status.Host) string { return cell.FormatBytes(h.MemAvailable) })),
		number("CPUS", tabular.DetailColumn+6, "", host(func(h *status.Host) string { return strconv.Itoa(h.CPUs) })),
		number("CPU SPEED", tabular.DetailColumn+8, cell.HelpSpeed, cell.SpeedCell),
		text("FLAGS", tabular.DetailColumn+2, helpFlags, cell.FlagsCell),
		text("PUSHED", tabular.DetailColumn+8, "statistics sent through the Athena API", cell.StatsCell),
		text("ZONE, LABELS", tabular.DetailColumn+9, "", cell.ZoneAndLabelsCell),
		{tabular.Column{Title: "REASON", IsSentence: true}, cell.ReasonCell},
	}
}

// WriteTable writes the view for a terminal of the given width. It is a summary, without the
// columns that are empty or do not fit. With a width of 0, it has everything and a legend. The view
// may come from an agent of any version, so all text is sanitized again to keep control sequences
// out of the terminal. A single host begins with its sites, and its summary has no other table.
func WriteTable(v status.View, w io.Writer, width int) error {
	b := bufio.NewWriter(w)
	writeVerdict(&v, b, width)
	switch {
	case width <= 0:
		writeEverything(&v, b)
	case cell.IsSingleHost(&v):
		writeHostSummary(&v, b, width)
	default:
		writeClusterSummary(&v, b, width)
	}
	writeSessions(&v, b, width)
	return b.Flush()
}

// writeSessions names the cookies that pin clients, if there are any.
func writeSessions(v *status.View, b *bufio.Writer, width int) {
	var cookies []string
	for _, r := range v.Routes {
		for _, name := range r.SessionCookies {
			cookies = append(cookies, name+" in farm "+r.Farm)
		}
	}
	if len(cookies) > 0 {
		slices.Sort(cookies)
		fmt.Fprintln(b)
		writeLine(b, width, "Cookies that pin clients: %s.", human.List(slices.Compact(cookies), 6))
	}
}

func writeLine(b *bufio.Writer, width int, format string, args ...any) {
	tabular.WriteWrapped(b, human.Printable(fmt.Sprintf(format, args...)), width)
}

// writeTable writes a table after an empty line, unless it has no rows.
func writeTable(b *bufio.Writer, g tabular.Table, width int) []tabular.PlacedColumn {
	if len(g.Rows) == 0 {
		return nil
	}
	fmt.Fprintln(b)
	return g.Write(b, width)
}

// writeOmitted says how many lines a table has left out, if any.
func writeOmitted(b *bufio.Writer, width, n int, noun string) {
	if n > 0 {
		writeLine(b, width, "and %s without a problem", human.Plural(n, "more "+noun))
	}
}

func writeHostSummary(v *status.View, b *bufio.Writer, width int) {
	lines, omitted := pick(cell.SiteLines(v), maxCalmSites, func(l cell.SiteLine) bool { return l.Condition != status.Well })
	sites := siteTable(lines)
	sites.Write(b, width)
	writeOmitted(b, width, omitted, "site")
	fmt.Fprintln(b)
	writeNotices(v, b, width)
	if summary := ownHostSummary(*v); summary != "" {
		writeLine(b, width, "host: %s", summary)
	}
	writeLine(b, width, "backhand %s on %s, up for %s; --wide adds members, routes, keys and beats", v.Agent.Version, v.Agent.Name,
		status.FormatSeconds(v.Agent.Uptime))
}

func writeClusterSummary(v *status.View, b *bufio.Writer, width int) {
	writeLine(b, width, "%s as seen by %s: %s", v.Cluster, v.Agent.Name, cell.ClusterSummary(*v))
	writeNotices(v, b, width)
	if k := v.Keys; k != nil && (len(k.Holds) > 1 || k.Unsealed+k.Other+k.Lacking > 0) { // as in a rotation
		writeKeys(k, b, width)
	}
	rows, omitted := summarizeRows(v.Rows)
	writeTable(b, memberTable(v, rows), width)
	writeOmitted(b, width, omitted, "host")
	writeUnlisted(v, b, width)
	farms, omitted := summarizeFarms(v)
	writeTable(b, trafficTable(farms), width)
	writeOmitted(b, width, omitted, "farm")
	writeTable(b, farmTable(slices.DeleteFunc(slices.Clone(v.Farms), func(f status.FarmView) bool { return f.State == status.Up })), width)
	fmt.Fprintln(b)
	writeLine(b, width, "backhand %s, up for %s; --wide adds routes, keys, beats and a legend", v.Agent.Version,
		status.FormatSeconds(v.Agent.Uptime))
}

func writeEverything(v *status.View, b *bufio.Writer) {
	if cell.IsSingleHost(v) {
		sites := siteTable(cell.SiteLines(v))
		sites.Write(b, 0)
		fmt.Fprintln(b)
	}
	writeLine(b, 0, "%s as seen by %s: %s", v.Cluster, v.Agent.Name, cell.ClusterSummary(*v))
	writeLine(b, 0, "backhand %s, up for %s, %s requests, %s beats sent, %s received%s", v.Agent.Version, status.FormatSeconds(v.Agent.Uptime),
		human.Count(v.Requests), human.Count(v.Beats.Sent), human.Count(v.Beats.Received), rejectedText(v.Beats))
	writeNotices(v, b, 0)
	if v.Keys != nil {
		writeKeys(v.Keys, b, 0)
	}
	shown := writeTable(b, memberTable(v, v.Rows), 0)
	writeUnlisted(v, b, 0)
	shown = slices.Concat(shown, writeTable(b, trafficTable(v.AllFarms), 0), writeTable(b, farmTable(v.Farms), 0))
	if v.MoreFarms > 0 {
		writeLine(b, 0, "%s more farms are not shown.", human.Count(uint64(v.MoreFarms)))
	}
	writeLegend(b, append(shown, writeTable(b, routeTable(v), 0)...))
}

func writeKeys(k *status.KeyView, b *bufio.Writer, width int) {
	for _, s := range append([]string{cell.ModeSummary(k)}, k.Summary...) {
		writeLine(b, width, "keys: %s", s)
	}
}

// writeUnlisted says which members the view itself lacks.
func writeUnlisted(v *status.View, b *bufio.Writer, width int) {
	if len(v.Rows) == 0 {
		fmt.Fprintln(b)
		writeLine(b, width, "No members yet.")
	}
	if v.Unlisted > 0 {
		writeLine(b, width, "%s more nodes are not listed because no chain on this agent uses them.", human.Count(uint64(v.Unlisted)))
	}
	if v.Omitted > 0 {
		writeLine(b, width, "%s more rows are not shown.", human.Count(uint64(v.Omitted)))
	}
}

// writeNotices writes the lines between the summary and the tables.
func writeNotices(v *status.View, b *bufio.Writer, width int) {
	line := func(format string, args ...any) { writeLine(b, width, format, args...) }
	for _, a := range v.SharedAddresses {
		line("shared address: %s", cell.HolderText(a))
	}
	for _, text := range summarizeDNS(v, width) {
		line("dns: %s", text)
	}
	if v.Bans > 0 {
		line("bans: %d; see backhand ban --list", v.Bans)
	}
	if v.Copies != nil {
		line("copies: %s", cell.DescribeCopies(v.Copies))
	}
	if v.Note != "" {
		line("note: %s", v.Note)
	}
	for _, f := range v.Findings {
		writeFinding(b, "finding", f, cell.FindingAgeText(*v, f), width)
	}
	for _, f := range v.Outlook {
		writeFinding(b, "notice", f, "", width)
	}
	for _, text := range summarizeCertificates(v, width) {
		line("certificate: %s", text)
	}
	for _, w := range v.Warnings {
		line("warning: %s", w)
	}
}

// writeFinding writes a finding and its age, if any. Unless all fits on one line, the remedy starts
// a new one, so that a command in it is rarely wrapped.
func writeFinding(b *bufio.Writer, label string, f finding.Finding, age string, width int) {
	withAge := func(text string) string {
		return human.Printable(strings.TrimSpace(label + ": " + text + " " + status.Parenthesize(age)))
	}
	problem, hasRemedy := f.CutRemedy()
	if whole := withAge(f.Text); !hasRemedy || width <= 0 || tabular.Width(whole) <= width {
		tabular.WriteWrapped(b, whole, width)
		return
	}
	tabular.WriteWrapped(b, withAge(problem)+";", width)
	tabular.WriteWrapped(b, tabular.ContinuationIndent+human.Printable(f.Remedy), width)
}

func memberTable(v *status.View, rows []status.Row) tabular.Table {
	columns := memberColumns(v)
	g := tabular.Table{Columns: []tabular.Column{{Title: "HOSTNAME"}}}
	for _, c := range columns {
		g.Columns = append(g.Columns, c.Column)
	}
	for i, name := range distinctNames(rows) {
		cells := []string{name}
		for _, c := range columns {
			cells = append(cells, c.cell(rows[i]))
		}
		g.AddRow(cells...)
	}
	return g
}

// distinctNames returns the name cell of each row. Members of a farm that share a name, such as
// replicas, also get their address or, failing that, their ID.
func distinctNames(rows []status.Row) []string {
	type key struct{ farm, name, address string }
	sameName, sameAddress := map[key]int{}, map[key]int{}
	for _, r := range rows {
		sameName[key{r.Farm, nameCell(r), ""}]++
		sameAddress[key{r.Farm, nameCell(r), r.Address}]++
	}
	names := make([]string, len(rows))
	for i, r := range rows {
		names[i] = nameCell(r)
		switch {
		case sameAddress[key{r.Farm, names[i], r.Address}] > 1:
			names[i] += " " + r.ID
		case sameName[key{r.Farm, names[i], ""}] > 1:
			names[i] += " " + r.Address
		}
	}
	return names
}

func routeTable(v *status.View) tabular.Table {
	g := tabular.Table{Columns: []tabular.Column{
		{Title: "ROUTE"},
		{Title: "FARM"},
		{Title: "CANDIDATES", AlignRight: true, DropPriority: 1},
		{Title: "REQUESTS", AlignRight: true, DropPriority: 2},
		{Title: "NO MEMBER", AlignRight: true, DropPriority: 3, Help: helpFallback},
		{Title: "FALLBACK", DropPriority: 4, Help: helpFallback},
		{Title: "REQ/BEAT", AlignRight: true, DropPriority: tabular.OptionalColumn, Help: helpPerBeat},
		{Title: "CHAIN", IsSentence: true},
	}}
	for _, r := range v.Routes {
		candidates := fmt.Sprintf("%d of %d", r.Candidates, r.Members)
		if r.Farm == "" { // the agent itself responds
			r.Farm, candidates = tabular.Missing, tabular.Missing
		}
		g.AddRow(r.Name, cell.FarmLabel(r), candidates, human.Count(r.Requests), human.Count(r.Empty),
			cell.OrMissing(r.WhenEmpty), cell.RequestsPerBeatText(r), strings.Join(r.Chain, ", "))
	}
	return g
}

// nameCell returns the name with a tag such as "(self)" or "(static)".
func nameCell(r status.Row) string {
	switch {
	case r.Self:
		return r.Name + " (self)"
	case r.Physical:
		return r.Name + " (static)"
	case r.Untrusted:
		return r.Name + " (untrusted)"
	case r.WatchOnly:
		return r.Name + " (watched)"
	case r.Direct:
		return r.Name + " (direct)"
	}
	return r.Name
}

// rejectedText lists the rejected beats by reason.
func rejectedText(b status.Beats) string {
	var text strings.Builder
	for _, c := range b.Rejected {
		if c.N > 0 {
			text.WriteString(fmt.Sprintf(", %s rejected: %s", human.Count(c.N), c.Name))
		}
	}
	return text.String()
}

// writeVerdict writes the verdict and its causes.
func writeVerdict(v *status.View, b *bufio.Writer, width int) {
	tabular.WriteWrapped(b, human.Printable(v.Verdict.Text), width)
	for i, p := range cell.GroupProblems(v) {
		switch advice := adviceText(p); {
		case i == 0 && advice != "":
			tabular.WriteWrapped(b, human.Printable(advice), width)
		case p.Diagnosis != "": // the advice of findings follows below
			tabular.WriteWrapped(b, human.Printable("Also: "+p.Text+". "+advice), width)
		}
	}
	for _, c := range v.Verdict.Causes {
		text := cell.SubjectOf(v, c) + ": " + c.What
		if len(c.Members) > 0 && c.Farm != "" && len(v.AllFarms) > 1 && !cell.IsSingleHost(v) {
			text = cell.SubjectOf(v, c) + " for " + cell.SubjectOf(v, status.Cause{Farm: c.Farm}) + ": " + c.What
		}
		if c.What == c.Explanation { // its finding says that
			text = c.Text
		}
		tabular.WriteWrapped(b, human.Printable("- "+text+" "+status.Parenthesize(cell.TimeText(c, v.Now))), width)
	}
	errors := status.FormatRate(v.Errors) + " errors/s"
	if !v.ErrorFree.IsZero() {
		errors = "no errors " + cell.FormatSince(v.ErrorFree, v.Now)
	}
	if v.Abandoned > 0 {
		errors += ", " + status.FormatRate(v.Abandoned) + " abandoned/s"
	}
	requests := status.FormatRate(v.Rate) + " requests/s at " + human.Plural(v.Fronts, "front")
	if v.Fronts == 0 { // it counts only fronts that have traffic
		requests = "No recent requests"
	}
	tabular.WriteWrapped(b, requests+", "+errors, width)
	fmt.Fprintln(b)
}

// trafficTable shows the client traffic of each farm.
func trafficTable(farms []status.FarmFigures) tabular.Table {
	g := tabular.Table{Columns: []tabular.Column{
		{Title: "TRAFFIC TO", Help: "client requests to a farm in the last 10 s, at all fronts"},
		{Title: "REQUESTS/S", AlignRight: true, DropPriority: 2},
		{Title: "ERRORS/S", AlignRight: true},
		{Title: "P50", AlignRight: true},
		{Title: "P99", AlignRight: true, DropPriority: 3},
		{Title: "AVAILABLE", AlignRight: true, DropPriority: 1},
		{Title: "BUSY", AlignRight: true},
		{Title: "SPARE", AlignRight: true, DropPriority: 4, Help: helpSpare},
	}}
	for _, f := range farms {
		busy, spare := tabular.Missing, tabular.Missing
		if f.Busy != nil {
			busy = status.FormatPercent(*f.Busy)
		}
		if f.Spare != nil {
			spare = strconv.Itoa(*f.Spare)
		}
		g.AddRow(cmp.Or(f.Label, f.Name), status.FormatRate(f.Rate), status.FormatRate(f.Errors), status.FormatLatency(f.P50), status.FormatLatency(f.P99),
			fmt.Sprintf("%d of %d", f.CanServe, f.Members), busy, spare)
	}
	return g
}

// WriteWatch writes one screen of the watch display: the verdict, the farms and the last minute of
// each member, worst first. A width or height of 0 means unlimited.
func WriteWatch(v status.View, w io.Writer, width, height int) error {
	var all bytes.Buffer
	b := bufio.NewWriter(&all)
	writeVerdict(&v, b, width)
	tabular.WriteWrapped(b, human.Printable(fmt.Sprintf("%s as seen by %s: %s (%s)", v.Cluster, v.Agent.Name, cell.ClusterSummary(v), cell.FormatTimeOfDay(v.Now, v.Now))), width)
	for _, a := range v.SharedAddresses {
		tabular.WriteWrapped(b, human.Printable("shared address: "+cell.HolderText(a)), width)
	}
	for _, text := range cell.DescribeDNSAddresses(v.DNSAddresses) {
		tabular.WriteWrapped(b, human.Printable("dns: "+text), width)
	}
	for _, f := range v.Findings {
		writeFinding(b, "finding", f, "", width)
	}
	for _, g := range []tabular.Table{trafficTable(v.AllFarms), timelineTable(&v, width)} {
		if len(g.Rows) > 0 {
			fmt.Fprintln(b)
			g.Write(b, width)
		}
	}
	_ = b.Flush() // writing to memory cannot fail
	lines := slices.Collect(strings.Lines(all.String()))
	// Leave the last line for the cursor.
	if maxLines := height - 2; maxLines > 0 && len(lines) > maxLines+1 {
		lines = append(lines[:maxLines], tabular.Truncate(fmt.Sprintf("%d more lines", len(lines)-maxLines), width)+"\n")
	}
	_, err := io.WriteString(w, strings.Join(lines, ""))
	return err
}

func timelineTable(v *status.View, width int) tabular.Table {
	seconds := status.TimelineSeconds
	if width > 0 {
		seconds = min(max(width-80, 10), status.TimelineSeconds)
	}
	g := tabular.Table{ClipSentences: true, Columns: []tabular.Column{
		{Title: "MEMBER"},
		{Title: "FARM"},
		{Title: "STATE"},
		{Title: fmt.Sprintf("LAST %d S", seconds), AlignRight: true, DropPriority: 1},
		{Title: "BUSY", AlignRight: true, DropPriority: 6},
		{Title: "REQ/S", AlignRight: true, DropPriority: 4},
		{Title: "ERR/S", AlignRight: true, DropPriority: 5},
		{Title: "P99", AlignRight: true, DropPriority: 3},
		{Title: "REASON", IsSentence: true},
	}}
	rows := slices.SortedStableFunc(slices.Values(v.Rows), func(a, b status.Row) int {
		return cmp.Or(cell.Severity(b.Condition.IgnoringFull())-cell.Severity(a.Condition.IgnoringFull()), cmp.Compare(a.Farm, b.Farm), human.CompareNatural(a.Name, b.Name))
	})
	tenths := []rune("▁▂▂▃▄▅▅▆▇█")
	for i, name := range distinctNames(rows) {
		r := rows[i]
		strip := strings.Map(func(c rune) rune {
			if '0' <= c && c <= '9' {
				return tenths[c-'0']
			}
			return c
		}, r.Beats[max(0, len(r.Beats)-seconds):])
		g.AddRow(name, cell.OrMissing(r.Farm), cell.StateLabel(r), strip, cell.UtilizationCell(r),
			requestRateCell(r), rateCell(r, r.Errors), status.FormatLatency(r.P99), cell.ReasonCell(r))
	}
	return g
}

// EventLine formats the event as one terminal line, with its duration as of now.
func EventLine(e status.Event, now time.Time) string {
	text := e.At.Format(time.DateTime) + "  " + strings.TrimSpace(strings.Trim(e.Farm+"/"+e.Member, "/")+" "+status.State(e.State).Label()+" "+status.Parenthesize(cell.DurationText(e, now)))
	if e.Why != "" {
		text += ": " + e.Why
	}
	if e.Who != "" {
		text += ", by " + e.Who
	}
	return human.Printable(text)
}

// writeLegend explains the columns that have help.
func writeLegend(b *bufio.Writer, columns []tabular.PlacedColumn) {
	var legend []cell.LegendEntry
	for _, c := range columns {
		legend = cell.AddToLegend(legend, c.Title, c.Help)
	}
	if len(legend) > 0 {
		fmt.Fprintln(b)
	}
	for _, e := range legend {
		writeLine(b, 0, "%s: %s", e.Titles, e.Help)
	}
}
