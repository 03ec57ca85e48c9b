package status

import (
	"cmp"
	"fmt"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// FarmFigures holds a farm's client traffic across all fronts, and its spare capacity. Rates and
// percentiles cover the last ten seconds.
type FarmFigures struct {
	Name       string   `json:"name"`
	Rate       float64  `json:"requests_per_second"`
	Errors     float64  `json:"errors_per_second"` // status 500 or above, or aborted
	P50        float64  `json:"p50_seconds"`       // time to response headers; 0 if idle
	P99        float64  `json:"p99_seconds"`
	Members    int      `json:"members"`
	Candidates int      `json:"candidates"`
	CanServe   int      `json:"can_serve"` // candidates that are live and reachable
	Busy       *float64 `json:"busy"`      // their utilization; nil if unknown
	// Spare is how many of them could fail, largest first, with the rest staying below 75%
	// utilization. It is the lowest of the last five minutes, and nil if unknown.
	Spare     *int    `json:"spare"`
	Series    Series  `json:"series"`
	Abandoned float64 `json:"abandoned_per_second,omitempty"` // see View.Abandoned
	// Label names the farm's sites for people. It is empty if the farm has none.
	Label string `json:"label,omitempty"`
}

// Series is up to 15 minutes of a farm's metrics in 10-second steps, oldest first.
type Series struct {
	Requests []float32 `json:"requests"`
	Errors   []float32 `json:"errors"`
	P50      []float32 `json:"p50"`
	P99      []float32 `json:"p99"`
	CanServe []float32 `json:"can_serve"` // minimum within each step
}

// Failure records a second in which a member failed requests.
type Failure struct {
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

// fillView adds the rows, traffic, verdict and events to v, whose Routes must be set already.
func (cs *clusterStatus) fillView(v *View) {
	history := cs.history
	v.Verdict = cs.verdict(cs.causes())
	v.Findings = cs.removeSymptoms(v.Findings)
	v.History = mapPoints(history.clusterPoints, func(p historyPoint) finding.Level { return finding.Level(p.worstLevel) })
	v.Rate = cs.requestRate
	v.Errors = cs.errorRate
	v.Fronts = cs.activeFronts
	v.Abandoned = cs.abandonedRate
	if !cs.hasFailedRequests() {
		v.ErrorFree = toWallClock(cmp.Or(history.lastErrorAt, history.firstSampleAt), cs.now)
	}
	v.Events = history.events.newestFirst(cs.now)
	v.AllFarms, v.Outlook = make([]FarmFigures, 0, len(cs.farms)), cs.riskFindings()
	for _, f := range cs.farms {
		v.AllFarms = append(v.AllFarms, f.newFarmFigures(history.farmPoints[f.name], cs.now))
	}
	v.Rows, v.Omitted = make([]Row, 0, len(cs.members)), len(cs.allMembers)-len(cs.members)
	for i := range cs.members {
		v.Rows = append(v.Rows, cs.newRow(&cs.members[i]))
	}
	for i, r := range cs.info.Routes {
		history.routes[r.Name].fillRouteView(&v.Routes[i])
	}
}

func (f *farmStatus) newFarmFigures(points []historyPoint, now time.Time) FarmFigures {
	out := FarmFigures{
		Name: human.Printable(f.name), Label: LabelSites(f.sites, ""), Rate: f.traffic.Requests, Errors: f.traffic.Errors,
		Abandoned: f.traffic.Abandoned,
		P50:       f.traffic.Wait(0.5).Seconds(), P99: f.traffic.Wait(0.99).Seconds(),
		Members: f.memberCount(), CanServe: f.availableMembers, Busy: f.utilization, Spare: f.steadySpare(now),
		Series: Series{
			Requests: mapPoints(points, func(p historyPoint) float32 { return p.requests }),
			Errors:   mapPoints(points, func(p historyPoint) float32 { return p.errors }),
			P50:      mapPoints(points, func(p historyPoint) float32 { return p.p50 }),
			P99:      mapPoints(points, func(p historyPoint) float32 { return p.p99 }),
			CanServe: mapPoints(points, func(p historyPoint) float32 { return float32(p.minAvailable) }),
		},
	}
	if f.info != nil {
		out.Candidates = countCandidates(f.info)
	}
	if f.hasOutage() || f.failsEverything() { // errors are cheap, and say nothing about capacity
		out.Spare = nil
	}
	return out
}

func (cs *clusterStatus) newRow(m *memberStatus) Row {
	r := m.newRow(cs.now)
	if n := m.member.Node; n != nil && !n.Untrusted {
		r.Seal = new(newSeal(n, m.member.Self, cs.info.Keys))
		cs.fillHost(r.Host, n.ID)
		if !m.hasOutdatedLoad() {
			r.Host.Sent, r.Host.Pool = listSent(n, m.member.Farm), cs.findPool(m)
		}
	}
	r.Condition = m.condition
	if m.condition == Failing {
		r.Why = cmp.Or(r.Why, m.describeFailure())
	}
	r.Since = toWallClock(m.conditionSince, cs.now)
	r.Rate = m.requestRate
	r.Errors = m.errorRate
	r.Busy = m.utilization
	if m.history != nil {
		m.history.latency.fillRow(&r, m.member.Live)
		r.Beats = string(m.history.timeline)
		for _, f := range m.history.failures {
			r.Failures = append(r.Failures, Failure{toWallClock(f.At, cs.now), f.Text})
		}
	}
	return r
}

// listSent returns a node's requests to the farm of its row or, if that is "", to each farm.
func listSent(n *node.Node, farm string) (all []FarmRate) {
	for i := range n.Traffic {
		if t := &n.Traffic[i]; t.Farm != "" && (farm == "" || t.Farm == farm) {
			all = append(all, FarmRate{human.Printable(t.Farm), FiniteOrZero(float64(t.Requests) / t.Over.Seconds())})
		}
	}
	return all
}

// riskFindings returns the findings for View.Outlook: risks that are not yet problems.
func (cs *clusterStatus) riskFindings() []finding.Finding {
	out := []finding.Finding{}
	add := func(kind *finding.Kind, level finding.Level, problem, remedy string) {
		if len(out) < maxFindings {
			out = append(out, finding.Finding{Kind: kind.Name, Level: level, Text: human.Printable(problem + "; " + remedy), Remedy: remedy})
		}
	}
	for _, f := range cs.farms {
		switch hang, _ := cs.describeHang(f); {
		case f.availableMembers == 1 && f.memberCount() > 1:
			add(finding.Spare, finding.LevelLook, fmt.Sprintf("only 1 of the %d members of %s is available", f.memberCount(), f.name),
				"bring another member back into service")
		case hang != "", f.diagnosis.code == diagnosisShared, f.spell != nil && f.hasMisleadingLoad(): // more members would not help
		case f.utilization != nil && f.spareMembers != nil && *f.spareMembers == 0 && (f.availableMembers > 1 || *f.utilization > warningUtilization):
			add(finding.Spare, finding.LevelLook, fmt.Sprintf("%s is %s busy and cannot afford to lose its largest member",
				f.name, FormatPercent(*f.utilization)),
				"add a member, or raise capacity if the members can handle more concurrent requests")
		}
	}
	return out
}
