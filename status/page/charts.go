package page

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/candidacy"
	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
)

// Time charts are status.MaxHistorySteps units wide, and their right edge is the present.

type svgPath struct{ Class, D string }

// chart is a metric's current value and its 15-minute graph.
type chart struct {
	Name, Current string
	Alert         bool
	Paths         []svgPath
}

func farmFiguresCharts(f status.FarmFigures) []chart {
	s := f.Series
	top := func(list []float32) float32 { return slices.Max(append([]float32{0}, list...)) }
	errors, waits := "none", tabular.Missing
	if f.Errors > 0 {
		errors = status.FormatRate(f.Errors) + "/s"
	}
	if f.P99 > 0 && f.Errors < f.Rate/2 { // errors are quick
		waits = status.FormatLatency(f.P50) + ", " + status.FormatLatency(f.P99)
	}
	return []chart{
		{"Requests", status.FormatRate(f.Rate) + "/s", false, []svgPath{{"", areaChartPath(s.Requests, top(s.Requests))}}},
		{"Errors", errors, f.Errors > status.WarningErrorRatio*f.Rate, []svgPath{{"err", areaChartPath(s.Errors, max(top(s.Errors), top(s.Requests)/20))}}},
		{"Median, slowest 1%", waits, false, []svgPath{{"p99", areaChartPath(s.P99, top(s.P99))}, {"", areaChartPath(s.P50, top(s.P99))}}},
		{
			"Available", fmt.Sprintf("%d of %d", f.CanServe, f.Members), f.CanServe == 0 && f.Members > 0,
			[]svgPath{{"", areaChartPath(s.CanServe, max(top(s.CanServe), float32(f.Members)))}},
		},
	}
}

// loadCharts draws a host's load average and CPU use. The load's scale is at least its number of
// CPUs, so that an idle host looks idle.
func loadCharts(points []status.LoadPoint, cpus int) []chart {
	if len(points) == 0 {
		return nil
	}
	var load, cpu []float32
	for _, p := range points {
		load, cpu = append(load, p.Load), append(cpu, p.CPU)
	}
	peak := slices.Max(load)
	return []chart{
		{Name: "Load", Current: status.FormatDecimal(float64(peak)), Paths: []svgPath{{"", areaChartPath(load, max(peak, float32(cpus)))}}},
		{Name: "CPU", Current: status.FormatWholePercent(float64(slices.Max(cpu))), Paths: []svgPath{{"", areaChartPath(cpu, 1)}}},
	}
}

// areaChartPath returns an SVG path for an area chart 24 units high, scaled to top. The bottom
// edge, the right edge and zero values lie outside the view box.
func areaChartPath(values []float32, top float32) string {
	const bottom = 26
	y := func(i int) int {
		if !(values[i] > 0) {
			return bottom
		}
		return 23 - int(math.Round(21*min(1, status.FiniteOrZero(float64(values[i]/top)))))
	}
	if len(values) == 0 {
		return ""
	}
	left := status.MaxHistorySteps - len(values)
	b := fmt.Appendf(nil, "M%d %dV%dl", left-1, bottom, y(0))
	atX, atY := -1, y(0)
	for i := range values {
		if y(i) != atY || i+1 == len(values) || y(i+1) != atY {
			b = append(strconv.AppendInt(b, int64(i-atX), 10), ' ')
			b = append(strconv.AppendInt(b, int64(y(i)-atY), 10), ' ')
			atX, atY = i, y(i)
		}
	}
	return string(b) + "3 0V26z"
}

// runLengthPaths draws n positions, right-aligned within width, as one path of horizontal lines per
// class. Positions whose class is "" are skipped.
func runLengthPaths(n, width int, class func(i int) string) (out []svgPath) {
	for from, to := 0, 0; from < n; from = to {
		c := class(from)
		for to < n && class(to) == c {
			to++
		}
		if c != "" {
			out = appendPath(out, c, fmt.Sprintf("M%d 0h%d", width-n+from, to-from))
		}
	}
	return out
}

func appendPath(paths []svgPath, class, d string) []svgPath {
	i := slices.IndexFunc(paths, func(s svgPath) bool { return s.Class == class })
	if i < 0 {
		return append(paths, svgPath{class, d})
	}
	paths[i].D += d
	return paths
}

// levelTimelineChart draws the history of verdict levels, with a text alternative as its name.
func levelTimelineChart(levels []finding.Level) chart {
	n := map[finding.Level]time.Duration{}
	for _, l := range levels {
		n[l] += status.StepDuration
	}
	classes := map[finding.Level]string{finding.LevelWell: "l0", finding.LevelLook: "l1", finding.LevelErrors: "l2"}
	return chart{
		Name: "Last 15 minutes: critical for " + cell.FormatRoughDuration(n[finding.LevelErrors]) +
			", warnings for " + cell.FormatRoughDuration(n[finding.LevelLook]),
		Paths: runLengthPaths(len(levels), status.MaxHistorySteps, func(i int) string { return classes[levels[i]] }),
	}
}

func timelineClass(c byte) string {
	switch c {
	case '-', '!':
		return string(status.Lost)
	case '~':
		return string(status.Aside)
	}
	return ""
}

// utilizationBars draws a bar for each second of [status.Row.Beats].
func utilizationBars(beats string) (out []svgPath) {
	for i, c := range []byte(beats) {
		class, height := timelineClass(c), 4
		if class == "" {
			height = 1 + 2*int(c-'0')
		}
		out = appendPath(out, class, fmt.Sprintf("M%d.5 20v-%d", status.TimelineSeconds-len(beats)+i, height))
	}
	return out
}

// timelinePath draws the event's time span.
func timelinePath(e status.Event, now time.Time) string {
	x := func(t time.Time) int { return max(-1, status.MaxHistorySteps-1-int(now.Sub(t)/status.StepDuration)) }
	return fmt.Sprintf("M%d 0H%d", x(e.At), x(cmp.Or(e.Until, now))+1)
}

// maxStepArguments keeps a list of cookie names on one line.
const maxStepArguments = 24

// funnelStage shows how many candidates remain after one step of a chain.
type funnelStage struct {
	Step, Remaining string
	Width           int    // 0 to 8
	Arguments       string // of Step, abbreviated
	Text            string // both in full
	IsAuto          bool   // it stands for several steps
}

// chainFunnel returns the farm's candidates and then a stage per step. Unless expandsAuto is set,
// auto is one step, as in the configuration file.
func chainFunnel(r status.RouteView, expandsAuto bool) []funnelStage {
	if r.Farm == "" { // the agent itself responds
		return []funnelStage{{Step: strings.Join(r.Chain, ", ")}}
	}
	width := func(left int) int {
		return max(min(left, 1), int(8*math.Sqrt(float64(left)/float64(max(r.Members, left, 1)))))
	}
	out := []funnelStage{{Step: "candidates", Remaining: fmt.Sprintf("%d of %d", r.Candidates, r.Members), Width: width(r.Candidates)}}
	if r.Pinned > 0 {
		out = append(out, funnelStage{Step: "session", Remaining: "decides " + status.FormatPercent(r.Pinned), Width: width(r.Candidates)})
	}
	for i := 0; i < len(r.Chain); i++ {
		name, arguments, _ := strings.Cut(r.Chain[i], " ")
		stage := funnelStage{Step: name, Arguments: tabular.Truncate(arguments, maxStepArguments), Text: r.Chain[i]}
		if !expandsAuto && slices.Contains(r.AutoAt, i) {
			stage = funnelStage{Step: candidacy.Auto, IsAuto: true}
			i += len(candidacy.DefaultChain()) - 1
		}
		stage.Remaining, stage.Width = "idle", width(r.Candidates)
		if i < len(r.Left) {
			stage.Remaining, stage.Width = strconv.Itoa(r.Left[i])+" left", width(r.Left[i])
		}
		out = append(out, stage)
	}
	return out
}

// Destinations lists the members that received most of the route's requests.
func (p page) Destinations(r status.RouteView) string {
	var words []string
	for _, s := range r.To[:min(len(r.To), status.MaxNamedMembers)] {
		words = append(words, strings.ReplaceAll(p.HostLabel(s.Name)+" "+status.FormatPercent(s.Share), " ", "\u00a0"))
	}
	if more := len(r.To) + r.MoreTo - len(words); more > 0 {
		words = append(words, human.Plural(more, "other"))
	}
	return strings.Join(words, ", ")
}
