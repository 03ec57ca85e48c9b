package status

import (
	"cmp"
	"fmt"
	"html/template"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// fact is something that the page tells of a member: in its details and, if it has a key, as a column of the table.
type fact struct {
	key, title string
	text       func(Row) string   // "" or none: nothing is known
	figure     func(*Row) float64 // by which it is sorted, the greatest first; nil: by its text
}

// facts begin with name and state. From Age to CPU idle they are those of mod_backhand's page.
func (v *View) facts() []fact {
	host := func(key, title string, figure func(*Host) float64, text func(float64) string) fact {
		return fact{
			key, title, func(r Row) string { return r.hostCell(func(h *Host) string { return text(figure(h)) }) },
			func(r *Row) float64 { return figure(cmp.Or(r.figures(), &noHost)) },
		}
	}
	service := func(figure func(*Service) float64) func(*Row) float64 {
		return func(r *Row) float64 { return figure(cmp.Or(r.Service, &noService)) }
	}
	own := func(key, title string, figure func(*Row) float64, text func(float64) string) fact {
		return fact{key, title, func(r Row) string {
			if r.Farm == "" {
				return none
			}
			return text(figure(&r))
		}, figure}
	}
	bytes := func(b float64) string { return memory(uint64(b)) }
	all := []fact{
		{"name", "Member", func(r Row) string { return r.Name }, nil},
		{"state", "State", Row.word, func(r *Row) float64 { return float64(r.Condition.rank()) }},
		{"farm", "Farm", func(r Row) string { return r.Farm }, nil},
		{"zone", "Zone", func(r Row) string { return r.Zone }, nil},
		{"candidate", "Candidate", Row.choice, nil},
		{"busy", "Busy", Row.busy, func(r *Row) float64 { return *cmp.Or(r.Busy, new(-1.0)) }},
		own("requests", "Requests/s", func(r *Row) float64 { return r.Rate }, rate),
		own("errors", "Errors/s", func(r *Row) float64 { return r.Errors }, rate),
		own("latency", "Latency", func(r *Row) float64 { return r.Latency }, wait),
		{"age", "Age", Row.age, func(r *Row) float64 { return *cmp.Or(r.UpdateAge, &cmp.Or(r.Host, &noHost).Age) }},
		{"address", "Address", func(r Row) string { return r.Address }, nil},
		host("mem", "Total mem", func(h *Host) float64 { return float64(h.MemTotal) }, bytes),
		host("avail", "Avail mem", func(h *Host) float64 { return float64(h.MemAvailable) }, bytes),
		{"workers", "Ready/total", Row.workers, service(func(s *Service) float64 { return float64(s.Idle) })},
		{"serve", "~ms/req [#req]", Row.serveTime, service(func(s *Service) float64 { return s.ServeTime })},
		{"speed", "Speed", Row.speed, func(r *Row) float64 { return cmp.Or(r.Host, &noHost).Speed }},
		host("cpus", "CPUs", func(h *Host) float64 { return float64(h.CPUs) }, plain),
		host("load", "Load/HWM", func(h *Host) float64 { return h.Load }, func(l float64) string { return ratio(l) + "/" + highWater(v.HighWater) }),
		host("idle", "CPU idle", func(h *Host) float64 { return h.CPUIdle }, percent),
		{"flight", "In flight", Row.inFlight, service(func(s *Service) float64 { return float64(s.InFlight) })},
		{"share", "Sent from here", Row.requests, func(r *Row) float64 { return float64(r.Chosen) }},
		{title: "In flight from here", text: Row.fromHere},
		{title: "Load", text: Row.load},
		{title: "Slots", text: Row.size},
		{title: "Agent", text: Row.agent},
		{title: "Flags", text: Row.standing},
		{title: "Labels", text: func(r Row) string { r.Zone = ""; return r.place() }},
		{title: "Pushed statistics", text: Row.pushed},
	}
	if v.Keys != nil {
		all = append(all, fact{"key", "Key", Row.seal, nil})
	}
	return all
}

// Of rows that have none. Never written.
var (
	noHost    Host
	noService Service
)

// tableRows is how many rows the table has at a time.
const tableRows = 100

type table struct {
	Heads []head
	Lines []line
	Pages []link // none if there is but one; that which is shown leads nowhere
}

type head struct {
	link
	Sorted string // as aria-sort has it; "" if the table is sorted by another
}

type line struct {
	Row      *Row // not embedded: templates are slow to find such fields
	To, Word string
	Cells    []string // behind name and state
}

// Table is the page of the table that was chosen.
func (p page) Table() (t table) {
	columns := slices.DeleteFunc(p.facts(), func(f fact) bool { return f.key == "" })
	key, back := strings.CutPrefix(p.Choice.Sort, "-")
	by := columns[1]
	if i := slices.IndexFunc(columns, func(f fact) bool { return f.key == key }); i >= 0 {
		by = columns[i]
	}
	for _, c := range columns {
		h, next := head{}, c.key
		if c.key == by.key {
			if h.Sorted = "descending"; back == (by.figure != nil) {
				h.Sorted = "ascending"
			}
			if !back {
				next = "-" + next
			}
		}
		h.link = link{c.title, p.Choice.With("sort", next)}
		t.Heads = append(t.Heads, h)
	}
	rows := p.Found()
	slices.SortStableFunc(rows, by.compare)
	if back {
		slices.Reverse(rows)
	}
	rows, t.Pages = p.Choice.leaf(rows)
	to := p.Choice.toMember()
	for _, r := range rows {
		l := line{Row: r, To: to + url.QueryEscape(r.Name), Word: r.word(), Cells: make([]string, 0, len(columns))}
		for _, c := range columns[2:] {
			l.Cells = append(l.Cells, orNone(c.text(*r)))
		}
		t.Lines = append(t.Lines, l)
	}
	return t
}

// cells writes texts as cells of a row, escaped. An action for each of two thousand cells would be most of what the table costs.
func cells(texts []string) template.HTML {
	var b strings.Builder
	for _, text := range texts {
		b.WriteString("<td>")
		b.WriteString(template.HTMLEscapeString(text))
	}
	return template.HTML(b.String())
}

func (f fact) compare(a, b *Row) (c int) {
	if f.figure != nil {
		c = cmp.Compare(f.figure(b), f.figure(a))
	} else {
		c = byNumbers(f.text(*a), f.text(*b))
	}
	return cmp.Or(c, byNumbers(a.Name, b.Name))
}

// leaf returns the rows of the page that was chosen, and links to all pages.
func (c choice) leaf(rows []*Row) (_ []*Row, pages []link) {
	if len(rows) <= tableRows {
		return rows, nil
	}
	all := slices.Collect(slices.Chunk(rows, tableRows))
	for i, part := range all {
		pages = append(pages, link{strconv.Itoa(i*tableRows+1) + "–" + strconv.Itoa(i*tableRows+len(part)), c.With("page", strconv.Itoa(i+1))})
	}
	n, _ := strconv.Atoi(c.Page) // what is no number is the first
	n = min(max(n, 1), len(all))
	pages[n-1].To = ""
	return all[n-1], pages
}

// details are all that is known of a member.
type details struct {
	Row
	Word  string
	Facts [][2]string
}

// Details are those of the members of the name that was chosen: a node may serve several farms.
func (p page) Details() some[details] {
	var all []details
	for i := range p.Rows {
		if p.Rows[i].Name != p.Choice.Member {
			continue
		}
		d := details{Row: p.Rows[i], Word: p.Rows[i].word()}
		for _, f := range p.facts()[2:] {
			if text := orNone(f.text(d.Row)); text != none {
				d.Facts = append(d.Facts, [2]string{f.title, text})
			}
		}
		all = append(all, d)
	}
	slices.SortStableFunc(all, func(a, b details) int { return b.Condition.lasting().rank() - a.Condition.lasting().rank() })
	return firstOf(all, 3, p.Choice, "details")
}

func (r Row) busy() string {
	if r.Busy == nil || r.Condition == Lost {
		return none
	}
	return percent(*r.Busy)
}

func (r Row) load() string {
	if r.Farm == "" {
		return none
	}
	return fmt.Sprintf("%d active, %d streams, %d queued", r.Active, r.Streams, r.Queued)
}

// size says how much the member can do.
func (r Row) size() string {
	switch s := r.Service; {
	case s != nil && s.Mu > 0 && s.Learned:
		return plain(s.Slots) + " (learned), each serves " + rate(s.Mu) + "/s"
	case s != nil && s.Mu > 0:
		return plain(s.Slots) + ", each serves " + rate(s.Mu) + "/s"
	case s != nil, r.Capacity > 0:
		return plain(r.slots())
	case r.Physical:
		return "capacity is not configured"
	}
	return none
}

func (r Row) agent() string {
	switch {
	case r.Physical:
		return "none (physical)"
	case r.Untrusted:
		return "none (mod_heartbeat, untrusted)"
	case r.Direct:
		return "direct (only sends beats)"
	case r.Self:
		return "this node"
	}
	return r.Version
}

// plainWord is a name that means nothing to a shell, and is no flag and no pattern. Others are never offered for pasting.
var plainWord = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// commands are what an operator may want to do with the member. The page does nothing itself: it shares its origin with the site,
// whose scripts could do all that it can.
func (r Row) commands() []string {
	switch s := r.Standing; {
	case r.Farm == "", r.Untrusted, !plainWord.MatchString(r.Name), r.State == Stale, r.State == Left:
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
