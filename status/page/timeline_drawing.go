package page

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/history"
	"backhand/status/internal/cell"
)

// A lane is one unit wide for each point, and laneHeight units high. Everything else is placed in
// percent, because the page's policy allows no inline styles.
const (
	laneHeight = 40
	maxLanes   = 12
)

// drawing is the picture of a timeline.
type drawing struct {
	Width   int
	Traffic []lane
	Hosts   truncatedList[lane]
	Frames  []mark // around the spells and the chosen moment
	Flags   []mark // for the releases
	Moments []mark // the links
	Ticks   []mark
}

// lane is one row of a drawing.
type lane struct {
	Name, Note, Href string
	Paths            []svgPath
	Labels           []mark
}

// mark is something at a place on the time axis.
type mark struct {
	X, Width          string
	Class, Text, Href string
}

// axis converts times to places.
type axis struct{ from, until time.Time }

func (a axis) shareOf(t time.Time) float64 {
	return min(max(t.Sub(a.from).Seconds()/a.until.Sub(a.from).Seconds(), 0), 1)
}

func formatPlace(share float64) string { return strconv.FormatFloat(100*share, 'f', 2, 64) + "%" }

// span returns a mark for a period, which is wide enough to be seen.
func (a axis) span(from, until time.Time, class string) mark {
	const minWidth = 0.006
	width := max(a.shareOf(until)-a.shareOf(from), minWidth)
	return mark{X: formatPlace(min(max((a.shareOf(from)+a.shareOf(until)-width)/2, 0), 1-width)), Width: formatPlace(width), Class: class}
}

// placeLabel returns a text that begins at a place or, near the right edge, ends at another.
func placeLabel(text string, begin, otherEnd float64) mark {
	const lastBegin = 0.7
	if begin > lastBegin && otherEnd > 1-lastBegin {
		return mark{X: formatPlace(otherEnd), Class: "end", Text: text}
	}
	return mark{X: formatPlace(min(begin, lastBegin)), Text: text}
}

// The name of a job, and that of a release, need these shares of the axis on a phone.
const minLabelGap, minFlagGap = 0.3, 0.08

func (p page) draw(t *status.Timeline) *drawing {
	d, a := &drawing{Width: len(t.Points), Traffic: drawTraffic(t)}, axis{t.From, t.Until}
	hosts := t.Hosts
	if len(hosts) > maxLanes {
		hosts = slices.SortedStableFunc(slices.Values(hosts), func(a, b status.Lane) int { return cmp.Compare(weighTrouble(b), weighTrouble(a)) })
	}
	shown := truncateList(hosts, maxLanes, p.Options, "lanes")
	d.Hosts.Omitted = shown.Omitted
	for _, h := range shown.List {
		l := drawHost(h)
		l.Paths = append(l.Paths, drawSlowTimes(t, h)...)
		l.Href = p.Options.LinkWith("member", h.Name)
		d.Hosts.List = append(d.Hosts.List, l)
	}
	const maxMarks = 100
	lastLabel := math.Inf(1)
	for _, e := range t.Entries {
		switch x := a.shareOf(e.At); {
		case !e.Until.IsZero() && e.Until.Before(t.From):
		case e.IsTrouble() && len(d.Frames) < maxMarks:
			frame := a.span(e.At, cmp.Or(e.Until, t.Until), e.Kind)
			if cmp.Or(e.Until, t.Until).Sub(e.At).Seconds() < 3*t.Step { // a point under it may be a calm one
				frame.Href, frame.Text = p.entryLink(e), cell.PeriodText(e.At, e.At, p.Now)
			}
			d.Frames = append(d.Frames, frame)
		case e.Kind == status.EntryRelease && len(d.Flags) < maxMarks:
			flag := mark{X: formatPlace(x)}
			if lastLabel-x > minFlagGap {
				flag.Text, lastLabel = tabular.Truncate(cmp.Or(e.Version, "release"), 12), x
				flag.Class = map[bool]string{true: "end"}[x > 1-minFlagGap/2]
			}
			d.Flags = append(d.Flags, flag)
		}
	}
	if past := p.past; past != nil && past.Until.After(t.From) && past.From.Before(t.Until) {
		d.Frames = append(d.Frames, a.span(past.From, past.Until, "chosen"))
	}
	for i, point := range t.Points {
		if point != nil {
			text := cell.PeriodText(point.Moment, point.Moment, p.Now)
			if took := max(point.Time, point.SlowTime); took > 0 {
				text += ", " + status.FormatLatency(took)
			}
			d.Moments = append(d.Moments, mark{X: strconv.Itoa(i), Text: text, Href: p.momentLink(point.Moment)})
		}
	}
	d.Ticks = drawTicks(a, p.Now.Location())
	return d
}

// weighTrouble returns a larger number for a host whose lane has more to show.
func weighTrouble(l status.Lane) (weight float64) {
	for _, p := range l.Points {
		if p != nil {
			weight += p.Other + status.BoolToFloat(p.Condition != status.Well)
		}
	}
	return weight + float64(len(l.Points))*status.BoolToFloat(l.Role == history.Watch)
}

// drawTicks returns up to six round times.
func drawTicks(a axis, zone *time.Location) (ticks []mark) {
	const margin = 0.05
	year, month, day := a.from.In(zone).Date()
	const maxTicks, day24 = 6, 24 * 60
	choices := []int{3, 5, 10, 30, 60, 2 * 60, 4 * 60, 12 * 60, day24, 2 * day24, 6 * day24}
	fits := slices.IndexFunc(choices, func(n int) bool { return a.until.Sub(a.from).Minutes() <= float64(maxTicks*n) })
	minutes, layout := choices[(fits+len(choices))%len(choices)], "15:04"
	if minutes >= day24 {
		layout = "Jan 2"
	}
	for i := 0; ; i += minutes {
		t := time.Date(year, month, day, 0, i, 0, 0, zone)
		if x := a.shareOf(t); x > 1-margin {
			return ticks
		} else if x > margin {
			ticks = append(ticks, mark{X: formatPlace(x), Text: t.Format(layout)})
		}
	}
}

// areaPath returns the path of a bar for each point. height returns a share of the lane's, and a
// positive one is always visible.
func areaPath[T any](class string, points []*T, height func(*T) float64) []svgPath {
	var b []byte
	at, run, isEmpty := 0, 0, true
	for _, p := range points {
		y := 0
		if p != nil {
			y = int(math.Ceil(laneHeight * min(max(status.FiniteOrZero(height(p)), 0), 1)))
		}
		if y != at {
			b, at, run, isEmpty = fmt.Appendf(b, "h%dv%d", run, at-y), y, 0, false
		}
		run++
	}
	if isEmpty {
		return nil
	}
	return []svgPath{{class, fmt.Sprintf("M0 %d%sh%dV%[1]dz", laneHeight, b, run)}}
}

// knownPath returns the background of a lane, which a gap lacks.
func knownPath[T any](points []*T) []svgPath {
	return areaPath("known", points, func(*T) float64 { return 1 })
}

// drawTraffic returns the lanes of the time of a page and of the requests.
func drawTraffic(t *status.Timeline) []lane {
	// The usual time stays in the lower half, and the root keeps it visible beside a long spell.
	longest, highest := 4*t.Usual, 0.0
	for _, p := range t.Points {
		if p != nil {
			longest, highest = max(longest, p.Time, p.SlowTime), max(highest, p.Rate)
		}
	}
	times := lane{Name: "Time of a page", Paths: slices.Concat(
		knownPath(t.Points),
		areaPath("took", t.Points, func(p *status.Point) float64 { return math.Sqrt(p.Time / longest) }),
		areaPath("late", t.Points, func(p *status.Point) float64 { return math.Sqrt(p.SlowTime / longest) }),
	)}
	if t.Usual > 0 {
		times.Note = "usually " + status.FormatLatency(t.Usual)
	}
	const minFailedShare, minFailedHeight = 0.01, 0.1
	requests := lane{Name: "Requests", Note: "top: " + status.FormatRate(highest) + "/s over " + cell.StepText(*t), Paths: slices.Concat(
		knownPath(t.Points),
		areaPath("", t.Points, func(p *status.Point) float64 { return p.Rate / highest }),
		areaPath("lost", t.Points, func(p *status.Point) float64 {
			if share := float64(p.Failed) / float64(p.Pages); share >= minFailedShare {
				return max(share*p.Rate/highest, minFailedHeight)
			}
			return 0
		}),
	)}
	return []lane{times, requests}
}

var roleNotes = map[history.Role]string{history.Front: "front", history.Watch: "serves no site", history.Static: "static"}

// drawHost returns the lane of a host: its own work, and other work above that.
func drawHost(h status.Lane) lane {
	own := func(p *status.HostPoint) float64 {
		if h.Role == history.Front || h.Role == history.Watch {
			return max(p.CPU-p.Other, 0)
		}
		return p.Busy
	}
	const minOtherHeight = 0.15
	l := lane{Name: h.Name, Note: roleNotes[h.Role], Labels: labelOtherWork(h.Points), Paths: slices.Concat(
		knownPath(h.Points),
		areaPath("other", h.Points, func(p *status.HostPoint) float64 {
			return status.BoolToFloat(p.Other > 0) * (own(p) + max(p.Other, minOtherHeight))
		}),
		areaPath("", h.Points, own),
	)}
	for _, c := range []status.Condition{status.Aside, status.Failing, status.Lost} {
		l.Paths = append(l.Paths, areaPath(string(c), h.Points, func(p *status.HostPoint) float64 { return status.BoolToFloat(p.Condition == c) })...)
	}
	return l
}

// drawSlowTimes marks the points of a lane at which its host was slow, and the others were not.
func drawSlowTimes(t *status.Timeline, h status.Lane) []svgPath {
	const height = 0.25
	step, heights := time.Duration(t.Step*float64(time.Second)), make([]*float64, len(h.Points))
	for _, e := range t.Entries {
		if e.Kind == status.EntrySlow && slices.Contains(e.Hosts, h.Name) {
			for i := max(e.At.Sub(t.From)/step, 0); int(i) < len(heights) && t.From.Add(i*step).Before(cmp.Or(e.Until, t.Until)); i++ {
				heights[i] = new(height)
			}
		}
	}
	return areaPath("late", heights, func(height *float64) float64 { return *height })
}

// labelOtherWork names the largest jobs in a lane, as far as there is room.
func labelOtherWork(points []*status.HostPoint) (labels []mark) {
	type job struct {
		name             string
		begin, end, size float64
	}
	var jobs []job
	unit := 1 / float64(len(points))
	for i, p := range points {
		if p == nil || p.Other == 0 {
			continue
		}
		name := cmp.Or(p.OtherUnit, otherWorkNames[p.OtherKind])
		if i == 0 || points[i-1] == nil || points[i-1].Other == 0 || jobs[len(jobs)-1].name != name {
			jobs = append(jobs, job{name: name, begin: float64(i) * unit})
		}
		last := &jobs[len(jobs)-1]
		last.end, last.size = float64(i+1)*unit, last.size+p.Other
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(b.size, a.size) })
	var labeled []job
	for _, j := range jobs {
		if !slices.ContainsFunc(labeled, func(o job) bool { return math.Abs(o.end-j.end) < 2*minLabelGap }) {
			labeled, labels = append(labeled, j), append(labels, placeLabel(tabular.Truncate(j.name, 32), j.end, j.begin))
		}
	}
	return labels
}

var otherWorkNames = map[string]string{"cpu": "other programs", "steal": "hypervisor", "disk": "disk waits", "memory": "memory waits"}
