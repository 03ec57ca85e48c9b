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

// timelineReader sums up the records of a timeline. It keeps none of them, so its memory does not
// grow with the period.
type timelineReader struct {
	t            *Timeline
	q            TimelineQuery
	step, length time.Duration // of a point, and of a record
	releases     releases

	total   history.Record           // without hosts
	times   []float64                // of a page, in each record
	minutes map[string][]failedPages // by farm; only if the records are minutes
	gaps    []Entry
	peaks   history.PeakFinder
	// sinceRelease has the costs after the last release of their farm.
	sinceRelease history.Costs

	column int // the index of the point that is being summed
	point  pointSum
	hosts  history.Record
	lanes  map[string]*Lane
}

// failedPages counts the pages of a farm in one minute.
type failedPages struct {
	start         time.Time
	pages, failed uint64
}

func newTimelineReader(t *Timeline, q TimelineQuery, step time.Duration, all releases) *timelineReader {
	r := &timelineReader{t: t, q: q, step: step, length: time.Minute, releases: all, minutes: map[string][]failedPages{}, lanes: map[string]*Lane{}}
	if step >= time.Hour {
		r.length = time.Hour
	}
	t.Points = make([]*Point, t.Until.Sub(t.From)/step)
	return r
}

// hasSite reports whether the query selects the pages of a site.
func (q TimelineQuery) hasSite(s history.Site) bool {
	return isSelected(s.Farm, q.Farm) && (q.Site == "" || q.Site == s.Farm || isSameSite(s.Name, q.Site))
}

// isSameSite reports whether the label of a site stands for a host name.
func isSameSite(label, host string) bool {
	name, _, _ := strings.Cut(label, " ") // a farm's name may follow
	return Site{Name: name}.HasName(strings.ToLower(host))
}

// hasFarm reports whether the query selects a part of a farm. It must follow read.
func (r *timelineReader) hasFarm(farm string) bool {
	return r.q.hasSite(history.Site{Farm: farm}) || slices.ContainsFunc(r.t.Sites, func(s SiteTotal) bool { return s.Farm == farm })
}

// read adds the records that begin before until, and sets the figures of the timeline.
func (r *timelineReader) read(store *history.Store, until time.Time, agent string) {
	t, records := r.t, store.Hours(r.t.From, until)
	if r.length == time.Minute {
		records = store.Minutes(t.From.Truncate(time.Minute), until)
	}
	var end time.Time // of the last record
	var minutes []*history.Record
	for record := range records {
		if t.Began.IsZero() {
			t.Began = record.Start
		} else if record.Start.After(end) {
			r.gaps = append(r.gaps, newGap(end, record.Start, agent))
		}
		end = record.Start.Add(r.length)
		r.addToTotals(record)
		if r.step == history.Step {
			minutes = append(minutes, record)
		} else {
			r.addToPoint(int(record.Start.Sub(t.From)/r.step), record)
		}
	}
	if r.step == history.Step {
		r.addSteps(store.Steps(), minutes)
	}
	r.endPoint()
	r.setTotals()
	r.setLanes()
}

func (r *timelineReader) addToTotals(record *history.Record) {
	var sum node.PageTally
	for site, pages := range record.Sites {
		if !r.q.hasSite(site) {
			continue
		}
		r.total.AddSite(site, pages)
		sum.Add(pages)
		all := r.minutes[site.Farm]
		if r.length == time.Minute {
			if len(all) == 0 || !all[len(all)-1].start.Equal(record.Start) {
				all = append(all, failedPages{start: record.Start})
			}
			last := &all[len(all)-1]
			last.pages, last.failed, r.minutes[site.Farm] = last.pages+pages.Pages, last.failed+pages.Failed, all
		}
	}
	if sum.Timed > 0 {
		r.times = append(r.times, sum.Time().Seconds())
	}
	for name, f := range record.Farms {
		r.total.AddFarm(name, f)
	}
	if r.length == time.Minute {
		r.peaks.AddMinute(record, r.t.From)
	} else {
		r.peaks.AddHour(record)
	}
	for kind, c := range record.Costs {
		if isSelected(kind.Farm, r.q.Farm) && !record.Start.Before(r.t.From) {
			r.total.Costs.Add(kind, c)
			if !record.Start.Before(r.releases.of(kind.Farm).end()) {
				r.sinceRelease.Add(kind, c)
			}
		}
	}
}

// addSteps gives each point its step. Before the first, which a restart has begun, it gives it the
// whole minute.
func (r *timelineReader) addSteps(steps, minutes []*history.Record) {
	firstStep := r.t.Until
	if len(steps) > 0 {
		firstStep = steps[0].Start
	}
	isNew := func(minute *history.Record) bool { // no earlier process has a part in it
		seconds := minute.Seconds
		for _, s := range steps {
			seconds -= s.Seconds * BoolToFloat(s.Start.Truncate(time.Minute).Equal(minute.Start))
		}
		return seconds < 1
	}
	minutes = slices.DeleteFunc(minutes, isNew)
	for i := range r.t.Points {
		start := r.t.From.Add(time.Duration(i) * history.Step)
		all, wanted := steps, start
		if start.Before(firstStep) {
			all, wanted = minutes, start.Truncate(time.Minute)
		}
		for _, record := range all {
			if record.Start.Equal(wanted) {
				r.addToPoint(i, record)
			}
		}
	}
}

func (r *timelineReader) addToPoint(column int, record *history.Record) {
	if column != r.column {
		r.endPoint()
	}
	r.column = column
	r.point.add(record, r.q, r.length)
	r.hosts.AddHosts(record.Hosts)
}

// endPoint sets the points of the requests and the hosts in the current column.
func (r *timelineReader) endPoint() {
	if r.point.seconds == 0 {
		return
	}
	p := r.point.result()
	if r.step == history.Step { // its record may be a minute
		p.Moment = r.t.From.Add(time.Duration(r.column) * r.step)
	}
	r.t.Points[r.column] = p
	for name, h := range r.hosts.Hosts {
		if r.lanes[name] == nil {
			r.lanes[name] = &Lane{Name: name, Points: make([]*HostPoint, len(r.t.Points))}
		}
		l := r.lanes[name]
		l.Role, l.Points[r.column], l.last = h.Role, newHostPoint(h), r.column
		l.Farms = strings.FieldsFunc(h.Farms, func(c rune) bool { return c == '\n' })
	}
	if excess := len(r.lanes) - history.MaxHosts; excess > 0 { // those that left first lose their lanes
		for _, l := range slices.SortedFunc(maps.Values(r.lanes), func(a, b *Lane) int { return a.last - b.last })[:excess] {
			delete(r.lanes, l.Name)
		}
	}
	r.point, r.hosts = pointSum{}, history.Record{}
}

// setTotals sets the figures of the whole period.
func (r *timelineReader) setTotals() {
	t := r.t
	slices.Sort(r.times)
	if len(r.times) > 0 {
		t.Usual = r.times[(len(r.times)-1)/2]
	}
	t.Sites, t.farms = []SiteTotal{}, r.total.Farms
	for site, pages := range r.total.Sites {
		t.Sites = append(t.Sites, SiteTotal{cmp.Or(site.Name, site.Farm), site.Farm, pages.Pages, pages.Failed, pages.Time().Seconds()})
	}
	slices.SortFunc(t.Sites, func(a, b SiteTotal) int {
		return cmp.Or(cmp.Compare(b.Pages, a.Pages), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Farm, b.Farm))
	})
}

func (r *timelineReader) setLanes() {
	order := []history.Role{history.Member, history.Static, history.Watch, history.Front}
	r.t.Hosts = []Lane{}
	for _, l := range slices.SortedFunc(maps.Values(r.lanes), func(a, b *Lane) int {
		return cmp.Or(slices.Index(order, a.Role)-slices.Index(order, b.Role), human.CompareNatural(a.Name, b.Name))
	}) {
		if len(l.Farms) == 0 || slices.ContainsFunc(l.Farms, r.hasFarm) {
			r.t.Hosts = append(r.t.Hosts, *l)
		}
	}
}

// pointSum adds up the records of a [Point].
type pointSum struct {
	point                           Point // only its Moment and SlowTime
	pages                           node.PageTally
	seconds, requests, mostRequests float64
}

// add adds the part of a record that q selects.
func (s *pointSum) add(r *history.Record, q TimelineQuery, length time.Duration) {
	const minSlowPages = 2
	requests, slowTime := 0.0, 0.0
	for name, f := range r.Farms {
		if q.Site == "" && isSelected(name, q.Farm) {
			requests += f.Requests
		}
	}
	for site, pages := range r.Sites {
		if !q.hasSite(site) {
			continue
		}
		s.pages.Add(pages)
		if q.Site != "" { // files are counted only by farm
			requests += float64(pages.Pages)
		}
		// A spell fills only a part of an hour.
		took, _ := pages.SlowTime()
		if pages.Slow >= minSlowPages && float64(pages.Slow)*max(2, r.Seconds/300) > float64(pages.Compared) {
			slowTime = max(slowTime, took.Seconds())
		}
	}
	if p := &s.point; s.seconds == 0 || slowTime > p.SlowTime || (p.SlowTime == 0 && requests > s.mostRequests) {
		p.Moment, p.SlowTime, s.mostRequests = r.Start.Add(length/2), slowTime, requests
	}
	s.seconds, s.requests = s.seconds+r.Seconds, s.requests+requests
}

func (s *pointSum) result() *Point {
	p := s.point
	p.Rate, p.Pages, p.Failed, p.Time = FiniteOrZero(s.requests/s.seconds), s.pages.Pages, s.pages.Failed, s.pages.Time().Seconds()
	return &p
}
