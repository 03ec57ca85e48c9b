package candidacy

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/node"
)

func byStat() Spec {
	return Spec{
		Name: "byStat", Usage: "byStat NAME [asc|desc|<N|>N ...]",
		Doc: "Sorts or filters the candidates by one metric. NAME is a built-in metric, or " +
			"`stat.NAME` for a custom statistic that a program pushes for a node or a static " +
			"server.\n\n" +
			"- `asc` sorts lowest first and `desc` highest first. Members with an unknown value " +
			"come last. With only NAME, the default is `asc`.\n" +
			"- The bounds `<N`, `<=N`, `>N` and `>=N` drop members whose value is out of range " +
			"or unknown. A step can have up to four. With bounds, the order changes only if you " +
			"add `asc` or `desc`.\n\n" +
			"Metrics: " + metricNames() + ".",
		Source: sourceBackhand, Example: "byStat load1 <4 asc",
		Make: makeByStat,
	}
}

func metricNames() string {
	var b strings.Builder
	for i, f := range node.Figures() {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(f.Name)
		if f.Unit != "" {
			b.WriteString(" (" + f.Unit + ")")
		}
	}
	b.WriteString(", " + node.PushedPrefix + "NAME")
	return b.String()
}

func makeByStat(a *Args) Step {
	s := parseStatArgs(a)
	step := s.newStep()
	if len(s.bounds) > 0 {
		unbounded := s
		unbounded.bounds = nil
		step.atAnyLoad = new(unbounded.newStep())
	}
	return step
}

func (s *statStep) newStep() Step {
	step := Step{
		Sorts: s.sorts && !s.metric.Own,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			in = s.filter(req, in)
			if !s.sorts {
				return in
			}
			return sortBy(in, func(m *node.Member) float64 { return s.sortKey(req, m) })
		},
		First: func(req *Request, in []*node.Member) []*node.Member {
			in = s.filter(req, in)
			if !s.sorts {
				return in
			}
			return moveMinToFront(in, func(m *node.Member) float64 { return s.sortKey(req, m) })
		},
		Note: s.explain,
		Why:  s.dropReason(),
	}
	if !s.sorts && !s.metric.Own {
		step.Ahead = Once // reported and pushed values are constant within a snapshot
	}
	return step
}

// statStep is the configuration of a byStat step.
type statStep struct {
	metric     node.Figure
	sorts      bool
	descending bool
	bounds     []statBound
}

// statBound is a lower or upper bound on a metric.
type statBound struct {
	text      string // as configured
	isLower   bool
	inclusive bool
	limit     float64
}

// maxBounds limits the number of bounds in one step.
const maxBounds = 4

func parseStatArgs(a *Args) statStep {
	s := statStep{}
	name := a.Need("NAME")
	if n := len(node.PushedPrefix); len(name) >= n && strings.EqualFold(name[:n], node.PushedPrefix) {
		name = node.PushedPrefix + name[n:] // custom names are case-sensitive
	} else if _, ok := node.FigureNamed(strings.ToLower(name)); ok {
		name = strings.ToLower(name)
	}
	metric, ok := node.FigureNamed(name)
	pushed, isPushed := strings.CutPrefix(name, node.PushedPrefix)
	switch {
	case ok || name == "":
	case isPushed:
		a.Fail("%w", invalidStatNameError(pushed))
	default:
		a.Fail("unknown metric %q, want one of %s", name, metricNames())
	}
	s.metric = metric
	for w := a.Word(""); w != ""; w = a.Word("") {
		switch {
		case strings.EqualFold(w, "asc") || strings.EqualFold(w, "desc"):
			if s.sorts {
				a.Fail("unexpected %q: the sort order is already set", w)
			}
			s.sorts, s.descending = true, strings.EqualFold(w, "desc")
		case len(s.bounds) == maxBounds:
			a.Fail("unexpected argument %q, want at most %d bounds", w, maxBounds)
			return s
		default:
			s.bounds = append(s.bounds, parseBound(a, w))
		}
	}
	s.sorts = s.sorts || len(s.bounds) == 0
	return s
}

func invalidStatNameError(name string) error {
	return fmt.Errorf("invalid statistic name %q, want 1 to %d letters, digits, dots, hyphens and "+
		"underscores, starting with a letter", name, node.MaxStatName)
}

func parseBound(a *Args, w string) statBound {
	b := statBound{text: w}
	rest, below := strings.CutPrefix(w, "<")
	if !below {
		rest, b.isLower = strings.CutPrefix(w, ">")
	}
	rest, b.inclusive = strings.CutPrefix(rest, "=")
	limit, err := strconv.ParseFloat(rest, 64)
	if (!below && !b.isLower) || err != nil || math.IsNaN(limit) || math.IsInf(limit, 0) {
		a.Fail("invalid order or bound %q, want asc, desc, <N, <=N, >N or >=N, with no space "+
			"before the number", w)
	}
	b.limit = limit
	return b
}

// allows reports whether v satisfies the bound. An unknown value (NaN) does not.
func (b *statBound) allows(v float64) bool {
	switch {
	case v == b.limit:
		return b.inclusive
	case b.isLower:
		return v > b.limit
	}
	return v < b.limit
}

func (s *statStep) filter(req *Request, in []*node.Member) []*node.Member {
	if len(s.bounds) == 0 {
		return in
	}
	return slices.DeleteFunc(in, func(m *node.Member) bool {
		v := s.metric.Read(m, req.Now)
		for i := range s.bounds {
			if !s.bounds[i].allows(v) {
				return true
			}
		}
		return false
	})
}

// sortKey returns the member's metric, negated for descending order. NaN sorts last.
func (s *statStep) sortKey(req *Request, m *node.Member) float64 {
	v := s.metric.Read(m, req.Now)
	if s.descending {
		return -v
	}
	return v
}

func (s *statStep) explain(req *Request, m *node.Member) string {
	v := s.metric.Read(m, req.Now)
	if math.IsNaN(v) {
		return s.metric.Name + " unknown"
	}
	return strings.TrimSpace(fmt.Sprintf("%s %.4g %s", s.metric.Name, v, s.metric.Unit))
}

func (s *statStep) dropReason() string {
	if len(s.bounds) == 0 {
		return ""
	}
	texts := make([]string, len(s.bounds))
	for i, b := range s.bounds {
		texts[i] = b.text
	}
	return "not " + strings.Join(texts, " ")
}
