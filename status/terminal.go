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
	"unicode/utf8"
)

// maxCellWidth is the maximum number of characters shown of a name.
const maxCellWidth = 32

// textColumn is a column of a terminal table.
type textColumn struct {
	title      string
	alignRight bool
	// In a narrow terminal, the columns with the highest dropPriority go first. 0 is never dropped.
	dropPriority int
	cell         func(v *View, r Row) string
}

func memberColumns() []textColumn {
	host := func(f func(v *View, h *Host) string) func(*View, Row) string {
		return func(v *View, r Row) string { return r.hostCell(func(h *Host) string { return f(v, h) }) }
	}
	row := func(f func(Row) string) func(*View, Row) string {
		return func(_ *View, r Row) string { return f(r) }
	}
	return []textColumn{
		{"#", true, 2, row(func(r Row) string { return strconv.Itoa(r.Entry) })},
		{"HOSTNAME", false, 0, row(Row.nameCell)},
		{"FARM", false, 3, row(func(r Row) string { return orMissing(r.Farm) })},
		{"STATE", false, 0, row(func(r Row) string { return string(r.State) })},
		{"VERSION", false, 2, row(func(r Row) string { return orMissing(r.versionLabel()) })},
		{"CANDIDATE", false, 1, row(Row.candidateCell)},
		{"AGE", true, 1, row(Row.ageCell)},
		{"KEY", false, 4, row(Row.keyCell)},
		{"ADDRESS", false, 5, row(func(r Row) string { return orMissing(r.Address) })},
		{"TOTAL MEM", true, 11, host(func(_ *View, h *Host) string { return formatBytes(h.MemTotal) })},
		{"AVAIL MEM", true, 8, host(func(_ *View, h *Host) string { return formatBytes(h.MemAvailable) })},
		{"READY/TOTAL", true, 9, row(Row.workersCell)},
		{"~MS/REQ [#REQ]", true, 7, row(Row.serveTimeCell)},
		{"SPEED", true, 12, row(Row.speedCell)},
		{"CPUS", true, 10, host(func(_ *View, h *Host) string { return strconv.Itoa(h.CPUs) })},
		{"LOAD/HWM", true, 5, host(func(v *View, h *Host) string { return formatDecimal(h.Load) + "/" + formatHighWater(v.HighWater) })},
		{"CPU IDLE", true, 6, host(func(_ *View, h *Host) string { return formatPercent(h.CPUIdle) })},
		{"IN FLIGHT", true, 5, row(Row.inFlightCell)},
		{"FROM HERE", true, 8, row(Row.outstandingCell)},
		{"SHARE", true, 2, row(Row.requestsCell)},
		{"FLAGS", false, 6, row(Row.flagsCell)},
		{"PUSHED", false, 12, row(Row.statsCell)},
		{"ZONE, LABELS", false, 13, row(Row.zoneAndLabelsCell)},
		{"REASON", false, 4, row(func(r Row) string { return r.Why })},
	}
}

// WriteTable writes the view as tables for a terminal of the given width; 0 means unlimited. The
// least important columns are dropped to fit. The view may come from an agent of any version, so
// all text is sanitized again to keep control sequences out of the terminal.
func (v View) WriteTable(w io.Writer, width int) error {
	b := bufio.NewWriter(w)
	line := func(format string, args ...any) { writeWrapped(b, sanitize(fmt.Sprintf(format, args...)), width) }
	v.writeVerdict(b, width)
	line("%s as seen by %s: %s", v.Cluster, v.Agent.Name, v.clusterSummary())
	line("backhand %s, up for %s, %s requests, %s beats sent, %s received%s", v.Agent.Version, formatSeconds(v.Agent.Uptime),
		formatCount(v.Requests), formatCount(v.Beats.Sent), formatCount(v.Beats.Received), v.Beats.rejectedText())
	if v.Note != "" {
		line("note: %s", v.Note)
	}
	for _, f := range v.Findings {
		line("finding: %s", strings.TrimSpace(f.Text+" "+parenthesize(v.findingAgeText(f))))
	}
	for _, f := range v.Outlook {
		line("notice: %s", f.Text)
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
	if v.Keys != nil {
		line("keys: %s", v.Keys.modeSummary())
		for _, s := range v.Keys.Summary {
			line("keys: %s", s)
		}
	}
	fmt.Fprintln(b)
	if len(v.Rows) == 0 {
		line("No members yet.")
	} else {
		writeTextTable(b, v.memberTable(), width)
	}
	if v.Unlisted > 0 {
		line("%s more nodes are not listed because no chain on this agent uses them.", formatCount(uint64(v.Unlisted)))
	}
	if v.Omitted > 0 {
		line("%s more rows are not shown.", formatCount(uint64(v.Omitted)))
	}
	if len(v.AllFarms) > 0 {
		fmt.Fprintln(b)
		writeTextTable(b, v.trafficTable(), width)
	}
	if len(v.Farms) > 0 {
		fmt.Fprintln(b)
		writeTextTable(b, v.farmTable(), width)
	}
	if v.MoreFarms > 0 {
		line("%s more farms are not shown.", formatCount(uint64(v.MoreFarms)))
	}
	if len(v.Routes) > 0 {
		fmt.Fprintln(b)
		writeTextTable(b, v.routeTable(), width)
	}
	return b.Flush()
}

// textTable is a table before layout. Each row has one cell per column.
type textTable struct {
	columns []textColumn
	rows    [][]string
}

func (v *View) memberTable() textTable {
	has := map[string]bool{"KEY": v.Keys != nil}
	for _, r := range v.Rows {
		has["ZONE, LABELS"] = has["ZONE, LABELS"] || r.zoneAndLabelsCell() != ""
		has["VERSION"] = has["VERSION"] || r.versionLabel() != ""
		has["FLAGS"] = has["FLAGS"] || r.flagsCell() != ""
		has["PUSHED"] = has["PUSHED"] || len(r.Stats) > 0
	}
	g := textTable{columns: memberColumns()}
	for _, title := range []string{"VERSION", "KEY", "FLAGS", "PUSHED", "ZONE, LABELS"} {
		if !has[title] {
			g.columns = slices.DeleteFunc(g.columns, func(c textColumn) bool { return c.title == title })
		}
	}
	for _, r := range v.Rows {
		cells := make([]string, len(g.columns))
		for i, c := range g.columns {
			cells[i] = sanitize(c.cell(v, r))
			if c.title != "REASON" && c.title != "PUSHED" {
				cells[i] = truncate(cells[i], maxCellWidth)
			}
		}
		g.rows = append(g.rows, cells)
	}
	return g
}

func (v *View) routeTable() textTable {
	g := textTable{columns: []textColumn{
		{title: "ROUTE"},
		{title: "FARM", dropPriority: 1},
		{title: "CANDIDATES", alignRight: true, dropPriority: 1},
		{title: "REQUESTS", alignRight: true, dropPriority: 2},
		{title: "NO MEMBER", alignRight: true, dropPriority: 3},
		{title: "FALLBACK", dropPriority: 4},
		{title: "K", alignRight: true, dropPriority: 5},
		{title: "CHAIN", dropPriority: 6},
	}}
	for _, r := range v.Routes {
		candidates := fmt.Sprintf("%d of %d", r.Candidates, r.Members)
		if r.Farm == "" { // the agent itself responds
			r.Farm, candidates = missingValue, missingValue
		}
		g.rows = append(g.rows, []string{
			truncate(sanitize(r.Name), maxCellWidth), truncate(sanitize(r.farmLabel()), maxCellWidth), candidates,
			formatCount(r.Requests), formatCount(r.Empty), sanitize(orMissing(r.WhenEmpty)), r.requestsPerBeatText(), sanitize(strings.Join(r.Chain, ", ")),
		})
	}
	return g
}

// writeTextTable writes g without the columns that do not fit. It prefers to truncate the last one.
func writeTextTable(b *bufio.Writer, g textTable, width int) {
	widths := make([]int, len(g.columns))
	for i, c := range g.columns {
		widths[i] = utf8.RuneCountInString(c.title)
		for _, r := range g.rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(r[i]))
		}
	}
	shown := fitColumns(g.columns, widths, width)
	titles := make([]string, len(g.columns))
	for i, c := range g.columns {
		titles[i] = c.title
	}
	for _, cells := range append([][]string{titles}, g.rows...) {
		var l strings.Builder
		for i, cell := range cells {
			if !shown[i] {
				continue
			}
			if l.Len() > 0 {
				l.WriteString("  ")
			}
			pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
			if g.columns[i].alignRight {
				l.WriteString(pad + cell)
			} else {
				l.WriteString(cell + pad)
			}
		}
		fmt.Fprintln(b, truncate(strings.TrimRight(l.String(), " "), width))
	}
}

// fitColumns reports which columns fit in width.
func fitColumns(columns []textColumn, widths []int, width int) []bool {
	shown := make([]bool, len(columns))
	need := -2
	for i := range shown {
		shown[i] = true
		need += 2 + widths[i]
	}
	last := len(columns) - 1 // the last column can be truncated to minLastWidth
	const minLastWidth = 12
	need -= max(0, widths[last]-minLastWidth)
	for width > 0 && need > width {
		worst := -1
		for i, c := range columns {
			if shown[i] && c.dropPriority > 0 && (worst < 0 || c.dropPriority > columns[worst].dropPriority) {
				worst = i
			}
		}
		if worst < 0 {
			break // the lines will be truncated
		}
		shown[worst] = false
		need -= 2 + widths[worst]
		if worst == last {
			need += max(0, widths[last]-minLastWidth)
		}
	}
	return shown
}

// writeWrapped writes text wrapped at width, indenting continuation lines. 0 disables wrapping.
func writeWrapped(b *bufio.Writer, text string, width int) {
	const indent = "    "
	writeLine := func(line string) {
		if !strings.Contains(line, "://") {
			line = truncate(line, width)
		}
		fmt.Fprintln(b, line)
	}
	l, n := "", 0 // the current line and its length in characters
	for word := range strings.SplitSeq(text, " ") {
		if !strings.Contains(word, "://") { // a link is useless unless it is whole
			word = truncate(word, max(0, width-len(indent)))
		}
		w := utf8.RuneCountInString(word)
		if width > 0 && n > len(indent) && n+1+w > width {
			writeLine(l)
			l, n = indent+word, len(indent)+w
			continue
		}
		if n > 0 {
			l, n = l+" ", n+1
		}
		l, n = l+word, n+w
	}
	writeLine(l)
}

// truncate shortens s to width characters, ending in an ellipsis. 0 means unlimited.
func truncate(s string, width int) string {
	if width <= 0 || utf8.RuneCountInString(s) <= width {
		return s
	}
	return string([]rune(s)[:width-1]) + "…"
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

// nameCell returns the name with a tag such as "(self)" or "(physical)".
func (r Row) nameCell() string {
	switch {
	case r.Self:
		return truncate(r.Name, maxCellWidth-7) + " (self)"
	case r.Physical:
		return truncate(r.Name, maxCellWidth-11) + " (physical)"
	case r.Untrusted:
		return truncate(r.Name, maxCellWidth-12) + " (untrusted)"
	case r.Direct:
		return truncate(r.Name, maxCellWidth-9) + " (direct)"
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

// writeVerdict writes the verdict and its causes. Views from older agents have none.
func (v *View) writeVerdict(b *bufio.Writer, width int) {
	if v.Verdict.Text == "" {
		return
	}
	writeWrapped(b, sanitize(v.Verdict.Text), width)
	for _, c := range v.Verdict.Causes {
		when := formatSince(c.Since, v.Now)
		if !c.Until.IsZero() {
			when = "ended at " + formatTimeOfDay(c.Until, v.Now)
		}
		writeWrapped(b, sanitize(fmt.Sprintf("- %s: %s (%s)", cmp.Or(c.subjectText(), v.Agent.Name), c.What, when)), width)
	}
	errors := formatRate(v.Errors) + " errors/s"
	if !v.ErrorFree.IsZero() {
		errors = "no errors " + formatSince(v.ErrorFree, v.Now)
	}
	writeWrapped(b, fmt.Sprintf("%s requests/s at %s, %s", formatRate(v.Rate), pluralize(v.Fronts, "load balancer"), errors), width)
	fmt.Fprintln(b)
}

// trafficTable shows the client traffic of each farm.
func (v *View) trafficTable() textTable {
	g := textTable{columns: []textColumn{
		{title: "TRAFFIC TO"},
		{title: "REQUESTS/S", alignRight: true, dropPriority: 2},
		{title: "ERRORS/S", alignRight: true},
		{title: "P50", alignRight: true, dropPriority: 5},
		{title: "P99", alignRight: true, dropPriority: 3},
		{title: "AVAILABLE", alignRight: true, dropPriority: 1},
		{title: "BUSY", alignRight: true, dropPriority: 6},
		{title: "SPARE", alignRight: true, dropPriority: 4},
	}}
	for _, f := range v.AllFarms {
		busy, spare := missingValue, missingValue
		if f.Busy != nil {
			busy = formatPercent(*f.Busy)
		}
		if f.Spare != nil {
			spare = strconv.Itoa(*f.Spare)
		}
		g.rows = append(g.rows, []string{
			truncate(sanitize(f.Name), maxCellWidth), formatRate(f.Rate), formatRate(f.Errors), formatLatency(f.P50), formatLatency(f.P99), fmt.Sprintf("%d of %d", f.CanServe, f.Members), busy, spare,
		})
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
	for _, f := range v.Findings {
		fmt.Fprintln(b, truncate("finding: "+sanitize(f.Text), width))
	}
	for _, g := range []textTable{v.trafficTable(), v.timelineTable(width)} {
		if len(g.rows) > 0 {
			fmt.Fprintln(b)
			writeTextTable(b, g, width)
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
		seconds = min(max(width-76, 10), timelineSeconds)
	}
	g := textTable{columns: []textColumn{
		{title: "MEMBER"},
		{title: "FARM", dropPriority: 2},
		{title: "STATE"},
		{title: fmt.Sprintf("LAST %d S", seconds), alignRight: true, dropPriority: 1},
		{title: "BUSY", alignRight: true, dropPriority: 6},
		{title: "REQ/S", alignRight: true, dropPriority: 4},
		{title: "ERR/S", alignRight: true, dropPriority: 5},
		{title: "REASON", dropPriority: 3},
	}}
	rows := slices.SortedStableFunc(slices.Values(v.Rows), func(a, b Row) int {
		return cmp.Or(b.Condition.ignoringFull().severity()-a.Condition.ignoringFull().severity(), cmp.Compare(a.Farm, b.Farm), compareNatural(a.Name, b.Name))
	})
	tenths := []rune("▁▂▂▃▄▅▅▆▇█")
	for _, r := range rows {
		strip := strings.Map(func(c rune) rune {
			if '0' <= c && c <= '9' {
				return tenths[c-'0']
			}
			return c
		}, r.Beats[max(0, len(r.Beats)-seconds):])
		g.rows = append(g.rows, sanitizeAll([]string{r.nameCell(), orMissing(r.Farm), r.stateLabel(), strip, r.utilizationCell(), formatRate(r.Rate), formatRate(r.Errors), r.Why}))
	}
	return g
}

// Line formats the event as one terminal line, with its duration as of now.
func (e Event) Line(now time.Time) string {
	text := e.At.Format(time.DateTime) + "  " + strings.TrimSpace(strings.Trim(e.Farm+"/"+e.Member, "/")+" "+e.State+" "+parenthesize(e.durationText(now)))
	if e.Why != "" {
		text += ": " + e.Why
	}
	if e.Who != "" {
		text += ", by " + e.Who
	}
	return sanitize(text)
}
