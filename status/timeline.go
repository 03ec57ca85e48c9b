package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/status/history"
)

// Timeline is the history of a period. The page draws it, and 'backhand history' prints it.
type Timeline struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	Step  float64   `json:"step_seconds"` // the length of a point; the first begins at From
	// Began is the start of the period's first record. It is zero if there is none.
	Began    time.Time `json:"began,omitzero"`
	Headline string    `json:"headline"`
	// Usual is the median of the times of a page, or 0.
	Usual float64 `json:"usual_page_seconds"`

	Entries []Entry     `json:"entries"` // newest first
	Peaks   []Peak      `json:"peaks"`   // the busiest farm first
	Sites   []SiteTotal `json:"sites"`
	Points  []*Point    `json:"points"` // nil in a gap
	Hosts   []Lane      `json:"hosts"`
	Costs   Costs       `json:"costs"`
}

// SiteTotal counts the pages of a site in the whole period.
type SiteTotal struct {
	Name   string  `json:"name"` // the farm's name, if it has no site
	Farm   string  `json:"farm"`
	Pages  uint64  `json:"pages"`
	Failed uint64  `json:"failed"`
	Time   float64 `json:"page_seconds"` // a geometric mean; 0 if no page was timed
}

// Point holds the requests of one step.
type Point struct {
	// Moment is the time within the step at which pages were slowest or, if none were slow, at which
	// most were requested.
	Moment time.Time `json:"moment"`
	Rate   float64   `json:"requests_per_second"`
	Pages  uint64    `json:"pages"`
	Failed uint64    `json:"failed"`
	Time   float64   `json:"page_seconds"`
	// SlowTime is the time of the slow pages at Moment, if most pages of a site were slow then.
	SlowTime float64 `json:"slow_page_seconds,omitempty"`
}

// Lane is the history of one host.
type Lane struct {
	Name   string       `json:"name"`
	Role   history.Role `json:"role"`
	Points []*HostPoint `json:"points"` // nil while the host was not known
}

// HostPoint holds a host's means in one step. Shares are from 0 to 1.
type HostPoint struct {
	Rate      float64   `json:"requests_per_second"` // that it served or, for a front, that it sent
	Busy      float64   `json:"busy"`
	CPU       float64   `json:"cpu_used"`
	Memory    float64   `json:"memory_used"`
	Disk      float64   `json:"disk_used"` // the highest of its disks
	DiskPath  string    `json:"disk_path,omitempty"`
	Other     float64   `json:"other_work_share"`
	OtherKind string    `json:"other_work_kind,omitempty"`
	OtherUnit string    `json:"other_work_unit,omitempty"`
	Condition Condition `json:"condition"` // lost or failing from a tenth of the step, aside from half
}

// TimelineQuery selects a part of the history.
type TimelineQuery struct {
	Since time.Time `json:"since"`
	Farm  string    `json:"farm,omitempty"`  // "" for all
	Kinds int       `json:"kinds,omitempty"` // how many kinds of pages to list; default 10
	// WithRareKinds also lists those that few clients have requested, as far as they are in memory.
	WithRareKinds bool `json:"with_rare_kinds,omitempty"`
	// FitsRecords lets the points begin with the first record, if that is much later than Since.
	FitsRecords bool `json:"-"`
}

const maxTimelinePoints = 150

// chooseStep returns the length of a point for a period.
func chooseStep(period time.Duration) time.Duration {
	if period <= history.StepRetention {
		return history.Step
	}
	const m, h = time.Minute, time.Hour
	steps := []time.Duration{m, 2 * m, 5 * m, 10 * m, 30 * m, h, 2 * h, 6 * h, 24 * h, 72 * h}
	i := slices.IndexFunc(steps, func(step time.Duration) bool { return period <= maxTimelinePoints*step })
	return steps[i]
}

// NewTimeline reads the history from q.Since until now. It may wait for the disk.
func NewTimeline(info Info, q TimelineQuery, now time.Time) Timeline {
	now = now.Round(0)
	t := readTimeline(info, q, q.Since, now)
	if age := now.Sub(t.Began); q.FitsRecords && age < now.Sub(q.Since)/2 {
		return readTimeline(info, q, now.Add(-max(age+time.Minute, history.StepRetention)), now)
	}
	return t
}

// readTimeline is like NewTimeline, but its points begin at since.
func readTimeline(info Info, q TimelineQuery, since, now time.Time) Timeline {
	period := min(max(now.Sub(since), time.Minute), history.HourRetention)
	step := chooseStep(period.Round(time.Minute))
	// The last point holds the last step that has ended.
	t := Timeline{Until: now.Add(-history.Step).Truncate(step).Add(step), Step: step.Seconds()}
	t.From = t.Until.Add(-(period.Round(time.Minute) + step - 1).Truncate(step))
	if step > history.Step && t.From.After(since) && period < history.HourRetention && period%step > time.Minute {
		t.From = t.From.Add(-step)
	}
	store := info.History.findStore()
	records, length, peaks := readRecords(store, t.From, t.Until, step)
	columns := make([][]*history.Record, t.Until.Sub(t.From)/step)
	if step == history.Step {
		fillSteps(columns, t.From, store.Steps(), records)
	} else {
		for _, r := range records {
			i := r.Start.Sub(t.From) / step
			columns[i] = append(columns[i], r)
		}
	}
	if len(records) > 0 {
		t.Began = records[0].Start
	}
	t.addTotals(records, q.Farm)
	t.addPoints(columns, q.Farm, min(length, step))
	t.addEntries(info.listEvents(q.Since, now), q.Farm, findGaps(records, length, info.Name))
	if length == time.Minute {
		t.addFailures(records)
	}
	t.addPeaks(peaks, q.Farm)
	t.addCosts(&info, q, records, now)
	t.Headline = t.describe(human.Printable(info.Cluster), now)
	return t
}

// findStore returns the store of h, or an empty one. h may be nil.
func (h *History) findStore() *history.Store {
	if h == nil || h.store == nil {
		return history.NewStore(func() string { return "" })
	}
	return h.store
}

// readRecords returns the minutes or, for long steps, the hours of a period, and its peaks.
func readRecords(store *history.Store, from, until time.Time, step time.Duration) ([]*history.Record, time.Duration, history.Peaks) {
	peaks := history.Peaks{}
	if step < time.Hour {
		minutes := store.Minutes(from.Truncate(time.Minute), until)
		peaks.AddMinutes(minutes, from)
		return minutes, time.Minute, peaks
	}
	hours := store.Hours(from, until)
	for _, r := range hours {
		peaks.AddHour(r)
	}
	return hours, time.Hour, peaks
}

// fillSteps gives each column its step. Before the first, which a restart has begun, it gives it the
// whole minute.
func fillSteps(columns [][]*history.Record, from time.Time, steps, minutes []*history.Record) {
	for i := range columns {
		start := from.Add(time.Duration(i) * history.Step)
		all, wanted := steps, start
		if len(steps) == 0 || start.Before(steps[0].Start.Truncate(time.Minute)) {
			all, wanted = minutes, start.Truncate(time.Minute)
		}
		for _, r := range all {
			if r.Start.Equal(wanted) {
				columns[i] = append(columns[i], r)
			}
		}
	}
}

func isSelected(farm, selected string) bool { return selected == "" || farm == selected }

// addTotals sets the figures of the whole period.
func (t *Timeline) addTotals(records []*history.Record, farm string) {
	var total history.Record
	var times []float64
	for _, r := range records {
		var sum node.PageTally
		for site, pages := range r.Sites {
			if isSelected(site.Farm, farm) {
				total.AddSite(site, pages)
				sum.Add(pages)
			}
		}
		if sum.Timed > 0 {
			times = append(times, sum.Time().Seconds())
		}
	}
	slices.Sort(times)
	if len(times) > 0 {
		t.Usual = times[(len(times)-1)/2]
	}
	t.Sites = []SiteTotal{}
	for site, pages := range total.Sites {
		t.Sites = append(t.Sites, SiteTotal{cmp.Or(site.Name, site.Farm), site.Farm, pages.Pages, pages.Failed, pages.Time().Seconds()})
	}
	slices.SortFunc(t.Sites, func(a, b SiteTotal) int {
		return cmp.Or(cmp.Compare(b.Pages, a.Pages), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Farm, b.Farm))
	})
}

// labelFarm names a farm by its busiest sites.
func (t *Timeline) labelFarm(farm string) string {
	var sites []Site
	for _, s := range t.Sites {
		if s.Farm == farm && s.Name != farm {
			sites = append(sites, Site{Name: s.Name})
		}
	}
	return LabelSites(sites, farm)
}

// addPoints sets the points of the requests and the hosts. The records have the given length.
func (t *Timeline) addPoints(columns [][]*history.Record, farm string, length time.Duration) {
	lanes := map[string]*Lane{}
	t.Points = make([]*Point, len(columns))
	for i, records := range columns {
		if len(records) == 0 {
			continue
		}
		t.Points[i] = newPoint(records, farm, length)
		if length == history.Step { // its record may be a minute
			t.Points[i].Moment = t.From.Add(time.Duration(i) * length)
		}
		var sum history.Record
		for _, r := range records {
			for name, h := range r.Hosts {
				sum.AddHost(name, h)
			}
		}
		for name, h := range sum.Hosts {
			isWanted := farm == "" || h.Farms == "" || slices.Contains(strings.Split(h.Farms, "\n"), farm)
			if lanes[name] == nil && isWanted && len(lanes) < history.MaxHosts {
				lanes[name] = &Lane{Name: name, Points: make([]*HostPoint, len(columns))}
			}
			if l := lanes[name]; l != nil {
				l.Role, l.Points[i] = h.Role, newHostPoint(h)
			}
		}
	}
	order := []history.Role{history.Member, history.Static, history.Watch, history.Front}
	t.Hosts = []Lane{}
	for _, l := range slices.SortedFunc(maps.Values(lanes), func(a, b *Lane) int {
		return cmp.Or(slices.Index(order, a.Role)-slices.Index(order, b.Role), human.CompareNatural(a.Name, b.Name))
	}) {
		t.Hosts = append(t.Hosts, *l)
	}
}

func newPoint(records []*history.Record, farm string, length time.Duration) *Point {
	const minSlowPages = 2
	var p Point
	var sum node.PageTally
	var seconds, requests, mostRequests float64
	for i, r := range records {
		own, slowTime := 0.0, 0.0
		for name, f := range r.Farms {
			if isSelected(name, farm) {
				own += f.Requests
			}
		}
		for site, pages := range r.Sites {
			if !isSelected(site.Farm, farm) {
				continue
			}
			sum.Add(pages)
			// A spell fills only a part of an hour.
			took, _ := pages.SlowTime()
			if pages.Slow >= minSlowPages && float64(pages.Slow)*max(2, r.Seconds/300) > float64(pages.Compared) {
				slowTime = max(slowTime, took.Seconds())
			}
		}
		if i == 0 || slowTime > p.SlowTime || (p.SlowTime == 0 && own > mostRequests) {
			p.Moment, p.SlowTime, mostRequests = r.Start.Add(length/2), slowTime, own
		}
		seconds, requests = seconds+r.Seconds, requests+own
	}
	p.Rate, p.Pages, p.Failed, p.Time = FiniteOrZero(requests/seconds), sum.Pages, sum.Failed, sum.Time().Seconds()
	return &p
}

func newHostPoint(h history.Host) *HostPoint {
	const minShare = 0.1
	mean := func(sum, seconds float64) float64 { return min(FiniteOrZero(sum/seconds), 1) }
	p := &HostPoint{
		Rate: FiniteOrZero(h.Requests / h.Seconds), Busy: mean(h.Busy, h.Seconds),
		CPU: mean(h.CPU, h.Measured), Memory: mean(h.Memory, h.Measured), Disk: min(h.Disk, 1), DiskPath: h.DiskPath,
		Other: mean(h.Other, h.Measured), OtherKind: h.Work.Kind, OtherUnit: h.Work.Unit, Condition: Well,
	}
	if h.Role == history.Front {
		p.Rate = FiniteOrZero(h.Sent / h.Measured)
	}
	switch least := minShare * h.Seconds; {
	case h.Lost > least:
		p.Condition = Lost
	case h.Failing > least:
		p.Condition = Failing
	case h.Aside > h.Seconds/2:
		p.Condition = Aside
	}
	return p
}
