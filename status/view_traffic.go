package status

import (
	"cmp"
	"fmt"
	"time"
)

// FarmFigures is how the users of a farm fare, at all fronts together, and how much room it has. Rates and percentiles are those of the
// last ten seconds.
type FarmFigures struct {
	Name       string   `json:"name"`
	Rate       float64  `json:"requests_per_second"`
	Errors     float64  `json:"errors_per_second"` // a status of 500 or more, or an answer that broke off
	P50        float64  `json:"p50_seconds"`       // until the head of the response; 0 without requests
	P99        float64  `json:"p99_seconds"`
	Members    int      `json:"members"`
	Candidates int      `json:"candidates"` // that chains start from
	CanServe   int      `json:"can_serve"`  // of them, those that are heard and can be reached
	Busy       *float64 `json:"busy"`       // of what those can do; nil if that is not known of one of them
	Spare      *int     `json:"spare"`      // how many of them could go, the largest first, with the rest below 95 %; nil: not known
	Series     Series   `json:"series"`
}

// Series is up to a quarter of an hour of a farm, in steps of ten seconds, the oldest first.
type Series struct {
	Requests []float32 `json:"requests"`
	Errors   []float32 `json:"errors"`
	P50      []float32 `json:"p50"`
	P99      []float32 `json:"p99"`
	CanServe []float32 `json:"can_serve"` // the least in each step
}

// Failure is a second in which a member has failed requests.
type Failure struct {
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

// maxUncounted is how many of the nodes that are not counted a view names.
const maxUncounted = 64

// fill makes the rows of a view that has its routes, and adds how the users fare.
func (y *survey) fill(v *View) {
	past := y.past
	v.Verdict = y.verdict(y.causes())
	v.History = figures(past.total, func(p point) Level { return Level(p.level) })
	v.Rate, v.Errors, v.Fronts = y.requests, y.errors, y.fronts
	v.Uncounted = cleanAll(y.uncounted.names[:min(len(y.uncounted.names), maxUncounted)])
	v.MoreUncounted = y.uncounted.n - len(v.Uncounted)
	if y.errors == 0 {
		v.ErrorFree = onTheWall(cmp.Or(past.lastError, past.began), y.now)
	}
	v.Events = past.events.newestFirst(y.now)
	v.AllFarms, v.Outlook = make([]FarmFigures, 0, len(y.farms)), y.outlook()
	for _, f := range y.farms {
		v.AllFarms = append(v.AllFarms, f.figures(past.farms[f.name]))
	}
	v.Rows, v.Omitted = make([]Row, 0, len(y.members)), len(y.all)-len(y.members)
	for i := range y.members {
		v.Rows = append(v.Rows, y.row(&y.members[i]))
	}
	for i, r := range y.info.Routes {
		candidates := 0
		if f := y.snapshot.Farm(r.Farm); f != nil {
			candidates = len(f.Candidates)
		}
		past.routes[r.Name].fill(&v.Routes[i], candidates)
	}
}

func (f *farmNow) figures(points []point) FarmFigures {
	out := FarmFigures{
		Name: clean(f.name), Rate: f.traffic.Requests, Errors: f.traffic.Errors,
		P50: f.traffic.Wait(0.5).Seconds(), P99: f.traffic.Wait(0.99).Seconds(),
		Members: f.size(), CanServe: f.canServe, Busy: f.busy, Spare: f.spare,
		Series: Series{
			Requests: figures(points, func(p point) float32 { return p.requests }),
			Errors:   figures(points, func(p point) float32 { return p.errors }),
			P50:      figures(points, func(p point) float32 { return p.p50 }),
			P99:      figures(points, func(p point) float32 { return p.p99 }),
			CanServe: figures(points, func(p point) float32 { return float32(p.canServe) }),
		},
	}
	if f.of != nil {
		out.Candidates = candidatesOf(f.of)
	}
	return out
}

func (y *survey) row(m *memberNow) Row {
	r := m.row(y.now)
	if n := m.member.Node; n != nil && !n.Untrusted {
		r.Seal = new(newSeal(n, m.member.Self, y.info.Keys))
	}
	r.Condition, r.Since, r.Rate, r.Errors, r.Busy = m.condition, onTheWall(m.since, y.now), m.requests, m.errors, m.busy
	if m.past != nil {
		r.Beats = string(m.past.strip)
		for _, f := range m.past.failures {
			r.Failures = append(r.Failures, Failure{onTheWall(f.At, y.now), f.Text})
		}
	}
	return r
}

// outlook is what is not wrong yet.
func (y *survey) outlook() []Finding {
	out := []Finding{}
	add := func(kind string, level Level, what, remedy string) {
		if len(out) < maxFindings {
			out = append(out, Finding{Kind: kind, Level: level, Text: clean(what + "; " + remedy), Remedy: remedy})
		}
	}
	for _, f := range y.farms {
		switch {
		case f.canServe == 1 && f.size() > 1:
			add("spare", LevelLook, fmt.Sprintf("only 1 of the %d members of %s is available", f.size(), f.name),
				"bring another member back into service")
		case f.busy != nil && *f.spare == 0 && (f.canServe > 1 || *f.busy > busyLook):
			add("spare", LevelLook, fmt.Sprintf("%s is %s busy and cannot afford to lose its largest member",
				f.name, percent(*f.busy)),
				"add a member, or raise capacity if the members can handle more concurrent requests")
		}
	}
	if y.uncounted.n > 0 {
		add("uncounted", LevelWell, "request, error and latency totals omit "+y.uncounted.String()+
			", where the agent is too old to report its traffic", "upgrade backhand there")
	}
	return out
}

// room says how many members the farm could lose.
func (f FarmFigures) room() string {
	switch {
	case f.Members == 0 && f.Rate > f.Errors:
		return "Members are known only to other load balancers"
	case f.CanServe == 0:
		return "No member available"
	case f.Spare == nil:
		return "Spare capacity unknown"
	case *f.Spare == 0:
		return "No spare member"
	}
	return plural(*f.Spare, "spare member")
}
