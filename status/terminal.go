package status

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
)

// maxCellWidth is the maximum number of characters that the page shows of a name.
const maxCellWidth = 32

// memberColumn is a column of the terminal's member table.
type memberColumn struct {
	tabular.Column
	cell func(Row) string
}

// memberColumns returns the columns after the name.
func (v *View) memberColumns() []memberColumn {
	text := func(title string, priority int, help string, cell func(Row) string) memberColumn {
		return memberColumn{tabular.Column{Title: title, DropPriority: priority, Help: help}, cell}
	}
	number := func(title string, priority int, help string, cell func(Row) string) memberColumn {
		return memberColumn{tabular.Column{Title: title, AlignRight: true, DropPriority: priority, Help: help}, cell}
	}
	host := func(cell func(*Host) string) func(Row) string {
		return func(r Row) string { return r.hostCell(cell) }
	}
	current := func(cell func(*Host) string) func(Row) string {
		return func(r Row) string { return r.currentCell(cell) }
	}
	key := Row.keyCell
	if v.Keys == nil {
		key = func(Row) string { return "" }
	}
	return []memberColumn{
		text("FARM", 0, "", func(r Row) string { return orMissing(r.Farm) }),
		text("STATE", 0, "", Row.stateCell),
		number("LOAD", 1, helpLoad, current((*Host).loadText)),
		number("CPU", 1, helpUsed, current((*Host).cpuText)),
		number("MEM", 2, helpUsed, current((*Host).memoryText)),
		number("AGE", 2, helpAge, Row.ageCell),
		text("VERSION", 1, "", func(r Row) string { return orMissing(r.versionLabel()) }),
		text("CANDIDATE", 9, helpCandidate, Row.candidateCell),
		text("KEY", tabular.DetailColumn, "the cluster key that it encrypts with", key),
		text("ADDRESS", tabular.OptionalColumn, "", func(r Row) string { return orMissing(r.Address) }),
		number("BUSY", 8, helpBusy, Row.utilizationCell),
		number("REQ/S", 3, v.trafficHelp(), Row.requestRateCell),
		number("ERR/S", 5, v.trafficHelp(), func(r Row) string { return r.rateCell(r.Errors) }),
		number("IN FLIGHT", 1, v.trafficHelp(), Row.inFlightCell),
		number("P50", 7, v.latencyHelp(), func(r Row) string { return formatLatency(r.P50) }),
		number("P99", 6, v.latencyHelp(), func(r Row) string { return formatLatency(r.P99) }),
		number("FROM HERE", tabular.DetailColumn+2, "requests in flight from "+v.Agent.Name, Row.outstandingCell),
		number("SHARE", tabular.DetailColumn, v.sentHelp(), Row.requestsCell),
		number("MEAN TIME (SERVED)", tabular.DetailColumn+3, helpServeTime, Row.serveTimeCell),
		number("IDLE WORKERS", tabular.DetailColumn+5, helpWorkers, Row.workersCell),
		number("TOTAL MEM", tabular.DetailColumn+7, "", host(func(h *Host) string { return formatBytes(h.MemTotal) })),
		number("AVAIL MEM", tabular.DetailColumn+4, "", host(func(h *Host) string { return formatBytes(h.MemAvailable) })),
		number("CPUS", tabular.DetailColumn+6, "", host(func(h *Host) string { return strconv.Itoa(h.CPUs) })),
		number("CPU SPEED", tabular.DetailColumn+8, helpSpeed, Row.speedCell),
		text("FLAGS", tabular.DetailColumn+2, helpFlags, Row.flagsCell),
		text("PUSHED", tabular.DetailColumn+8, "statistics sent through the Athena API", Row.statsCell),
		text("ZONE, LABELS", tabular.DetailColumn+9, "", Row.zoneAndLabelsCell),
		{tabular.Column{Title: "REASON", IsSentence: true}, Row.reasonCell},
	}
}

// WriteTable writes the view as tables for a terminal of the given width; 0 means unlimited. Empty
// columns are left out, as are host details up to a width of 100, and the least important columns
// are dropped to fit. The view may come from an agent of any version, so all text is sanitized
// again to keep control sequences out of the terminal. A single host begins with its sites, and
// has the other tables only if the width is unlimited.
func (v View) WriteTable(w io.Writer, width int) error {
	b := bufio.NewWriter(w)
	line := func(format string, args ...any) {
		tabular.WriteWrapped(b, human.Printable(fmt.Sprintf(format, args...)), width)
	}
	v.writeVerdict(b, width)
	if v.isSingleHost() {
		sites := v.siteTable()
		sites.Write(b, width)
		fmt.Fprintln(b)
	}
	if v.isSingleHost() && width > 0 {
		v.Certificates = slices.DeleteFunc(slices.Clone(v.Certificates), func(c Certificate) bool { return c.Error == "" })
		v.writeNotices(b, width)
		if summary := v.ownHostSummary(); summary != "" {
			line("host: %s", summary)
		}
		line("backhand %s on %s, up for %s; --wide adds members, routes, keys and beats", v.Agent.Version, v.Agent.Name,
			formatSeconds(v.Agent.Uptime))
		return b.Flush()
	}
	line("%s as seen by %s: %s", v.Cluster, v.Agent.Name, v.clusterSummary())
	line("backhand %s, up for %s, %s requests, %s beats sent, %s received%s", v.Agent.Version, formatSeconds(v.Agent.Uptime),
		human.Count(v.Requests), human.Count(v.Beats.Sent), human.Count(v.Beats.Received), v.Beats.rejectedText())
	v.writeNotices(b, width)
	if v.Keys != nil {
		line("keys: %s", v.Keys.modeSummary())
		for _, s := range v.Keys.Summary {
			line("keys: %s", s)
		}
	}
	var shown []tabular.PlacedColumn
	table := func(g tabular.Table) {
		if len(g.Rows) > 0 {
			fmt.Fprintln(b)
			shown = append(shown, g.Write(b, width)...)
		}
	}
	table(v.memberTable())
	if len(v.Rows) == 0 {
		fmt.Fprintln(b)
		line("No members yet.")
	}
	if v.Unlisted > 0 {
		line("%s more nodes are not listed because no chain on this agent uses them.", human.Count(uint64(v.Unlisted)))
	}
	if v.Omitted > 0 {
		line("%s more rows are not shown.", human.Count(uint64(v.Omitted)))
	}
	table(v.trafficTable())
	table(v.farmTable())
	if v.MoreFarms > 0 {
		line("%s more farms are not shown.", human.Count(uint64(v.MoreFarms)))
	}
	table(v.routeTable())
	writeLegend(b, shown, width)
	return b.Flush()
}

// writeNotices writes the lines between the summary and the tables.
func (v *View) writeNotices(b *bufio.Writer, width int) {
	line := func(format string, args ...any) {
		tabular.WriteWrapped(b, human.Printable(fmt.Sprintf(format, args...)), width)
	}
	for _, a := range v.SharedAddresses {
		line("shared address: %s", a.holderText())
	}
	for _, text := range describeDNSAddresses(v.DNSAddresses) {
		line("dns: %s", text)
	}
	if v.Bans > 0 {
		line("bans: %d; see backhand ban --list", v.Bans)
	}
	if v.Copies != nil {
		line("copies: %s", describeCopies(v.Copies))
	}
	if v.Note != "" {
		line("note: %s", v.Note)
	}
	for _, f := range v.Findings {
		writeFinding(b, "finding", f, v.findingAgeText(f), width)
	}
	for _, f := range v.Outlook {
		writeFinding(b, "notice", f, "", width)
	}
	certificates := v.urgentCertificates(pageOptions{})
	for _, c := range certificates.List {
		line("certificate: %s", c.terminalLine(v.Now))
	}
	if certificates.Omitted > 0 {
		line("%s more certificates are listed by --json.", human.Count(uint64(certificates.Omitted)))
	}
	for _, w := range v.Warnings {
		line("warning: %s", w)
	}
}

// writeFinding writes a finding and its age, if any. Unless all fits on one line, the remedy starts
// a new one, so that a command in it is rarely wrapped.
func writeFinding(b *bufio.Writer, label string, f finding.Finding, age string, width int) {
	withAge := func(text string) string {
		return human.Printable(strings.TrimSpace(label + ": " + text + " " + parenthesize(age)))
	}
	problem, hasRemedy := f.CutRemedy()
	if whole := withAge(f.Text); !hasRemedy || width <= 0 || tabular.Width(whole) <= width {
		tabular.WriteWrapped(b, whole, width)
		return
	}
	tabular.WriteWrapped(b, withAge(problem)+";", width)
	tabular.WriteWrapped(b, tabular.ContinuationIndent+human.Printable(f.Remedy), width)
}

func (v *View) memberTable() tabular.Table {
	columns := v.memberColumns()
	g := tabular.Table{Columns: []tabular.Column{{Title: "HOSTNAME"}}}
	for _, c := range columns {
		g.Columns = append(g.Columns, c.Column)
	}
	for i, name := range distinctNames(v.Rows) {
		cells := []string{name}
		for _, c := range columns {
			cells = append(cells, c.cell(v.Rows[i]))
		}
		g.AddRow(cells...)
	}
	return g
}

// distinctNames returns the name cell of each row. Members of a farm that share a name, such as
// replicas, also get their address or, failing that, their ID.
func distinctNames(rows []Row) []string {
	type key struct{ farm, name, address string }
	sameName, sameAddress := map[key]int{}, map[key]int{}
	for _, r := range rows {
		sameName[key{r.Farm, r.nameCell(), ""}]++
		sameAddress[key{r.Farm, r.nameCell(), r.Address}]++
	}
	names := make([]string, len(rows))
	for i, r := range rows {
		names[i] = r.nameCell()
		switch {
		case sameAddress[key{r.Farm, names[i], r.Address}] > 1:
			names[i] += " " + r.ID
		case sameName[key{r.Farm, names[i], ""}] > 1:
			names[i] += " " + r.Address
		}
	}
	return names
}

func (v *View) routeTable() tabular.Table {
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
		g.AddRow(r.Name, r.farmLabel(), candidates, human.Count(r.Requests), human.Count(r.Empty),
			orMissing(r.WhenEmpty), r.requestsPerBeatText(), strings.Join(r.Chain, ", "))
	}
	return g
}

func parenthesize(s string) string {
	if s == "" {
		return ""
	}
	return "(" + s + ")"
}

func orMissing(s string) string {
	if s == "" {
		return tabular.Missing
	}
	return s
}

// nameCell returns the name with a tag such as "(self)" or "(static)".
func (r Row) nameCell() string {
	switch {
	case r.Self:
		return r.Name + " (self)"
	case r.Physical:
		return r.Name + " (static)"
	case r.Untrusted:
		return r.Name + " (untrusted)"
	case r.Direct:
		return r.Name + " (direct)"
	}
	return r.Name
}

func (r Row) outstandingCell() string {
	if r.Farm == "" {
		return tabular.Missing
	}
	return strconv.FormatInt(r.Outstanding, 10)
}

// rejectedText lists the rejected beats by reason.
func (b Beats) rejectedText() string {
	var text strings.Builder
	for _, c := range b.Rejected {
		if c.N > 0 {
			text.WriteString(fmt.Sprintf(", %s rejected: %s", human.Count(c.N), c.Name))
		}
	}
	return text.String()
}

// writeVerdict writes the verdict and its causes.
func (v *View) writeVerdict(b *bufio.Writer, width int) {
	tabular.WriteWrapped(b, human.Printable(v.Verdict.Text), width)
	for i, p := range v.problems() {
		switch advice := p.adviceText(); {
		case i == 0 && advice != "":
			tabular.WriteWrapped(b, human.Printable(advice), width)
		case p.Diagnosis != "": // the advice of findings follows below
			tabular.WriteWrapped(b, human.Printable("Also: "+p.Text+". "+advice), width)
		}
	}
	for _, c := range v.Verdict.Causes {
		text := v.subjectOf(c) + ": " + c.What
		if len(c.Members) > 0 && c.Farm != "" && len(v.AllFarms) > 1 && !v.isSingleHost() {
			text = v.subjectOf(c) + " for " + v.subjectOf(Cause{Farm: c.Farm}) + ": " + c.What
		}
		if c.What == c.Explanation { // its finding says that
			text = c.Text
		}
		tabular.WriteWrapped(b, human.Printable("- "+text+" "+parenthesize(c.timeText(v.Now))), width)
	}
	errors := formatRate(v.Errors) + " errors/s"
	if !v.ErrorFree.IsZero() {
		errors = "no errors " + formatSince(v.ErrorFree, v.Now)
	}
	if v.Abandoned > 0 {
		errors += ", " + formatRate(v.Abandoned) + " abandoned/s"
	}
	requests := formatRate(v.Rate) + " requests/s at " + human.Plural(v.Fronts, "load balancer")
	if v.Fronts == 0 { // it counts only load balancers that have traffic
		requests = "No recent requests"
	}
	tabular.WriteWrapped(b, requests+", "+errors, width)
	fmt.Fprintln(b)
}

// trafficTable shows the client traffic of each farm.
func (v *View) trafficTable() tabular.Table {
	g := tabular.Table{Columns: []tabular.Column{
		{Title: "TRAFFIC TO", Help: "client requests to a farm in the last 10 s, at all load balancers"},
		{Title: "REQUESTS/S", AlignRight: true, DropPriority: 2},
		{Title: "ERRORS/S", AlignRight: true},
		{Title: "P50", AlignRight: true, DropPriority: 5},
		{Title: "P99", AlignRight: true, DropPriority: 3},
		{Title: "AVAILABLE", AlignRight: true, DropPriority: 1},
		{Title: "BUSY", AlignRight: true, DropPriority: 6},
		{Title: "SPARE", AlignRight: true, DropPriority: 4, Help: helpSpare},
	}}
	for _, f := range v.AllFarms {
		busy, spare := tabular.Missing, tabular.Missing
		if f.Busy != nil {
			busy = formatPercent(*f.Busy)
		}
		if f.Spare != nil {
			spare = strconv.Itoa(*f.Spare)
		}
		g.AddRow(cmp.Or(f.Label, f.Name), formatRate(f.Rate), formatRate(f.Errors), formatLatency(f.P50), formatLatency(f.P99),
			fmt.Sprintf("%d of %d", f.CanServe, f.Members), busy, spare)
	}
	return g
}

// WriteWatch writes one screen of the watch display: the verdict, the farms and the last minute of
// each member, worst first. A width or height of 0 means unlimited.
func (v View) WriteWatch(w io.Writer, width, height int) error {
	var all bytes.Buffer
	b := bufio.NewWriter(&all)
	v.writeVerdict(b, width)
	tabular.WriteWrapped(b, human.Printable(fmt.Sprintf("%s as seen by %s: %s (%s)", v.Cluster, v.Agent.Name, v.clusterSummary(), formatTimeOfDay(v.Now, v.Now))), width)
	for _, a := range v.SharedAddresses {
		tabular.WriteWrapped(b, human.Printable("shared address: "+a.holderText()), width)
	}
	for _, text := range describeDNSAddresses(v.DNSAddresses) {
		tabular.WriteWrapped(b, human.Printable("dns: "+text), width)
	}
	for _, f := range v.Findings {
		writeFinding(b, "finding", f, "", width)
	}
	for _, g := range []tabular.Table{v.trafficTable(), v.timelineTable(width)} {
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

func (v *View) timelineTable(width int) tabular.Table {
	seconds := timelineSeconds
	if width > 0 {
		seconds = min(max(width-80, 10), timelineSeconds)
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
	rows := slices.SortedStableFunc(slices.Values(v.Rows), func(a, b Row) int {
		return cmp.Or(b.Condition.ignoringFull().severity()-a.Condition.ignoringFull().severity(), cmp.Compare(a.Farm, b.Farm), human.CompareNatural(a.Name, b.Name))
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
		g.AddRow(name, orMissing(r.Farm), r.stateLabel(), strip, r.utilizationCell(),
			r.requestRateCell(), r.rateCell(r.Errors), formatLatency(r.P99), r.reasonCell())
	}
	return g
}

// Line formats the event as one terminal line, with its duration as of now.
func (e Event) Line(now time.Time) string {
	text := e.At.Format(time.DateTime) + "  " + strings.TrimSpace(strings.Trim(e.Farm+"/"+e.Member, "/")+" "+State(e.State).label()+" "+parenthesize(e.durationText(now)))
	if e.Why != "" {
		text += ": " + e.Why
	}
	if e.Who != "" {
		text += ", by " + e.Who
	}
	return human.Printable(text)
}

// writeLegend explains the columns that have help.
func writeLegend(b *bufio.Writer, columns []tabular.PlacedColumn, width int) {
	var legend []legendEntry
	for _, c := range columns {
		legend = addToLegend(legend, c.Title, c.Help)
	}
	if len(legend) > 0 {
		fmt.Fprintln(b)
	}
	for _, e := range legend {
		tabular.WriteWrapped(b, human.Printable(e.Titles+": "+e.Help), width)
	}
}
