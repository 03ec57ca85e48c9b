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
)

// maxCellWidth is the maximum number of characters that the page shows of a name.
const maxCellWidth = 32

// memberColumn is a column of the terminal's member table.
type memberColumn struct {
	textColumn
	cell func(Row) string
}

// memberColumns returns the columns after the name.
func (v *View) memberColumns() []memberColumn {
	text := func(title string, priority int, help string, cell func(Row) string) memberColumn {
		return memberColumn{textColumn{title: title, dropPriority: priority, help: help}, cell}
	}
	number := func(title string, priority int, help string, cell func(Row) string) memberColumn {
		return memberColumn{textColumn{title: title, alignRight: true, dropPriority: priority, help: help}, cell}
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
		text("KEY", detailColumn, "the cluster key that it encrypts with", key),
		text("ADDRESS", optionalColumn, "", func(r Row) string { return orMissing(r.Address) }),
		number("BUSY", 8, helpBusy, Row.utilizationCell),
		number("REQ/S", 3, v.trafficHelp(), Row.requestRateCell),
		number("ERR/S", 5, v.trafficHelp(), func(r Row) string { return r.rateCell(r.Errors) }),
		number("IN FLIGHT", 1, v.trafficHelp(), Row.inFlightCell),
		number("P50", 7, v.latencyHelp(), func(r Row) string { return formatLatency(r.P50) }),
		number("P99", 6, v.latencyHelp(), func(r Row) string { return formatLatency(r.P99) }),
		number("FROM HERE", detailColumn+2, "requests in flight from "+v.Agent.Name, Row.outstandingCell),
		number("SHARE", detailColumn, v.sentHelp(), Row.requestsCell),
		number("MEAN TIME (SERVED)", detailColumn+3, helpServeTime, Row.serveTimeCell),
		number("IDLE WORKERS", detailColumn+5, helpWorkers, Row.workersCell),
		number("TOTAL MEM", detailColumn+7, "", host(func(h *Host) string { return formatBytes(h.MemTotal) })),
		number("AVAIL MEM", detailColumn+4, "", host(func(h *Host) string { return formatBytes(h.MemAvailable) })),
		number("CPUS", detailColumn+6, "", host(func(h *Host) string { return strconv.Itoa(h.CPUs) })),
		number("CPU SPEED", detailColumn+8, helpSpeed, Row.speedCell),
		text("FLAGS", detailColumn+2, helpFlags, Row.flagsCell),
		text("PUSHED", detailColumn+8, "statistics sent through the Athena API", Row.statsCell),
		text("ZONE, LABELS", detailColumn+9, "", Row.zoneAndLabelsCell),
		{textColumn{title: "REASON", isSentence: true}, Row.reasonCell},
	}
}

// WriteTable writes the view as tables for a terminal of the given width; 0 means unlimited. Empty
// columns are left out, as are host details up to a width of 100, and the least important columns
// are dropped to fit. The view may come from an agent of any version, so all text is sanitized
// again to keep control sequences out of the terminal. A single host begins with its sites, and
// has the other tables only if the width is unlimited.
func (v View) WriteTable(w io.Writer, width int) error {
	b := bufio.NewWriter(w)
	line := func(format string, args ...any) { writeWrapped(b, sanitize(fmt.Sprintf(format, args...)), width) }
	v.writeVerdict(b, width)
	if v.isSingleHost() {
		sites := v.siteTable()
		sites.write(b, width)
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
		formatCount(v.Requests), formatCount(v.Beats.Sent), formatCount(v.Beats.Received), v.Beats.rejectedText())
	v.writeNotices(b, width)
	if v.Keys != nil {
		line("keys: %s", v.Keys.modeSummary())
		for _, s := range v.Keys.Summary {
			line("keys: %s", s)
		}
	}
	var shown []placedColumn
	table := func(g textTable) {
		if len(g.rows) > 0 {
			fmt.Fprintln(b)
			shown = append(shown, g.write(b, width)...)
		}
	}
	table(v.memberTable())
	if len(v.Rows) == 0 {
		fmt.Fprintln(b)
		line("No members yet.")
	}
	if v.Unlisted > 0 {
		line("%s more nodes are not listed because no chain on this agent uses them.", formatCount(uint64(v.Unlisted)))
	}
	if v.Omitted > 0 {
		line("%s more rows are not shown.", formatCount(uint64(v.Omitted)))
	}
	table(v.trafficTable())
	table(v.farmTable())
	if v.MoreFarms > 0 {
		line("%s more farms are not shown.", formatCount(uint64(v.MoreFarms)))
	}
	table(v.routeTable())
	writeLegend(b, shown, width)
	return b.Flush()
}

// writeNotices writes the lines between the summary and the tables.
func (v *View) writeNotices(b *bufio.Writer, width int) {
	line := func(format string, args ...any) { writeWrapped(b, sanitize(fmt.Sprintf(format, args...)), width) }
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
		line("%s more certificates are listed by --json.", formatCount(uint64(certificates.Omitted)))
	}
	for _, w := range v.Warnings {
		line("warning: %s", w)
	}
}

// writeFinding writes a finding and its age, if any. Unless all fits on one line, the remedy starts
// a new one, so that a command in it is rarely wrapped.
func writeFinding(b *bufio.Writer, label string, f Finding, age string, width int) {
	withAge := func(text string) string {
		return sanitize(strings.TrimSpace(label + ": " + text + " " + parenthesize(age)))
	}
	problem, hasRemedy := f.cutRemedy()
	if whole := withAge(f.Text); !hasRemedy || width <= 0 || displayWidth(whole) <= width {
		writeWrapped(b, whole, width)
		return
	}
	writeWrapped(b, withAge(problem)+";", width)
	writeWrapped(b, continuationIndent+sanitize(f.Remedy), width)
}

func (v *View) memberTable() textTable {
	columns := v.memberColumns()
	g := textTable{columns: []textColumn{{title: "HOSTNAME"}}}
	for _, c := range columns {
		g.columns = append(g.columns, c.textColumn)
	}
	for i, name := range distinctNames(v.Rows) {
		cells := []string{name}
		for _, c := range columns {
			cells = append(cells, c.cell(v.Rows[i]))
		}
		g.addRow(cells...)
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

func (v *View) routeTable() textTable {
	g := textTable{columns: []textColumn{
		{title: "ROUTE"},
		{title: "FARM"},
		{title: "CANDIDATES", alignRight: true, dropPriority: 1},
		{title: "REQUESTS", alignRight: true, dropPriority: 2},
		{title: "NO MEMBER", alignRight: true, dropPriority: 3, help: helpFallback},
		{title: "FALLBACK", dropPriority: 4, help: helpFallback},
		{title: "REQ/BEAT", alignRight: true, dropPriority: optionalColumn, help: helpPerBeat},
		{title: "CHAIN", isSentence: true},
	}}
	for _, r := range v.Routes {
		candidates := fmt.Sprintf("%d of %d", r.Candidates, r.Members)
		if r.Farm == "" { // the agent itself responds
			r.Farm, candidates = missingValue, missingValue
		}
		g.addRow(r.Name, r.farmLabel(), candidates, formatCount(r.Requests), formatCount(r.Empty),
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
		return missingValue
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
		return missingValue
	}
	return strconv.FormatInt(r.Outstanding, 10)
}

// rejectedText lists the rejected beats by reason.
func (b Beats) rejectedText() string {
	var text strings.Builder
	for _, c := range b.Rejected {
		if c.N > 0 {
			text.WriteString(fmt.Sprintf(", %s rejected: %s", formatCount(c.N), c.Name))
		}
	}
	return text.String()
}

// writeVerdict writes the verdict and its causes.
func (v *View) writeVerdict(b *bufio.Writer, width int) {
	writeWrapped(b, sanitize(v.Verdict.Text), width)
	for i, p := range v.problems() {
		switch advice := p.adviceText(); {
		case i == 0 && advice != "":
			writeWrapped(b, sanitize(advice), width)
		case p.Diagnosis != "": // the advice of findings follows below
			writeWrapped(b, sanitize("Also: "+p.Text+". "+advice), width)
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
		writeWrapped(b, sanitize("- "+text+" "+parenthesize(c.timeText(v.Now))), width)
	}
	errors := formatRate(v.Errors) + " errors/s"
	if !v.ErrorFree.IsZero() {
		errors = "no errors " + formatSince(v.ErrorFree, v.Now)
	}
	if v.Abandoned > 0 {
		errors += ", " + formatRate(v.Abandoned) + " abandoned/s"
	}
	requests := formatRate(v.Rate) + " requests/s at " + pluralize(v.Fronts, "load balancer")
	if v.Fronts == 0 { // it counts only load balancers that have traffic
		requests = "No recent requests"
	}
	writeWrapped(b, requests+", "+errors, width)
	fmt.Fprintln(b)
}

// trafficTable shows the client traffic of each farm.
func (v *View) trafficTable() textTable {
	g := textTable{columns: []textColumn{
		{title: "TRAFFIC TO", help: "client requests to a farm in the last 10 s, at all load balancers"},
		{title: "REQUESTS/S", alignRight: true, dropPriority: 2},
		{title: "ERRORS/S", alignRight: true},
		{title: "P50", alignRight: true, dropPriority: 5},
		{title: "P99", alignRight: true, dropPriority: 3},
		{title: "AVAILABLE", alignRight: true, dropPriority: 1},
		{title: "BUSY", alignRight: true, dropPriority: 6},
		{title: "SPARE", alignRight: true, dropPriority: 4, help: helpSpare},
	}}
	for _, f := range v.AllFarms {
		busy, spare := missingValue, missingValue
		if f.Busy != nil {
			busy = formatPercent(*f.Busy)
		}
		if f.Spare != nil {
			spare = strconv.Itoa(*f.Spare)
		}
		g.addRow(cmp.Or(f.Label, f.Name), formatRate(f.Rate), formatRate(f.Errors), formatLatency(f.P50), formatLatency(f.P99),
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
	writeWrapped(b, sanitize(fmt.Sprintf("%s as seen by %s: %s (%s)", v.Cluster, v.Agent.Name, v.clusterSummary(), formatTimeOfDay(v.Now, v.Now))), width)
	for _, a := range v.SharedAddresses {
		writeWrapped(b, sanitize("shared address: "+a.holderText()), width)
	}
	for _, text := range describeDNSAddresses(v.DNSAddresses) {
		writeWrapped(b, sanitize("dns: "+text), width)
	}
	for _, f := range v.Findings {
		writeFinding(b, "finding", f, "", width)
	}
	for _, g := range []textTable{v.trafficTable(), v.timelineTable(width)} {
		if len(g.rows) > 0 {
			fmt.Fprintln(b)
			g.write(b, width)
		}
	}
	_ = b.Flush() // writing to memory cannot fail
	lines := slices.Collect(strings.Lines(all.String()))
	// Leave the last line for the cursor.
	if maxLines := height - 2; maxLines > 0 && len(lines) > maxLines+1 {
		lines = append(lines[:maxLines], truncate(fmt.Sprintf("%d more lines", len(lines)-maxLines), width)+"\n")
	}
	_, err := io.WriteString(w, strings.Join(lines, ""))
	return err
}

func (v *View) timelineTable(width int) textTable {
	seconds := timelineSeconds
	if width > 0 {
		seconds = min(max(width-80, 10), timelineSeconds)
	}
	g := textTable{clipSentences: true, columns: []textColumn{
		{title: "MEMBER"},
		{title: "FARM"},
		{title: "STATE"},
		{title: fmt.Sprintf("LAST %d S", seconds), alignRight: true, dropPriority: 1},
		{title: "BUSY", alignRight: true, dropPriority: 6},
		{title: "REQ/S", alignRight: true, dropPriority: 4},
		{title: "ERR/S", alignRight: true, dropPriority: 5},
		{title: "P99", alignRight: true, dropPriority: 3},
		{title: "REASON", isSentence: true},
	}}
	rows := slices.SortedStableFunc(slices.Values(v.Rows), func(a, b Row) int {
		return cmp.Or(b.Condition.ignoringFull().severity()-a.Condition.ignoringFull().severity(), cmp.Compare(a.Farm, b.Farm), CompareNatural(a.Name, b.Name))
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
		g.addRow(name, orMissing(r.Farm), r.stateLabel(), strip, r.utilizationCell(),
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
	return sanitize(text)
}
