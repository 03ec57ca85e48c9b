package page

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/text/human"
	"backhand/status"
	"backhand/status/internal/cell"
)

// mapHost is a host on the map, with the rows of its farms.
type mapHost struct {
	rows    []*status.Row // of the selected farms
	allRows []*status.Row
	metrics *status.Host // nil if the host announces none, or they are outdated

	Name, Href  string
	ID          string // of its element, which keeps the focus when hosts are sorted again
	IsSelected  bool
	ShortName   string // without the prefix and suffix that all web servers share
	Condition   status.Condition
	Tags        []string // such as "this host"
	Holds       []string // shared addresses
	FilteredOut bool     // excluded by the filter or search

	// Only web servers have the fields below.
	Version  string // of the application, if all of its farms have the same one
	Sites    truncatedList[hostSite]
	Share    string // of the requests in the flow; empty if there are none
	share    float64
	Sentence string // why it needs attention or gets few requests; mostly empty
}

// hostSite is the state of one farm on a host.
type hostSite struct {
	Name, Version string
	Condition     status.Condition
	State         string // empty while it is up
}

// maxHostSites is the number of sites that the map lists for a host, those with a problem first.
const maxHostSites = 3

// hostKey identifies a host. Static servers in several farms may share a name.
type hostKey struct{ name, id, address string }

func keyOf(r *status.Row) hostKey {
	if r.Physical {
		return hostKey{r.Name, r.ID, r.Address}
	}
	return hostKey{name: r.Name, id: r.ID}
}

// findSharedNames returns the names that several hosts have.
func findSharedNames(rows []status.Row) map[string]bool {
	first, shared := map[string]hostKey{}, map[string]bool{}
	for i := range rows {
		key := keyOf(&rows[i])
		if other, ok := first[key.name]; !ok {
			first[key.name] = key
		} else if other != key {
			shared[key.name] = true
		}
	}
	return shared
}

// linkTo returns the link to a host's details. prefix is from pageOptions.memberLinkPrefix.
func (p page) linkTo(r *status.Row, prefix string) string {
	href := prefix + url.QueryEscape(r.Name)
	if p.sharedNames[r.Name] {
		href += "&at=" + url.QueryEscape(r.Address)
	}
	return href
}

// groupByHost returns the hosts of the view's rows, sorted by zone and name.
func (p page) groupByHost() (hosts []*mapHost) {
	byKey, to := map[hostKey]*mapHost{}, p.Options.memberLinkPrefix()
	for i := range p.Rows {
		r := &p.Rows[i]
		key := keyOf(r)
		if byKey[key] == nil {
			byKey[key] = &mapHost{
				Name: r.Name, ShortName: r.Name, Href: p.linkTo(r, to), metrics: cell.CurrentHost(*r), IsSelected: p.Options.selects(r),
				ID: fmt.Sprintf("host-%x", crc32.ChecksumIEEE([]byte(key.name+" "+key.id+" "+key.address))),
			}
			hosts = append(hosts, byKey[key])
		}
		byKey[key].rows = append(byKey[key].rows, r)
	}
	for i := range p.cachedView.Rows {
		if r := &p.cachedView.Rows[i]; byKey[keyOf(r)] != nil {
			byKey[keyOf(r)].allRows = append(byKey[keyOf(r)].allRows, r)
		}
	}
	for _, h := range hosts {
		slices.SortStableFunc(h.rows, func(a, b *status.Row) int { return cell.Severity(b.Condition) - cell.Severity(a.Condition) })
		h.Condition = h.rows[0].Condition
		h.FilteredOut = !slices.ContainsFunc(h.rows, p.matchesRow)
	}
	slices.SortStableFunc(hosts, func(a, b *mapHost) int {
		return cmp.Or(cmp.Compare(a.rows[0].Zone, b.rows[0].Zone), human.CompareNatural(a.Name, b.Name))
	})
	return hosts
}

// isFront reports whether the host serves no farm.
func (h *mapHost) isFront() bool { return h.rows[0].Farm == "" }

// hasClients reports whether clients have recently sent requests to the host's agent.
func (h *mapHost) hasClients() bool {
	return h.metrics != nil && h.metrics.Dispatched > status.IdleRequestRate
}

func (h *mapHost) hasOtherWork() bool { return h.metrics != nil && h.metrics.OtherWork }

func (h *mapHost) hasFullDisk() bool { return h.metrics != nil && h.metrics.DiskFull }

// urgency is 0 for a host that needs no attention, and highest for one that is lost.
func (h *mapHost) urgency() int {
	if severity := cell.Severity(h.Condition.IgnoringFull()); severity > 0 {
		return 1 + severity
	}
	if h.Sentence != "" {
		return 1
	}
	return 0
}

// isOut reports whether all of the host's farms have its condition, and so get nothing from it.
func (h *mapHost) isOut() bool {
	isOther := func(r *status.Row) bool { return r.Condition != status.Lost && r.Condition != status.Aside }
	return !slices.ContainsFunc(h.rows, isOther)
}

// Class returns the host's CSS classes.
func (h *mapHost) Class() string {
	class := "host " + string(h.Condition)
	if h.isOut() {
		class += " out"
	}
	if h.hasOtherWork() {
		class += " loaded"
	}
	if h.hasFullDisk() {
		class += " no-room"
	}
	return class
}

const fullDiskSentence = "Its disk is full."

// describe fills in the texts. otherWorkAt is when the host's other work began, or zero.
func (p page) describe(h *mapHost, otherWorkAt time.Time, isAvoided bool) {
	first := h.rows[0]
	for _, a := range p.SharedAddresses {
		if slices.Contains(a.Holders, h.Name) {
			h.Holds = append(h.Holds, a.Address)
		}
	}
	isStandby := h.isFront() && !first.WatchOnly && h.Condition == status.Well && len(p.SharedAddresses) > 0 && len(h.Holds) == 0 && !h.hasClients()
	for tag, applies := range map[string]bool{
		"this host": first.Self, "static": first.Physical, "untrusted": first.Untrusted, "standby": isStandby,
		"zone " + first.Zone: first.Zone != "", "at " + first.Address: p.sharedNames[h.Name],
	} {
		if applies {
			h.Tags = append(h.Tags, tag)
		}
	}
	slices.Sort(h.Tags)
	if !h.isFront() {
		p.listSites(h)
	}
	var sentences []string
	if text := p.describeState(h); text != "" {
		sentences = append(sentences, text)
	}
	if h.hasOtherWork() {
		sentences = append(sentences, describeLoadedHost(h.metrics, isAvoided && !h.isOut())+sinceClause(otherWorkAt, p.Now)+".")
	}
	if h.metrics != nil && h.metrics.Pool != nil {
		sentences = append(sentences, h.metrics.Pool.Text)
	}
	if h.hasFullDisk() {
		sentences = append(sentences, fullDiskSentence)
	}
	h.Sentence = strings.Join(sentences, " ")
}

func (p page) listSites(h *mapHost) {
	h.Version = cell.VersionLabel(*h.rows[0])
	if slices.ContainsFunc(h.rows, func(r *status.Row) bool { return cell.VersionLabel(*r) != h.Version }) {
		h.Version = ""
	}
	var sites []hostSite
	for _, r := range h.rows {
		s := hostSite{Name: p.FarmLabel(r.Farm), Condition: r.Condition.IgnoringFull()}
		if h.Version == "" {
			s.Version = cell.VersionLabel(*r)
		}
		if s.Condition != status.Well {
			s.State = cell.StateLabel(*r)
		}
		sites = append(sites, s)
	}
	h.Sites = truncateList(sites, maxHostSites, pageOptions{}, "sites")
}

// describeState returns a sentence about the worst state among the host's farms, or "".
func (p page) describeState(h *mapHost) string {
	r := h.rows[0]
	why := r.Why
	if failure, found := strings.CutPrefix(why, status.OriginDownText); found {
		why = "its web server fails " + status.Parenthesize(strings.TrimPrefix(failure, ": "))
	}
	switch {
	case r.State == status.Stale:
		why = "nothing is heard from its agent"
	case r.Condition.IgnoringFull() != status.Well:
	case r.Demoted:
		return "Avoided: far more of its requests fail than elsewhere."
	case why != "":
		return cell.Capitalize(why) + "."
	default:
		return ""
	}
	state := cell.Capitalize(cell.StateLabel(*r))
	if slices.ContainsFunc(h.rows, func(o *status.Row) bool { return o.Condition.IgnoringFull() == status.Well }) {
		state += " for " + p.FarmLabel(r.Farm)
	}
	return strings.TrimRight(state+sinceClause(r.Since, p.Now)+": "+why, ": ") + "."
}

// describeLoadedHost returns text such as "Avoided: backup.service takes its CPUs".
func describeLoadedHost(h *status.Host, isAvoided bool) string {
	if isAvoided {
		return "Avoided: " + cell.HostOtherWork(h).String()
	}
	return cell.Capitalize(cell.OtherWorkReason(h))
}

// sinceClause returns text such as " since 12:00:00", or "" for the zero time.
func sinceClause(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return " since " + cell.FormatTimeOfDay(t, now)
}

// Figures returns text such as "9.1/s · load 0.80 · CPU 38% · memory 41%".
func (h *mapHost) Figures() string {
	rate := 0.0
	for _, r := range h.rows {
		if r.Condition != status.Lost || r.Candidate || r.Errors < r.Rate/2 { // otherwise each request has only tried it
			rate += r.Rate
		}
	}
	m := h.metrics
	switch {
	case m == nil && h.isFront():
		return ""
	case m == nil:
		return status.FormatRate(rate) + "/s"
	case h.isFront():
		for _, s := range m.Sent { // this includes the requests for which it has found no member
			rate += s.Rate
		}
		rate = max(rate, m.Dispatched)
		rate *= status.BoolToFloat(rate > status.IdleRequestRate)
	case rate <= status.IdleRequestRate:
		rate = 0
	}
	cpu := cell.CPUText(m)
	if m.OtherWork { // the mean lags behind the bar
		cpu = status.FormatWholePercent(max(m.CPUShare(), 1-m.CPUIdle))
	}
	text := "load " + cell.LoadText(m) + " · CPU " + cpu + " · memory " + cell.MemoryText(m)
	isWatchOnly := h.rows[0].WatchOnly
	if m.DiskUsed >= minShownDiskUse || (isWatchOnly && m.DiskUsed > 0) {
		text += " · disk " + status.FormatWholePercent(m.DiskUsed)
	}
	if isWatchOnly {
		return text
	}
	return status.FormatRate(rate) + "/s · " + text
}

// minShownDiskUse is the share of a web server's fullest disk from which the map shows it.
const minShownDiskUse = 0.8

// hostBar shows what a host does. The CSS classes r, o and c give its parts in twentieths.
type hostBar struct {
	Class string
	Parts []barPart
}

type barPart struct{ Class, Label string }

// minOtherCPU is the CPU use, beyond requests and other work, that gets a part of the bar. It may
// be a niced program's, which costs the requests nothing.
const minOtherCPU = 0.15

// Bar returns the host's bar.
func (h *mapHost) Bar() (b hostBar) {
	if h.isOut() && (h.Condition == status.Lost || h.metrics == nil) {
		return hostBar{Parts: []barPart{{"state", cell.StateLabel(*h.rows[0])}}}
	}
	requests, isKnown := h.utilization()
	if !isKnown {
		return hostBar{Parts: []barPart{{"state", "capacity unknown"}}}
	}
	other, cpu := 0.0, 0.0
	if m := h.metrics; m != nil {
		other = m.OtherWorkShare
		requests = min(requests, 1-other)
		cpu = m.CPUShare() - requests - other
	}
	add := func(class, label string, share float64) {
		b.Parts = append(b.Parts, barPart{class, label + " " + status.FormatWholePercent(share)})
		if twentieths := int(math.Ceil(20*share - 0.1)); twentieths > 0 && class != "free" {
			b.Class += " " + class + strconv.Itoa(twentieths)
		}
	}
	free := 1 - requests - other
	if requests >= 0.005 || other < 1 {
		add("r", "requests use", requests)
	}
	if other > 0 {
		add("o", "other work", other)
	}
	if cpu >= minOtherCPU {
		add("c", "other CPU use", cpu)
		free -= cpu
	}
	if h.isOut() {
		b.Parts = append(b.Parts, barPart{"free", cell.StateLabel(*h.rows[0])})
	} else if free >= 0.05 {
		add("free", "free", free)
	}
	return b
}

// utilization returns the share of the host that requests use: of its request slots, or of its CPUs
// if those are fuller.
func (h *mapHost) utilization() (share float64, isKnown bool) {
	open := 0.0
	for _, r := range h.allRows {
		if r.Busy != nil {
			share, isKnown = share+*r.Busy, true
		}
		if r.Service != nil {
			open += r.Service.Average
		}
	}
	if m := h.metrics; m != nil {
		share, isKnown = max(share, min(m.CPUShare()-m.OtherWorkShare, open/float64(max(m.CPUs, 1)))), true
	}
	return min(share, 1), isKnown
}

// Summary describes the host in the tooltip of a small tile.
func (h *mapHost) Summary() string {
	var words []string
	for _, part := range h.Bar().Parts {
		if part.Class != "free" {
			words = append(words, part.Label)
		}
	}
	return h.Name + ": " + cmp.Or(h.Sentence, strings.Join(words, ", "))
}
