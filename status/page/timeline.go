package page

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"backhand/gossip/finding"
	"backhand/status"
	"backhand/status/history"
	"backhand/status/internal/cell"
)

// period is a length of the timeline that the viewer can choose.
type period struct {
	key, label string
	length     time.Duration
}

var periods = []period{{"15m", "15 minutes", 15 * time.Minute}, {"24h", "24 hours", 24 * time.Hour}, {"30d", "30 days", 30 * 24 * time.Hour}}

// findPeriod returns the period with the key, or else a day.
func findPeriod(key string) period {
	if i := slices.IndexFunc(periods, func(p period) bool { return p.key == key }); i >= 0 {
		return periods[i]
	}
	return periods[1]
}

// readHistory sets the timeline and the past that the options select.
func (h *handler) readHistory(p *page, isPoll bool) {
	v, farm := p.cachedView, ""
	if farms := p.narrow().farms; len(farms) == 1 {
		farm = farms[0]
	}
	p.period = findPeriod(p.Options.Period)
	q := status.TimelineQuery{Since: v.Now.Add(-p.period.length), Farm: farm, FitsRecords: true}
	p.timeline = h.timelines.get(historyKey{p.period.key, farm}, v.Now, isPoll, func() status.Timeline { return status.NewTimeline(v.info, q, v.Now) })
	if at := p.Options.moment(); !at.IsZero() {
		p.past = cmp.Or(
			h.pasts.get(historyKey{p.Options.Moment, farm}, v.Now, isPoll, func() status.Past { return status.FindPast(v.info, at, farm, v.Now) }),
			&status.Past{From: at, Until: at})
	}
}

// timelineSection is the data of the timeline's template.
type timelineSection struct {
	Headline     string
	Periods      []flowChoice
	Drawing      *drawing // nil if the period has no record
	Lines        truncatedList[timelineLine]
	Peaks        truncatedList[timelineLine]
	MissingPeaks []string
}

// timelineLine is a sentence under the drawing.
type timelineLine struct {
	ID         string // of its element, which keeps the focus when lines are added
	Time, Href string
	Label      string
	Level      finding.Level
	Text, Note string
}

// Timeline returns the timeline for the selected site and host, or nil if the disk is too slow.
func (p page) Timeline() *timelineSection {
	if p.timeline == nil {
		return nil
	}
	t := *p.timeline
	if name := p.Options.Member; name != "" {
		t.Hosts = keep(t.Hosts, func(l status.Lane) bool { return l.Name == name })
		serves := func(farm string) bool {
			return len(t.Hosts) == 0 || t.Hosts[0].Role == history.Front || slices.Contains(t.Hosts[0].Farms, farm)
		}
		t.Entries = keep(t.Entries, func(e status.Entry) bool {
			return slices.Contains(e.Hosts, name) || (len(e.Hosts) == 0 && (e.Kind == status.EntryGap || (e.IsTrouble() && serves(e.Farm))))
		})
		t.Peaks, t.MissingPeaks = keep(t.Peaks, func(peak status.Peak) bool { return serves(peak.Farm) }), nil
	}
	s := &timelineSection{Headline: t.Headline, MissingPeaks: t.MissingPeaks}
	for _, choice := range periods {
		s.Periods = append(s.Periods, flowChoice{link{choice.label, p.Options.LinkWith("period", choice.key)}, choice == p.period})
	}
	if !t.Began.IsZero() {
		s.Drawing = p.draw(&t)
	}
	const maxLines = 12
	entries, isExpanded := t.Entries, p.Options.ExpandedList == "events"
	if isExpanded {
		entries = cell.PickEntries(entries, maxExpandedLines)
	} else {
		entries = cell.PickEntries(entries, maxLines)
		s.Lines.Omitted = len(t.Entries) - len(entries)
	}
	taken := map[string]int{}
	newID := func(kind string, at time.Time) string {
		id := fmt.Sprint(kind, "-", at.Unix())
		taken[id]++
		return fmt.Sprint(id, "-", taken[id])
	}
	for _, e := range entries {
		s.Lines.List = append(s.Lines.List, timelineLine{
			newID(e.Kind, e.At), cell.PeriodText(e.At, e.Until, p.Now), p.entryLink(e), e.Label, e.Level, e.Text, e.Note,
		})
	}
	for _, peak := range cell.PickPeaks(t.Peaks, isExpanded) {
		s.Peaks.List = append(s.Peaks.List, timelineLine{
			newID("peak", time.Time{}), cell.PeriodText(peak.At, peak.Until, p.Now), p.entryLink(status.Entry{At: peak.At, Until: peak.Until}),
			"Peak", finding.LevelWell, peak.Text, peak.Answer,
		})
	}
	s.Peaks.Omitted = len(t.Peaks) - len(s.Peaks.List)
	return s
}

// Costs returns the kinds of pages in the period of the timeline, or nil if there are none.
func (p page) Costs() *status.Costs {
	if p.timeline == nil || len(p.timeline.Costs.Kinds) == 0 {
		return nil
	}
	return &p.timeline.Costs
}

// maxExpandedLines keeps a month with a flapping member from making the page megabytes long.
const maxExpandedLines = 500

// entryLink returns the link to the map in the middle of an entry.
func (p page) entryLink(e status.Entry) string {
	return p.momentLink(e.At.Add(cmp.Or(e.Until, p.Now.Add(-status.StepDuration)).Sub(e.At) / 2))
}

// momentLink returns the link to the map as it was.
func (p page) momentLink(at time.Time) string {
	return p.Options.LinkWith("when", strconv.FormatInt(at.Unix(), 10))
}

// pastSection is the data of the template for the map as it was.
type pastSection struct {
	Time, Summary  string
	Scope          string // names the selected site
	Earlier, Later string // the latter is "" at the last record
	Map            *page  // nil in a gap
}

// Past returns the map of the chosen moment, or nil if the page shows the present.
func (p page) Past() *pastSection {
	if p.past == nil {
		return nil
	}
	past := *p.past
	s := &pastSection{
		Time: cell.PeriodText(past.From, past.Until, p.Now), Summary: p.Agent.Name + " has no record of this time.",
		Earlier: p.momentLink(past.From.Add(-time.Second)), Later: p.momentLink(past.Until.Add(time.Second)),
	}
	if len(p.farms) == 1 {
		s.Scope = " for " + p.FarmLabel(p.farms[0])
	}
	if !past.Until.Add(time.Second).Before(p.Now.Add(-status.StepDuration)) {
		s.Later = ""
	}
	if len(past.Rows) == 0 {
		s.Time = cell.PeriodText(p.Options.moment(), p.Options.moment(), p.Now)
		return s
	}
	s.Summary = status.FormatRate(past.Rate) + " requests/s arrived."
	if past.PageTime > 0 {
		s.Summary += " A page took " + status.FormatLatency(past.PageTime.Seconds()) + "."
	}
	if past.Failed > 0 {
		s.Summary += " " + status.FormatPercent(min(float64(past.Failed)/float64(past.Pages), 1)) + " of the pages failed."
	}
	then := status.View{Agent: p.Agent, Now: p.Now, Rows: past.Rows, Rate: past.Rate, AllFarms: p.cachedView.AllFarms}
	s.Map = &page{cachedView: newCachedView(then, p.pathPrefix), View: then, Options: p.Options, past: p.past}
	return s
}
