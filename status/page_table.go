package status

import (
	"cmp"
	"fmt"
	"html/template"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// memberAttribute is an item in a member's details and, if it has a key, a table column.
type memberAttribute struct {
	key, title string
	text       func(Row) string   // returns "" or tabular.Missing if unknown
	sortValue  func(*Row) float64 // sorted descending; if nil, the text is sorted
}

// memberAttributes lists all attributes, name and state first.
func (v *View) memberAttributes() []memberAttribute {
	host := func(key, title string, value func(*Host) float64, text func(float64) string) memberAttribute {
		return memberAttribute{
			key, title, func(r Row) string { return r.hostCell(func(h *Host) string { return text(value(h)) }) },
			func(r *Row) float64 { return value(cmp.Or(r.trustedHost(), &zeroHost)) },
		}
	}
	current := func(key, title string, value func(*Host) float64, text func(*Host) string) memberAttribute {
		return memberAttribute{key, title, func(r Row) string { return r.currentCell(text) }, func(r *Row) float64 {
			if h := r.currentHost(); h != nil {
				return value(h)
			}
			return -1
		}}
	}
	service := func(value func(*Service) float64) func(*Row) float64 {
		return func(r *Row) float64 { return value(cmp.Or(r.Service, &zeroService)) }
	}
	own := func(key, title string, value func(*Row) float64, text func(float64) string) memberAttribute {
		return memberAttribute{key, title, func(r Row) string {
			if r.Farm == "" {
				return tabular.Missing
			}
			return text(value(&r))
		}, value}
	}
	bytes := func(b float64) string { return formatBytes(uint64(b)) }
	all := []memberAttribute{
		{"name", "Member", func(r Row) string { return r.Name }, nil},
		{"state", "State", Row.stateLabel, func(r *Row) float64 { return float64(r.Condition.severity()) }},
		{"farm", "Farm", func(r Row) string { return r.Farm }, nil},
		current("load", "Load", func(h *Host) float64 { return h.Load }, (*Host).loadText),
		current("cpu", "CPU", (*Host).cpuUsed, (*Host).cpuText),
		current("memory", "Memory", (*Host).memoryUsed, (*Host).memoryText),
		{"age", "Last heard", Row.ageCell, func(r *Row) float64 { return *cmp.Or(r.UpdateAge, &cmp.Or(r.Host, &zeroHost).Age) }},
		{"busy", "Busy", Row.utilizationCell, func(r *Row) float64 { return *cmp.Or(r.Busy, new(-1.0)) }},
		own("requests", "Requests/s", func(r *Row) float64 { return r.Rate }, formatRate),
		own("errors", "Errors/s", func(r *Row) float64 { return r.Errors }, formatRate),
		own("latency", "Mean latency", func(r *Row) float64 { return r.Latency }, formatLatency),
		own("p50", "p50", func(r *Row) float64 { return r.P50 }, formatLatency),
		own("p99", "p99", func(r *Row) float64 { return r.P99 }, formatLatency),
		{"zone", "Zone", func(r Row) string { return r.Zone }, nil},
		{"candidate", "Candidate", Row.candidateCell, nil},
		{"address", "Address", func(r Row) string { return r.Address }, nil},
		host("mem", "Total mem", func(h *Host) float64 { return float64(h.MemTotal) }, bytes),
		host("avail", "Avail mem", func(h *Host) float64 { return float64(h.MemAvailable) }, bytes),
		{"workers", "Idle workers", Row.workersCell, service(func(s *Service) float64 { return float64(s.Idle) })},
		{"serve", "Mean time (served)", Row.serveTimeCell, service(func(s *Service) float64 { return s.ServeTime })},
		{"speed", "CPU speed", Row.speedCell, func(r *Row) float64 { return cmp.Or(r.Host, &zeroHost).Speed }},
		host("cpus", "CPUs", func(h *Host) float64 { return float64(h.CPUs) }, formatStatValue),
		host("idle", "CPU idle", func(h *Host) float64 { return h.CPUIdle }, formatPercent),
		{"flight", "In flight", Row.inFlightCell, func(r *Row) float64 { return float64(r.inFlight()) }},
		{"share", "Sent from here", Row.requestsCell, func(r *Row) float64 { return float64(r.Chosen) }},
		{title: "In flight from here", text: Row.outstandingCell},
		{title: "Open requests", text: Row.loadCell},
		{title: "Capacity", text: Row.slotsCell},
		{title: "Agent", text: Row.agentCell},
		{title: "Flags", text: Row.flagsCell},
		{title: "Labels", text: func(r Row) string { r.Zone = ""; return r.zoneAndLabelsCell() }},
		{title: "Pushed statistics", text: Row.statsCell},
	}
	if v.Keys != nil {
		all = append(all, memberAttribute{"key", "Key", Row.keyCell, nil})
	}
	return all
}

// attributeHelp returns the explanations of the attributes whose titles do not say it all, by key.
func (v *View) attributeHelp() map[string]string {
	return map[string]string{
		"load": helpLoad, "cpu": helpUsed, "memory": helpUsed,
		"candidate": helpCandidate, "busy": helpBusy, "age": helpAge, "workers": helpWorkers,
		"requests": v.trafficHelp(), "errors": v.trafficHelp(), "flight": v.trafficHelp(),
		"latency": "time to response headers of about the last 20 requests from " + v.Agent.Name,
		"p50":     v.latencyHelp(), "p99": v.latencyHelp(),
		"serve": helpServeTime, "speed": helpSpeed, "share": v.sentHelp(),
	}
}

// legend explains the columns of the member table.
func (p page) legend() (entries []legendEntry) {
	help := p.attributeHelp()
	for _, a := range p.memberAttributes() {
		entries = addToLegend(entries, a.title, help[a.key])
	}
	return entries
}

// Read-only defaults for rows without a Host or Service.
var (
	zeroHost    Host
	zeroService Service
)

const rowsPerPage = 100

type htmlTable struct {
	Headers []columnHeader
	Rows    []tableRow
	Legend  []legendEntry
	Pages   []link // empty if there is only one page; the current page has no Href
}

type columnHeader struct {
	link
	SortOrder string // aria-sort value; empty if this is not the sort column
}

type tableRow struct {
	Row              *Row // not embedded, because templates resolve promoted fields slowly
	Href, StateLabel string
	Reason           string
	Cells            []string // the cells after name and state
}

// Table returns the selected page of the member table.
func (p page) Table() (t htmlTable) {
	columns := slices.DeleteFunc(p.memberAttributes(), func(f memberAttribute) bool { return f.key == "" })
	key, reverse := strings.CutPrefix(p.Options.Sort, "-")
	by := columns[1]
	if i := slices.IndexFunc(columns, func(f memberAttribute) bool { return f.key == key }); i >= 0 {
		by = columns[i]
	}
	for _, c := range columns {
		h, next := columnHeader{}, c.key
		if c.key == by.key {
			h.SortOrder = "descending"
			if reverse == (by.sortValue != nil) {
				h.SortOrder = "ascending"
			}
			if !reverse {
				next = "-" + next
			}
		}
		h.link = link{c.title, p.Options.LinkWith("sort", next)}
		t.Headers = append(t.Headers, h)
	}
	t.Legend = p.legend()
	rows := p.MatchingRows()
	slices.SortStableFunc(rows, by.compare)
	if reverse {
		slices.Reverse(rows)
	}
	rows, t.Pages = p.Options.paginate(rows)
	to := p.Options.memberLinkPrefix()
	for _, r := range rows {
		l := tableRow{Row: r, Href: to + url.QueryEscape(r.Name), StateLabel: r.stateLabel(), Reason: r.reasonCell(), Cells: make([]string, 0, len(columns))}
		for _, c := range columns[2:] {
			l.Cells = append(l.Cells, orMissing(c.text(*r)))
		}
		t.Rows = append(t.Rows, l)
	}
	return t
}

// renderCells returns escaped td elements. A template action per cell would dominate the rendering
// time.
func renderCells(texts []string) template.HTML {
	var b strings.Builder
	for _, text := range texts {
		b.WriteString("<td>")
		b.WriteString(template.HTMLEscapeString(text))
	}
	return template.HTML(b.String())
}

func (f memberAttribute) compare(a, b *Row) (c int) {
	if f.sortValue != nil {
		c = cmp.Compare(f.sortValue(b), f.sortValue(a))
	} else {
		c = human.CompareNatural(f.text(*a), f.text(*b))
	}
	return cmp.Or(c, human.CompareNatural(a.Name, b.Name))
}

// paginate returns the rows of the selected page and links to all pages.
func (c pageOptions) paginate(rows []*Row) (_ []*Row, pages []link) {
	if len(rows) <= rowsPerPage {
		return rows, nil
	}
	all := slices.Collect(slices.Chunk(rows, rowsPerPage))
	for i, part := range all {
		pages = append(pages, link{strconv.Itoa(i*rowsPerPage+1) + "–" + strconv.Itoa(i*rowsPerPage+len(part)), c.LinkWith("page", strconv.Itoa(i+1))})
	}
	n, _ := strconv.Atoi(c.TablePage) // an invalid number selects the first page
	n = min(max(n, 1), len(all))
	pages[n-1].Href = ""
	return all[n-1], pages
}

type memberDetails struct {
	Row
	StateLabel string
	Reason     string
	LoadCharts []chart
	Attributes [][3]string // title, value and explanation
}

// Details returns the details of the selected member, one entry per farm that it serves.
func (p page) Details() truncatedList[memberDetails] {
	var all []memberDetails
	help := p.attributeHelp()
	for i := range p.Rows {
		if p.Rows[i].Name != p.Options.Member {
			continue
		}
		d := memberDetails{Row: p.Rows[i], StateLabel: p.Rows[i].stateLabel(), Reason: p.Rows[i].reasonCell()}
		if h := d.trustedHost(); h != nil {
			d.LoadCharts = loadCharts(p.history.loadPoints(d.ID), h.CPUs)
		}
		for _, f := range p.memberAttributes()[2:] {
			if text := orMissing(f.text(d.Row)); text != tabular.Missing {
				d.Attributes = append(d.Attributes, [3]string{f.title, text, help[f.key]})
			}
		}
		all = append(all, d)
	}
	slices.SortStableFunc(all, func(a, b memberDetails) int {
		return b.Condition.ignoringFull().severity() - a.Condition.ignoringFull().severity()
	})
	return truncateList(all, 3, p.Options, "details")
}

func (r Row) utilizationCell() string {
	if r.Busy == nil || r.Condition == Lost {
		return tabular.Missing
	}
	return formatPercent(*r.Busy)
}

func (r Row) loadCell() string {
	if r.Farm == "" {
		return tabular.Missing
	}
	return fmt.Sprintf("%d active, %d streams, %d queued", r.Active, r.Streams, r.Queued)
}

// slotsCell describes the member's capacity.
func (r Row) slotsCell() string {
	switch s := r.Service; {
	case s != nil && s.Mu > 0 && s.Learned:
		return formatStatValue(s.Slots) + " requests at once (learned), " + formatRate(s.Slots*s.Mu) + "/s"
	case s != nil && s.Mu > 0:
		return formatStatValue(s.Slots) + " requests at once, " + formatRate(s.Slots*s.Mu) + "/s"
	case s != nil:
		return formatStatValue(cmp.Or(s.Slots, 1)) + " requests at once"
	case r.Capacity > 0:
		return formatStatValue(r.Capacity) + " requests at once"
	case r.Physical:
		return "not configured"
	}
	return tabular.Missing
}

func (r Row) agentCell() string {
	switch {
	case r.Physical:
		return "none (static server)"
	case r.Untrusted:
		return "none (mod_heartbeat, untrusted)"
	case r.Direct:
		return "direct (only sends beats)"
	case r.Self:
		return "this node"
	}
	return r.Version
}

// suggestedCommands returns commands that an operator can paste. The page itself is read-only,
// because it shares its origin with the site, whose scripts could do anything that it can.
func (r Row) suggestedCommands() []string {
	switch s := r.Standing; {
	case r.Farm == "", r.Untrusted, !human.IsPlainName(r.Name), r.State == Stale, r.State == Left:
		return nil
	case s != nil && (s.Off || s.Drain):
		return []string{"backhand set " + r.Name + " on"}
	case s != nil:
		return []string{"backhand set " + r.Name + " drain", "backhand set " + r.Name + " off"}
	case r.State == Draining:
		return []string{"backhand undrain " + r.Name}
	}
	return []string{"backhand drain " + r.Name + " --wait"}
}
