package page

import (
	"cmp"
	"fmt"
	"html/template"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
)

// memberAttribute is an item in a member's details and, if it has a key, a table column.
type memberAttribute struct {
	key, title string
	text       func(status.Row) string   // returns "" or tabular.Missing if unknown
	sortValue  func(*status.Row) float64 // sorted descending; if nil, the text is sorted
}

// memberAttributes lists all attributes, name and state first.
func memberAttributes(v *status.View) []memberAttribute {
	host := func(key, title string, value func(*status.Host) float64, text func(float64) string) memberAttribute {
		return memberAttribute{
			key, title, func(r status.Row) string {
				return cell.HostCell(r, func(h *status.Host) string { return text(value(h)) })
			},
			func(r *status.Row) float64 { return value(cmp.Or(cell.TrustedHost(*r), &zeroHost)) },
		}
	}
	current := func(key, title string, value func(*status.Host) float64, text func(*status.Host) string) memberAttribute {
		return memberAttribute{key, title, func(r status.Row) string { return cell.CurrentCell(r, text) }, func(r *status.Row) float64 {
			if h := cell.CurrentHost(*r); h != nil {
				return value(h)
			}
			return -1
		}}
	}
	service := func(value func(*status.Service) float64) func(*status.Row) float64 {
		return func(r *status.Row) float64 { return value(cmp.Or(r.Service, &zeroService)) }
	}
	own := func(key, title string, value func(*status.Row) float64, text func(float64) string) memberAttribute {
		return memberAttribute{key, title, func(r status.Row) string {
			if r.Farm == "" {
				return tabular.Missing
			}
			return text(value(&r))
		}, value}
	}
	bytes := func(b float64) string { return cell.FormatBytes(uint64(b)) }
	all := []memberAttribute{
		{"name", "Member", func(r status.Row) string { return r.Name }, nil},
		{"state", "State", cell.StateLabel, func(r *status.Row) float64 { return float64(cell.Severity(r.Condition)) }},
		{"farm", "Farm", func(r status.Row) string { return r.Farm }, nil},
		current("load", "Load", func(h *status.Host) float64 { return h.Load }, cell.LoadText),
		current("cpu", "CPU", (*status.Host).CPUShare, cell.CPUText),
		current("memory", "Memory", cell.MemoryUsed, cell.MemoryText),
		{"age", "Last heard", cell.AgeCell, func(r *status.Row) float64 { return *cmp.Or(r.UpdateAge, &cmp.Or(r.Host, &zeroHost).Age) }},
		{"busy", "Busy", cell.UtilizationCell, func(r *status.Row) float64 { return *cmp.Or(r.Busy, new(-1.0)) }},
		own("requests", "Requests/s", func(r *status.Row) float64 { return r.Rate }, status.FormatRate),
		own("errors", "Errors/s", func(r *status.Row) float64 { return r.Errors }, status.FormatRate),
		own("latency", "Mean latency", func(r *status.Row) float64 { return r.Latency }, status.FormatLatency),
		own("p50", "p50", func(r *status.Row) float64 { return r.P50 }, status.FormatLatency),
		own("p99", "p99", func(r *status.Row) float64 { return r.P99 }, status.FormatLatency),
		{"zone", "Zone", func(r status.Row) string { return r.Zone }, nil},
		{"candidate", "Candidate", cell.CandidateCell, nil},
		{"address", "Address", func(r status.Row) string { return r.Address }, nil},
		host("mem", "Total mem", func(h *status.Host) float64 { return float64(h.MemTotal) }, bytes),
		host("avail", "Avail mem", func(h *status.Host) float64 { return float64(h.MemAvailable) }, bytes),
		{"workers", "Idle workers", cell.WorkersCell, service(func(s *status.Service) float64 { return float64(s.Idle) })},
		{"serve", "Mean time (served)", cell.ServeTimeCell, service(func(s *status.Service) float64 { return s.ServeTime })},
		{"speed", "CPU speed", cell.SpeedCell, func(r *status.Row) float64 { return cmp.Or(r.Host, &zeroHost).Speed }},
		host("cpus", "CPUs", func(h *status.Host) float64 { return float64(h.CPUs) }, cell.FormatStatValue),
		host("idle", "CPU idle", func(h *status.Host) float64 { return h.CPUIdle }, status.FormatPercent),
		{"flight", "In flight", cell.InFlightCell, func(r *status.Row) float64 { return float64(cell.RowInFlight(r)) }},
		{"share", "Sent from here", cell.RequestsCell, func(r *status.Row) float64 { return float64(r.Chosen) }},
		{title: "In flight from here", text: cell.OutstandingCell},
		{title: "Open requests", text: loadCell},
		{title: "Capacity", text: slotsCell},
		{title: "Agent", text: agentCell},
		{title: "Flags", text: cell.FlagsCell},
		{title: "Labels", text: func(r status.Row) string { r.Zone = ""; return cell.ZoneAndLabelsCell(r) }},
		{title: "Pushed statistics", text: cell.StatsCell},
	}
	if v.Keys != nil {
		all = append(all, memberAttribute{"key", "Key", cell.KeyCell, nil})
	}
	return all
}

// attributeHelp returns the explanations of the attributes whose titles do not say it all, by key.
func attributeHelp(v *status.View) map[string]string {
	return map[string]string{
		"load": cell.HelpLoad, "cpu": cell.HelpUsed, "memory": cell.HelpUsed,
		"candidate": cell.HelpCandidate, "busy": cell.HelpBusy, "age": cell.HelpAge, "workers": cell.HelpWorkers,
		"requests": cell.TrafficHelp(v), "errors": cell.TrafficHelp(v), "flight": cell.TrafficHelp(v),
		"latency": "time to response headers of about the last 20 requests from " + v.Agent.Name,
		"p50":     cell.LatencyHelp(v), "p99": cell.LatencyHelp(v),
		"serve": cell.HelpServeTime, "speed": cell.HelpSpeed, "share": cell.SentHelp(v),
	}
}

// legend explains the columns of the member table.
func (p page) legend() (entries []cell.LegendEntry) {
	help := attributeHelp(&p.cachedView.View)
	for _, a := range memberAttributes(&p.cachedView.View) {
		entries = cell.AddToLegend(entries, a.title, help[a.key])
	}
	return entries
}

// Read-only defaults for rows without a Host or Service.
var (
	zeroHost    status.Host
	zeroService status.Service
)

const rowsPerPage = 100

type htmlTable struct {
	Headers []columnHeader
	Rows    []tableRow
	Legend  []cell.LegendEntry
	Pages   []link // empty if there is only one page; the current page has no Href
}

type columnHeader struct {
	link
	SortOrder string // aria-sort value; empty if this is not the sort column
}

type tableRow struct {
	Row              *status.Row // not embedded, because templates resolve promoted fields slowly
	Href, StateLabel string
	IsSelected       bool
	Reason           string
	Cells            []string // the cells after name and state
}

// Table returns the selected page of the member table.
func (p page) Table() (t htmlTable) {
	columns := slices.DeleteFunc(memberAttributes(&p.cachedView.View), func(f memberAttribute) bool { return f.key == "" })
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
		l := tableRow{Row: r, Href: p.linkTo(r, to), IsSelected: p.Options.selects(r), StateLabel: cell.StateLabel(*r), Reason: cell.ReasonCell(*r), Cells: make([]string, 0, len(columns))}
		for _, c := range columns[2:] {
			l.Cells = append(l.Cells, cell.OrMissing(c.text(*r)))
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

func (f memberAttribute) compare(a, b *status.Row) (c int) {
	if f.sortValue != nil {
		c = cmp.Compare(f.sortValue(b), f.sortValue(a))
	} else {
		c = human.CompareNatural(f.text(*a), f.text(*b))
	}
	return cmp.Or(c, human.CompareNatural(a.Name, b.Name))
}

// paginate returns the rows of the selected page and links to all pages.
func (c pageOptions) paginate(rows []*status.Row) (_ []*status.Row, pages []link) {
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
	status.Row
	StateLabel     string
	Reason         string
	Attributes     [][3]string // title, value and explanation
	MoreAttributes int
}

// mainAttributes has the keys of the attributes that the details show unasked.
var mainAttributes = []string{"busy", "requests", "errors", "p50", "p99", "memory", "address"}

// TimeAxis returns the times at both ends of a chart that covers so many seconds.
func (p page) TimeAxis(seconds int) [2]string {
	return [2]string{cell.FormatTimeOfDay(p.Now.Add(-time.Duration(seconds)*time.Second), p.Now), cell.FormatTimeOfDay(p.Now, p.Now)}
}

// Details returns the details of the selected member, one entry per farm that it serves.
func (p page) Details() truncatedList[memberDetails] {
	var all []memberDetails
	help := attributeHelp(&p.cachedView.View)
	for i := range p.Rows {
		if !p.Options.selects(&p.Rows[i]) {
			continue
		}
		d := memberDetails{Row: p.Rows[i], StateLabel: cell.StateLabel(p.Rows[i]), Reason: cell.ReasonCell(p.Rows[i])}
		for _, f := range memberAttributes(&p.cachedView.View)[2:] {
			switch text := cell.OrMissing(f.text(d.Row)); {
			case text == tabular.Missing:
			case p.Options.ExpandedList == "values" || slices.Contains(mainAttributes, f.key):
				d.Attributes = append(d.Attributes, [3]string{f.title, text, help[f.key]})
			default:
				d.MoreAttributes++
			}
		}
		all = append(all, d)
	}
	slices.SortStableFunc(all, func(a, b memberDetails) int {
		return cell.Severity(b.Condition.IgnoringFull()) - cell.Severity(a.Condition.IgnoringFull())
	})
	return truncateList(all, 3, p.Options, "details")
}

func loadCell(r status.Row) string {
	if r.Farm == "" {
		return tabular.Missing
	}
	return fmt.Sprintf("%d active, %d streams, %d queued", r.Active, r.Streams, r.Queued)
}

// slotsCell describes the member's capacity.
func slotsCell(r status.Row) string {
	switch s := r.Service; {
	case s != nil && s.Mu > 0 && s.Learned:
		return cell.FormatStatValue(s.Slots) + " requests at once (learned), " + status.FormatRate(s.Slots*s.Mu) + "/s"
	case s != nil && s.Mu > 0:
		return cell.FormatStatValue(s.Slots) + " requests at once, " + status.FormatRate(s.Slots*s.Mu) + "/s"
	case s != nil:
		return cell.FormatStatValue(cmp.Or(s.Slots, 1)) + " requests at once"
	case r.Capacity > 0:
		return cell.FormatStatValue(r.Capacity) + " requests at once"
	case r.Physical:
		return "not configured"
	}
	return tabular.Missing
}

func agentCell(r status.Row) string {
	switch {
	case r.Physical:
		return "none (static server)"
	case r.Untrusted:
		return "none (mod_heartbeat, untrusted)"
	case r.Direct && !r.WatchOnly:
		return "direct (only sends beats)"
	case r.Self:
		return "this node"
	}
	return r.Version
}

// suggestedCommands returns commands that an operator can paste. The page itself is read-only,
// because it shares its origin with the site, whose scripts could do anything that it can.
func suggestedCommands(r status.Row) []string {
	switch s := r.Standing; {
	case r.Farm == "", r.Untrusted, !human.IsPlainName(r.Name), r.State == status.Stale, r.State == status.Left:
		return nil
	case s != nil && (s.Off || s.Drain):
		return []string{"backhand set " + r.Name + " on"}
	case s != nil:
		return []string{"backhand set " + r.Name + " drain", "backhand set " + r.Name + " off"}
	case r.State == status.Draining:
		return []string{"backhand undrain " + r.Name}
	}
	if r.Condition == status.Failing {
		return []string{"backhand errors", "backhand drain " + r.Name + " --wait"}
	}
	return []string{"backhand drain " + r.Name + " --wait"}
}
