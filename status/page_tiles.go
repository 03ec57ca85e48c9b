package status

import (
	"cmp"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Row counts at which the layout changes. In large clusters, tiles have no names.
const (
	maxSmallClusterRows = 8
	minLargeClusterRows = 61
	// maxChartedFarms is how many farms get charts even though they are healthy.
	maxChartedFarms = 8
)

// farmPanel is a farm with its member tiles. The panel of the fronts, which serve no farm, has no
// name.
type farmPanel struct {
	FarmFigures
	Settings     *FarmView // state and fallbacks; nil if the farm has no FarmView
	Class        string
	ShowCharts   bool
	HideNames    bool
	NotableTiles truncatedList[memberTile] // if HideNames: unhealthy members and search matches
	OtherWork    string                    // a sentence about the hosts that are busy with other work
	Zones        []zoneTiles
}

type zoneTiles struct {
	Name  string
	Tiles []memberTile
}

// memberTile draws a member. Its width shows the capacity, its fill the utilization by requests,
// and the bar at its side the host's CPU use.
type memberTile struct {
	*Row
	Class, Href, Title string
	ShortName          string // the name without the prefix and suffix common to the farm
	Caption            string // the rate of requests, or a state other than up
	Load, CPU          string // empty if unknown
	HasOtherWork       bool
	RouteShare         string // of the selected route's requests; empty if it has none
	FilteredOut        bool   // excluded by the filter or search
}

// SizeClass returns the CSS class for the cluster's size.
func (p page) SizeClass() string {
	switch {
	case len(p.Rows) >= minLargeClusterRows:
		return "many"
	case len(p.Rows) > maxSmallClusterRows:
		return "some"
	}
	return "few"
}

// FarmPanels returns the fronts and then the farms, largest first. The layout changes only when
// membership does.
func (p page) FarmPanels() []farmPanel {
	rows := map[string][]*Row{}
	for i := range p.Rows {
		rows[p.Rows[i].Farm] = append(rows[p.Rows[i].Farm], &p.Rows[i])
	}
	farms := slices.SortedStableFunc(slices.Values(p.AllFarms), func(a, b FarmFigures) int { return cmp.Compare(b.Members, a.Members) })
	if len(rows[""]) > 0 {
		farms = append(farms, FarmFigures{})
	}
	out, route := make([]farmPanel, len(farms)), p.SelectedRoute()
	tiles := 0 // in this farm and all smaller ones
	for i, f := range slices.Backward(farms) {
		panel := &out[i]
		panel.FarmFigures = f
		panel.Class = "farm"
		panel.ShowCharts = i < maxChartedFarms
		if j := slices.IndexFunc(p.Farms, func(v FarmView) bool { return v.Name == f.Name }); j >= 0 {
			panel.Settings = &p.Farms[j]
		}
		if f.Name == "" {
			panel.Class += " fronts"
		} else if j := slices.IndexFunc(p.Verdict.Causes, func(c Cause) bool { return c.Farm == f.Name }); j >= 0 {
			panel.ShowCharts = panel.ShowCharts || j < maxChartedFarms
			if p.Verdict.Causes[j].Level == LevelErrors {
				panel.Class += " bad"
			}
		}
		if 2*len(rows[f.Name]) > len(p.Rows) {
			panel.Class += " wide"
		}
		tiles += len(rows[f.Name])
		if tiles >= minLargeClusterRows {
			panel.HideNames, panel.Class = true, panel.Class+" nameless"
		}
		p.fillFarmPanel(panel, rows[f.Name], route)
	}
	if len(rows[""]) > 0 { // the fronts were last, so that they keep their names in a large cluster
		out = slices.Concat(out[len(out)-1:], out[:len(out)-1])
	}
	return out
}

func (p page) fillFarmPanel(panel *farmPanel, rows []*Row, route *routeSelection) {
	if len(rows) == 0 {
		return
	}
	slices.SortFunc(rows, func(a, b *Row) int { return cmp.Compare(a.capacity(), b.capacity()) })
	unit, to := rows[len(rows)/2].capacity(), p.Options.memberLinkPrefix()
	slices.SortFunc(rows, func(a, b *Row) int {
		return cmp.Or(cmp.Compare(a.Zone, b.Zone), compareNatural(a.Name, b.Name), cmp.Compare(a.Entry, b.Entry))
	})
	prefixLen, suffixLen := commonAffixLengths(rows)
	var out []memberTile
	var loaded []*Row
	for i, r := range rows {
		t := p.newMemberTile(r, unit, panel.HideNames)
		t.Href = to + url.QueryEscape(r.Name)
		t.ShortName = truncate(r.Name[prefixLen:len(r.Name)-suffixLen], maxCellWidth)
		t.FilteredOut = !p.Options.matchesRow(r)
		if route != nil && r.Farm != "" {
			t.markRouteShare(route.shareOf(r, rows))
		}
		if t.HasOtherWork {
			loaded = append(loaded, r)
		}
		if i == 0 || r.Zone != rows[i-1].Zone {
			panel.Zones = append(panel.Zones, zoneTiles{Name: r.Zone})
		}
		z := &panel.Zones[len(panel.Zones)-1]
		z.Tiles = append(z.Tiles, t)
		if panel.HideNames && !t.FilteredOut && (r.Condition != Well || p.Options.Search != "") {
			out = append(out, t)
		}
	}
	slices.SortStableFunc(out, func(a, b memberTile) int { return b.Condition.severity() - a.Condition.severity() })
	panel.NotableTiles = truncateList(out, 8, p.Options, "out")
	panel.OtherWork = describeLoadedHosts(loaded)
}

// describeLoadedHosts returns a sentence about the rows' other work, or "" if there are no rows.
func describeLoadedHosts(rows []*Row) string {
	var names []string
	for _, r := range rows[:min(len(rows), maxNamedMembers)] {
		names = append(names, r.Name)
	}
	subject := Cause{Members: names, More: len(rows) - len(names)}.subjectText()
	switch len(rows) {
	case 0:
		return ""
	case 1:
		return subject + " is " + rows[0].Host.otherWorkReason() + "."
	}
	return subject + " are busy with other work; their requests are not the cause."
}

// markRouteShare shows the member's share of the selected route.
func (t *memberTile) markRouteShare(share float64) {
	if share == 0 {
		t.Class += " unused"
		return
	}
	t.RouteShare = formatPercent(share)
	t.Class += " used"
	t.Title += ", " + t.RouteShare + " of the selected route"
}

func (c Condition) severity() int { return slices.Index(allConditions(), c) }

// newMemberTile returns the tile for r. unit is the median capacity in its farm.
func (p page) newMemberTile(r *Row, unit float64, hideNames bool) memberTile {
	t := memberTile{Row: r, Class: string(r.Condition), Caption: r.stateLabel()}
	t.Title = r.Name + ": " + t.Caption
	if width := int(math.Round(min(max(4*r.capacity()/unit, 3-boolToFloat(hideNames)), 12))); width != 4 {
		t.Class += " w" + strconv.Itoa(width)
	}
	if r.Busy != nil && r.Condition != Lost {
		t.Class += " f" + strconv.Itoa(int(math.Ceil(20**r.Busy-0.1)))
		t.Title += ", " + formatPercent(*r.Busy) + " busy"
	}
	if h := r.currentHost(); h != nil {
		t.Load, t.CPU, t.HasOtherWork = h.loadText(), h.cpuText(), h.OtherWork
		t.Class += " c" + strconv.Itoa(int(math.Round(10*h.cpuUsed())))
		t.Title += ", " + h.summary()
	}
	if t.HasOtherWork {
		t.Class += " loaded"
	}
	if r.P99 > 0 && !hideNames {
		t.Title += ", p99 " + formatLatency(r.P99)
	}
	if version := r.versionLabel(); version != "" {
		t.Title += ", version " + version
	}
	if r.Untrusted {
		t.Title += ", untrusted"
	}
	if r.Why != "" && !hideNames {
		t.Title += ", " + r.Why
	}
	switch {
	case r.Condition != Well:
	case r.Farm == "":
		t.Caption = formatRate(r.Host.Dispatched) + "/s"
	default:
		t.Caption = formatRate(r.Rate) + "/s"
	}
	return t
}

// stateLabel returns the row's state or, if that is up, its condition.
func (r Row) stateLabel() string {
	if r.State == Up && r.Condition != "" {
		return r.Condition.label()
	}
	return r.State.label()
}

// capacity returns the number of slots, which determines the tile's width. It is always positive.
func (r *Row) capacity() float64 {
	if r.Service != nil && r.Service.Slots > 0 {
		return r.Service.Slots
	}
	return cmp.Or(r.Capacity, 1)
}

// commonAffixLengths returns the byte lengths of the prefix (up to a separator) and the suffix
// (from a dot) that long names share. It reduces shop-web-01.example.org and
// shop-web-02.example.org to 01 and 02.
func commonAffixLengths(rows []*Row) (prefixLen, suffixLen int) {
	if len(rows) < 2 || !slices.ContainsFunc(rows, func(r *Row) bool { return utf8.RuneCountInString(r.Name) > 10 }) {
		return 0, 0
	}
	all := func(has func(name string) bool) bool {
		return !slices.ContainsFunc(rows, func(r *Row) bool { return !has(r.Name) })
	}
	first := rows[0].Name
	if i := strings.IndexByte(first, '.'); i > 0 && all(func(name string) bool { return strings.HasSuffix(name, first[i:]) }) {
		suffixLen = len(first) - i
	}
	for i, c := range first {
		if strings.ContainsRune("-_.", c) && all(func(name string) bool { return len(name) > i+1+suffixLen && strings.HasPrefix(name, first[:i+1]) }) {
			prefixLen = i + 1
		}
	}
	return prefixLen, suffixLen
}

// compareNatural compares names in natural order, so that www2 sorts before www10.
func compareNatural(a, b string) int {
	digits := func(s string) (n int) {
		for n < len(s) && '0' <= s[n] && s[n] <= '9' {
			n++
		}
		return n
	}
	for a != "" && b != "" {
		i, j := digits(a), digits(b)
		if i == 0 || j == 0 {
			i, j = 1, 1
		}
		if c := cmp.Or(i-j, strings.Compare(a[:i], b[:j])); c != 0 {
			return c
		}
		a, b = a[i:], b[j:]
	}
	return len(a) - len(b)
}
