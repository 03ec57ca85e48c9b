package status

import (
	"cmp"
	"slices"
	"time"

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

	Entries []Entry `json:"entries"` // newest first
	Peaks   []Peak  `json:"peaks"`   // the busiest farm first
	// MissingPeaks says for each other farm with requests why it has no peak.
	MissingPeaks []string    `json:"missing_peaks,omitempty"`
	Sites        []SiteTotal `json:"sites"`
	Points       []*Point    `json:"points"` // nil in a gap
	Hosts        []Lane      `json:"hosts"`
	Costs        Costs       `json:"costs"`

	farms map[string]history.Farm // of the whole cluster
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
	Points []*HostPoint `json:"points"`          // nil while the host was not known
	Farms  []string     `json:"farms,omitempty"` // that it has last served

	last int // the index of its last point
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
	Until time.Time `json:"until,omitzero"`  // zero for now
	Farm  string    `json:"farm,omitempty"`  // "" for all
	Site  string    `json:"site,omitempty"`  // a host name or a farm; "" for all
	Kinds int       `json:"kinds,omitempty"` // how many kinds of pages to list; default 10
	// WithRareKinds also lists those that few clients have requested, as far as they are in memory.
	WithRareKinds bool `json:"with_rare_kinds,omitempty"`
	// FitsRecords lets the points begin with the first record, if that is much later than Since.
	FitsRecords bool `json:"-"`
}

const maxTimelinePoints = 150

// chooseStep returns the length of a point for a period that began so long ago.
func chooseStep(period, age time.Duration) time.Duration {
	if age <= history.StepRetention {
		return history.Step
	}
	const m, h = time.Minute, time.Hour
	steps := []time.Duration{m, 2 * m, 5 * m, 10 * m, 30 * m, h, 2 * h, 6 * h, 24 * h, 72 * h}
	i := slices.IndexFunc(steps, func(step time.Duration) bool {
		return period <= maxTimelinePoints*step && (step >= h || age <= history.MinuteRetention)
	})
	return steps[i]
}

// NewTimeline reads the history from q.Since until q.Until. It may wait for the disk.
func NewTimeline(info Info, q TimelineQuery, now time.Time) Timeline {
	now = now.Round(0)
	t := readTimeline(info, q, q.Since, now)
	if age := now.Sub(t.Began); q.FitsRecords && age < now.Sub(q.Since)/2 {
		return readTimeline(info, q, now.Add(-max(age+time.Minute, history.StepRetention)), now)
	}
	return t
}

// newPeriod returns a timeline that has only the period for a query, with points from since on.
func newPeriod(q TimelineQuery, since, now time.Time) (t Timeline, step time.Duration) {
	end := cmp.Or(q.Until, now)
	period := min(max(end.Sub(since), time.Minute), history.HourRetention)
	step = chooseStep(period.Round(time.Minute), (period + now.Sub(end)).Round(time.Minute))
	t.Step = step.Seconds()
	if !q.Until.IsZero() { // a report has no record from outside its period
		t.From = end.Add(-period).Truncate(min(step, time.Hour))
		t.Until = t.From.Add((end.Sub(t.From) + step - 1).Truncate(step))
		return t, step
	}
	// The last point holds the last step that has ended.
	t.Until = now.Add(-history.Step).Truncate(step).Add(step)
	t.From = t.Until.Add(-(period.Round(time.Minute) + step - 1).Truncate(step))
	if step > history.Step && t.From.After(since) && period < history.HourRetention && period%step > time.Minute {
		t.From = t.From.Add(-step)
	}
	return t, step
}

// readTimeline is like NewTimeline, but its points begin at since.
func readTimeline(info Info, q TimelineQuery, since, now time.Time) Timeline {
	t, step := newPeriod(q, since, now)
	end := cmp.Or(q.Until, now)
	events := info.listEvents(now.Add(-history.HourRetention), now)
	events = slices.DeleteFunc(events, func(e Event) bool { return !q.Until.IsZero() && !e.At.Before(end) })
	r := newTimelineReader(&t, q, step, findLastReleases(events, now))
	r.read(info.History.findStore(), cmp.Or(q.Until, t.Until), info.Name)
	t.addEntries(EventsSince(events, q.Since), r)
	t.addFailures(r.minutes)
	t.addPeaks(r)
	t.addCosts(info.History, r, events, now)
	t.Headline = t.describe(cmp.Or(human.Printable(q.Site), human.Printable(info.Cluster)), q.Since, end)
	return t
}

// findStore returns the store of h, or an empty one. h may be nil.
func (h *History) findStore() *history.Store {
	if h == nil || h.store == nil {
		return history.NewStore(func() string { return "" })
	}
	return h.store
}

func isSelected(farm, selected string) bool { return selected == "" || farm == selected }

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
