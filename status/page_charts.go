package status

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// All pictures of time are as many units wide as there are steps, and end now.

// stroke is a path of SVG.
type stroke struct{ Class, D string }

// chart is a figure of a farm, with its quarter of an hour.
type chart struct {
	Name, Now string
	Bad       bool
	Strokes   []stroke
}

func (f FarmFigures) charts() []chart {
	s := f.Series
	top := func(list []float32) float32 { return slices.Max(append([]float32{0}, list...)) }
	errors, waits := "none", none
	if f.Errors > 0 {
		errors = rate(f.Errors) + "/s"
	}
	if f.P99 > 0 {
		waits = wait(f.P50) + ", " + wait(f.P99)
	}
	return []chart{
		{"Requests", rate(f.Rate) + "/s", false, []stroke{{"", area(s.Requests, top(s.Requests))}}},
		{"Errors", errors, f.Errors > errorsLook*f.Rate, []stroke{{"err", area(s.Errors, max(top(s.Errors), top(s.Requests)/20))}}},
		{"p50, p99", waits, false, []stroke{{"p99", area(s.P99, top(s.P99))}, {"", area(s.P50, top(s.P99))}}},
		{
			"Available", fmt.Sprintf("%d of %d", f.CanServe, f.Members), f.CanServe == 0 && f.Members > 0,
			[]stroke{{"", area(s.CanServe, max(top(s.CanServe), float32(f.Members)))}},
		},
	}
}

// area draws figures into a picture that is 24 high. Its foot, its right side and the figure 0 lie outside.
func area(figures []float32, top float32) string {
	const foot = 26
	y := func(i int) int {
		if !(figures[i] > 0) {
			return foot
		}
		return 23 - int(math.Round(21*min(1, finite(float64(figures[i]/top)))))
	}
	if len(figures) == 0 {
		return ""
	}
	left := steps - len(figures)
	b := fmt.Appendf(nil, "M%d %dV%dl", left-1, foot, y(0))
	atX, atY := -1, y(0)
	for i := range figures {
		if y(i) != atY || i+1 == len(figures) || y(i+1) != atY {
			b = append(strconv.AppendInt(b, int64(i-atX), 10), ' ')
			b = append(strconv.AppendInt(b, int64(y(i)-atY), 10), ' ')
			atX, atY = i, y(i)
		}
	}
	return string(b) + "3 0V26z"
}

// runs draws a line for each class over the places that are of it, in a picture so wide; "" is not drawn.
func runs(n, width int, class func(i int) string) (out []stroke) {
	for from, to := 0, 0; from < n; from = to {
		c := class(from)
		for to < n && class(to) == c {
			to++
		}
		if c != "" {
			out = drawOn(out, c, fmt.Sprintf("M%d 0h%d", width-n+from, to-from))
		}
	}
	return out
}

func drawOn(strokes []stroke, class, d string) []stroke {
	i := slices.IndexFunc(strokes, func(s stroke) bool { return s.Class == class })
	if i < 0 {
		return append(strokes, stroke{class, d})
	}
	strokes[i].D += d
	return strokes
}

// ribbon draws the levels of the verdict, and says the same in words.
func ribbon(levels []Level) chart {
	n := map[Level]time.Duration{}
	for _, l := range levels {
		n[l] += step
	}
	classes := map[Level]string{LevelWell: "l0", LevelLook: "l1", LevelErrors: "l2"}
	return chart{
		Name: "Last 15 minutes: errors for " + roughly(n[LevelErrors]) +
			", warnings for " + roughly(n[LevelLook]),
		Strokes: runs(len(levels), steps, func(i int) string { return classes[levels[i]] }),
	}
}

func beatClass(c byte) string {
	switch c {
	case '-', '!':
		return string(Lost)
	case '~':
		return string(Aside)
	}
	return ""
}

// rim draws the seconds of [Row.Beats] in which the member was not there.
func rim(beats string) []stroke {
	return runs(len(beats), stripLength, func(i int) string { return beatClass(beats[i]) })
}

// bars draws all of them, each as high as the member was busy.
func bars(beats string) (out []stroke) {
	for i, c := range []byte(beats) {
		class, height := beatClass(c), 4
		if class == "" {
			height = 1 + 2*int(c-'0')
		}
		out = drawOn(out, class, fmt.Sprintf("M%d.5 20v-%d", stripLength-len(beats)+i, height))
	}
	return out
}

// place draws when the event was.
func (e Event) place(now time.Time) string {
	x := func(t time.Time) int { return max(-1, steps-1-int(now.Sub(t)/step)) }
	return fmt.Sprintf("M%d 0H%d", x(e.At), x(cmp.Or(e.Until, now))+1)
}

// reach is a stretch of a route's stream: what a step has left.
type reach struct {
	Step, Left string
	Width      int // 0 to 8
}

// stream begins with the candidates of the farm. Behind them it is dry while no request takes the route.
func (r RouteView) stream() []reach {
	if r.Farm == "" { // it answers by itself
		return []reach{{Step: strings.Join(r.Chain, ", ")}}
	}
	width := func(left int) int {
		return max(min(left, 1), int(8*math.Sqrt(float64(left)/float64(max(r.Members, left, 1)))))
	}
	out := []reach{{"candidates", fmt.Sprintf("%d of %d", r.Candidates, r.Members), width(r.Candidates)}}
	for i, step := range r.Chain {
		if i < len(r.Left) {
			out = append(out, reach{step, strconv.Itoa(r.Left[i]) + " left", width(r.Left[i])})
		} else {
			out = append(out, reach{Step: step})
		}
	}
	return out
}

// to says where the route's requests went.
func (r RouteView) to() string {
	var words []string
	for _, s := range r.To[:min(len(r.To), namedMembers)] {
		words = append(words, strings.ReplaceAll(cut(s.Name, maxCell)+" "+percent(s.Share), " ", "\u00a0"))
	}
	if more := len(r.To) + r.MoreTo - len(words); more > 0 {
		words = append(words, plural(more, "other"))
	}
	return strings.Join(words, ", ")
}
