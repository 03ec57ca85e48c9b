package page

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
)

const (
	// Beyond maxFlowHosts, the web servers are tiles. Beyond maxFullTiles, only the first
	// maxFlowHosts with a problem have their texts.
	maxFlowHosts, maxFullTiles = 12, 60
	maxShownFronts             = 4
	maxFlowChoices             = 12 // of sites, and of routes
)

// flow is the map: where requests enter, and how they divide among the web servers.
type flow struct {
	Fronts   truncatedList[*mapHost] // the hosts that serve no farm
	Watched  truncatedList[*mapHost] // those that have no clients either
	Entries  string                  // names the web servers that have clients of their own
	Hosts    []*mapHost
	Small    []*mapHost // the other web servers of a large cluster
	HasTiles bool       // there are too many hosts for ribbons
	Basis    string     // says which requests the shares count
}

// Flow returns the map for the selected site or route.
func (p page) Flow() (f flow) {
	var fronts, watched, entries []*mapHost
	var rows []*status.Row
	for _, h := range p.groupByHost() {
		if h.rows[0].WatchOnly {
			watched = append(watched, h)
			continue
		}
		if h.isFront() {
			fronts = append(fronts, h)
			continue
		}
		if h.hasClients() {
			entries = append(entries, h)
		}
		f.Hosts, rows = append(f.Hosts, h), append(rows, h.rows...)
	}
	changes := p.history.OtherWorkChanges()
	counts, basis := p.countFlow(rows)
	f.Basis, f.Entries = basis, nameHosts(entries)
	setShares(f.Hosts, counts)
	for _, h := range slices.Concat(fronts, watched, f.Hosts) {
		// Sessions, chains that ignore the load, and faults elsewhere keep such a host in use.
		isAvoided := h.Share != "" && h.share < 0.5/float64(len(f.Hosts)) &&
			slices.ContainsFunc(h.rows, func(r *status.Row) bool { return r.Avoided })
		p.describe(h, changes[h.rows[0].ID], isAvoided)
	}
	byUrgency := func(a, b *mapHost) int { return b.urgency() - a.urgency() }
	if len(fronts) > maxShownFronts {
		slices.SortStableFunc(fronts, byUrgency)
	}
	f.Fronts = truncateList(fronts, maxShownFronts, p.Options, "fronts")
	if len(watched) > maxFlowHosts {
		slices.SortStableFunc(watched, byUrgency)
	}
	f.Watched = truncateList(watched, maxFlowHosts, p.Options, "watched")
	f.HasTiles = len(f.Hosts) > maxFlowHosts
	if f.HasTiles {
		shortenNames(f.Hosts)
		slices.SortStableFunc(f.Hosts, byUrgency)
	}
	isFiltered := slices.ContainsFunc(f.Hosts, func(h *mapHost) bool { return h.FilteredOut })
	slices.SortStableFunc(f.Hosts, func(a, b *mapHost) int { // on a phone, a match may be screens away
		return cmp.Compare(status.BoolToFloat(a.FilteredOut), status.BoolToFloat(b.FilteredOut))
	})
	if len(f.Hosts) > maxFullTiles {
		full := 0
		for full < maxFlowHosts && !f.Hosts[full].FilteredOut && (isFiltered || f.Hosts[full].urgency() > 0) {
			full++
		}
		f.Hosts, f.Small = f.Hosts[:full], f.Hosts[full:]
	}
	return f
}

// findShareLimit returns how far back the shares of the rows may reach. Requests from before a
// host's last change would contradict the state that it shows.
func (p page) findShareLimit(rows []*status.Row) time.Duration {
	limit, otherWorkChanges := status.MaxHistorySteps*status.StepDuration, p.history.OtherWorkChanges()
	for _, r := range rows {
		for _, at := range []time.Time{r.Since, otherWorkChanges[r.ID]} {
			limit = min(limit, p.Now.Sub(at))
		}
	}
	return limit
}

// countFlow returns numbers that are proportional to the requests of the rows, and says what they
// count. A member's agent counts the requests of all fronts, but not by route.
func (p page) countFlow(rows []*status.Row) (map[*status.Row]float64, string) {
	here := p.Agent.Name
	if route := p.route; route != nil {
		counts, when := map[*status.Row]float64{}, " for this route in the last "+cell.FormatRoughDuration(max(route.over, status.StepDuration))
		for _, r := range rows {
			counts[r] = route.shareOf(r, rows)
		}
		if route.requests == 0 {
			return counts, here + " has sent no request" + when
		}
		return counts, fmt.Sprintf("Shares of the %s that %s sent%s", human.Plural(route.requests, "request"), here, when)
	}
	onlyFromHere := slices.ContainsFunc(rows, func(r *status.Row) bool { return r.Physical || r.Direct || r.Untrusted })
	counts, over := p.history.CountRequests(rows, onlyFromHere, p.findShareLimit(rows))
	// A member that is down may still get requests as a last resort.
	maps.DeleteFunc(counts, func(r *status.Row, _ float64) bool { return r.Condition == status.Lost && r.State != status.Down })
	sum := 0.0
	for _, n := range counts {
		sum += n
	}
	when := " in the last " + cell.FormatRoughDuration(over)
	if p.past != nil {
		when, onlyFromHere = " at that time", false
	}
	switch {
	case sum < 0.5 && onlyFromHere:
		return nil, here + " has sent no request" + when + ", and cannot count those of other fronts"
	case sum < 0.5:
		return nil, "No requests" + when
	case onlyFromHere:
		return counts, "Shares of the requests that " + here + " sent" + when
	}
	return counts, "Shares of the requests" + when
}

func setShares(hosts []*mapHost, counts map[*status.Row]float64) {
	sum := 0.0
	for _, h := range hosts {
		for _, r := range h.rows {
			h.share += counts[r]
		}
		sum += h.share
	}
	if sum == 0 {
		return
	}
	for _, h := range hosts {
		h.share /= sum
		h.Share = status.FormatWholePercent(h.share)
		if len(hosts) > maxFlowHosts {
			h.Share = status.FormatPercent(h.share)
		}
	}
}

// nameHosts returns text such as "www1, www2, www3 and 2 more".
func nameHosts(hosts []*mapHost) string {
	var names []string
	for _, h := range hosts[:min(len(hosts), status.MaxNamedMembers)] {
		names = append(names, h.Name)
	}
	return status.Cause{Members: names, More: len(hosts) - len(names)}.SubjectText()
}

func shortenNames(hosts []*mapHost) {
	var names []string
	for _, h := range hosts {
		names = append(names, h.Name)
	}
	prefixLen, suffixLen := commonAffixLengths(names)
	for _, h := range hosts {
		h.ShortName = h.Name[prefixLen : len(h.Name)-suffixLen]
	}
}

// The drawings of the ribbons are 100 units wide, and rowUnits high for each host.
const (
	rowUnits = 100
	// All ribbons together are at most bundleUnits wide, and one is at most ribbonUnits.
	bundleUnits, ribbonUnits = 120, 56
	// minRibbonShare is the share below which a dashed line replaces the ribbon.
	minRibbonShare = 0.005
)

// Height returns the height of the drawings.
func (f flow) Height() int { return rowUnits * len(f.Hosts) }

// Ribbons returns a path for each host. They begin at the middle of the left edge or, for a narrow
// window, at the top.
func (f flow) Ribbons(fromTop bool) (paths []svgPath) {
	largest := minRibbonShare
	for _, h := range f.Hosts {
		largest = max(largest, h.share)
	}
	scale := min(bundleUnits, ribbonUnits/largest)
	if largest == minRibbonShare {
		scale = 0
	}
	const lanes = 62.0 // the width of the bundle at the top
	before := 0.0      // the shares of the hosts above
	for i, h := range f.Hosts {
		middle, width := rowUnits*(float64(i)+0.5), max(scale*h.share, 2)
		top, bottom := middle-width/2, middle+width/2
		y := (float64(f.Height())-scale)/2 + scale*before
		right := 4 + lanes*(1-before)
		left := right - max(lanes*h.share, 2)
		path := svgPath{Class: strings.TrimPrefix(h.Class(), "host ")}
		switch isLine := h.share < minRibbonShare; {
		case isLine && fromTop:
			path.D = fmt.Sprintf("M%.0f 0V%.0fQ%.0[1]f %.0[3]f 100 %.0[3]f", right, middle-20, middle)
		case isLine:
			path.D = fmt.Sprintf("M0 %.0fC50 %.0[1]f 40 %.0[2]f 90 %.0[2]fH100", y, middle)
		case fromTop:
			path.D = fmt.Sprintf("M%.0f 0V%.0fQ%.0[1]f %.0[3]f 100 %.0[3]fV%.0[4]fQ%.0[5]f %.0[4]f %.0[5]f %.0[2]fV0z",
				left, top-15, bottom, top, right)
		default:
			path.D = fmt.Sprintf("M0 %.1fC50 %.1[1]f 40 %.1[2]f 90 %.1[2]fH100V%.1[3]fH90C40 %.1[3]f 50 %.1[4]f 0 %.1[4]fz",
				y, top, bottom, y+width)
		}
		if h.share < minRibbonShare {
			path.Class += " none"
		}
		paths, before = append(paths, path), before+h.share
	}
	return paths
}

// flowChoice is a link that selects the flow of a site or route.
type flowChoice struct {
	link
	IsCurrent bool
}

// FlowChoices returns the links for all requests, for each farm, and for the routes that take a part
// of a farm's requests. It returns nil if there is nothing to choose.
func (p page) FlowChoices() []flowChoice {
	var choices []flowChoice
	route, farms := p.route, p.cachedView.AllFarms
	for i, f := range farms {
		if len(farms) > 1 && (i < maxFlowChoices || f.Name == p.Options.Farm) {
			to := link{tabular.Truncate(cmp.Or(f.Label, f.Name), 2*cell.MaxCellWidth), p.Options.FlowLink("farm", f.Name)}
			choices = append(choices, flowChoice{to, route == nil && f.Name == p.Options.Farm})
		}
	}
	routes := keep(p.cachedView.Routes, func(r status.RouteView) bool { return r.Farm != "" })
	for i, r := range routes {
		isCurrent := route != nil && route.Name == r.Name
		sharesFarm := func(o status.RouteView) bool { return o.Farm == r.Farm && o.Name != r.Name }
		if isCurrent || (i < maxFlowChoices && (r.Split != nil || slices.ContainsFunc(routes, sharesFarm))) {
			choices = append(choices, flowChoice{link{"Route " + tabular.Truncate(r.Name, 2*cell.MaxCellWidth), p.Options.FlowLink("route", r.Name)}, isCurrent})
		}
	}
	if len(choices) == 0 {
		return nil
	}
	showsAll := !slices.ContainsFunc(choices, func(c flowChoice) bool { return c.IsCurrent })
	return slices.Insert(choices, 0, flowChoice{link{"All requests", p.Options.FlowLink("route", "")}, showsAll})
}
