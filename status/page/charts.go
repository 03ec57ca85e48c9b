package page

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"backhand/candidacy"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
)

type svgPath struct{ Class, D string }

func appendPath(paths []svgPath, class, d string) []svgPath {
	i := slices.IndexFunc(paths, func(s svgPath) bool { return s.Class == class })
	if i < 0 {
		return append(paths, svgPath{class, d})
	}
	paths[i].D += d
	return paths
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
	if cookies := strings.Join(r.SessionCookies, ", "); r.Pinned > 0 || cookies != "" {
		out = append(out, funnelStage{
			Step: "session", Arguments: tabular.Truncate(cookies, maxStepArguments), Text: strings.TrimSpace("session " + cookies),
			Remaining: "decides " + status.FormatPercent(r.Pinned), Width: width(r.Candidates),
		})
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
