package candidacy

import (
	"fmt"
	"slices"

	"backhand/gossip/node"
)

// overloadFactor times its capacity is the number of active requests that overload a member.
const overloadFactor = 2

// requestLoad is the load that brings a member's last beat up to date.
type requestLoad struct {
	active    float64 // from all fronts, as byTraffic estimates them
	predicted float64 // assigned since the beat, and not counted in active
}

func (s *scoring) requestLoad(m *node.Member) requestLoad {
	l := requestLoad{active: s.activeRequests(m)}
	if m.Node != nil {
		// The Athena API counts an assignment both as active and as predicted.
		l.predicted = max(predictedRequests(m)-float64(m.Live.Active()), 0)
	}
	return l
}

func (l requestLoad) total() float64 { return l.active + l.predicted }

// note describes the load for Explain, as terms that follow the value from the beat.
func (l requestLoad) note() string {
	note := fmt.Sprintf(" + %.4g active", l.active)
	if l.predicted > 0 {
		note += fmt.Sprintf(" + %.0f predicted", l.predicted)
	}
	return note
}

// health ranks the reasons why a member may look idle although it is a bad choice.
type health uint8

const (
	healthy health = iota
	partlyFailing
	full
	failing
)

var healthNotes = [...]string{
	partlyFailing: ", avoided: many requests fail",
	full:          ", avoided: no free connection",
	failing:       ", avoided: requests fail",
}

func (s *scoring) health(m *node.Member) health {
	switch p := m.Penalty(s.class); {
	case p.Down || m.Live.Unreachable(s.req.Now):
		return failing
	case m.Full():
		return full
	case p.Failing:
		return partlyFailing
	case m.Live.Failed() > 0 && m.Health(s.req.Now).Has(node.FaultErrorRate):
		return partlyFailing // no member is demoted while most of the farm fails
	}
	return healthy
}

// loadSorter sorts by current load: a value from the last beat, plus the member's requestLoad. Its
// functions take the scoring by value, because a pointer would escape to the heap.
type loadSorter struct {
	traffic trafficScorer
	load    func(scoring, *node.Member) float64
	note    func(scoring, *node.Member) string

	takesTurns bool // the chain has addPrediction, so ties go to the node that has waited longest
}

func (l *loadSorter) step() Step {
	return Step{Run: l.sort, First: l.moveBestToFront, Note: l.explain, loadSorter: l, balances: true}
}

// sort orders by health and then by load. An added penalty would not do, because the load average
// of the healthy members can be arbitrarily high.
func (l *loadSorter) sort(req *Request, in []*node.Member) []*node.Member {
	s := l.traffic.newScoring(req)
	if l.takesTurns {
		sortBy(in, func(m *node.Member) float64 {
			if m.Node == nil {
				return 0
			}
			return -float64(m.Live.Skipped(s.class))
		})
	}
	sortBy(in, func(m *node.Member) float64 { return l.load(s, m) })
	tolerated := partlyFailing // it is better than an overloaded member
	if slices.ContainsFunc(in, func(m *node.Member) bool {
		return s.health(m) == healthy && s.activeRequests(m) < overloadFactor*m.Capacity()
	}) {
		tolerated = healthy
	}
	return sortBy(in, func(m *node.Member) float64 { return float64(max(s.health(m), tolerated)) })
}

func (l *loadSorter) moveBestToFront(req *Request, in []*node.Member) []*node.Member {
	s := l.traffic.newScoring(req)
	if l.takesTurns || slices.ContainsFunc(in, func(m *node.Member) bool { return s.health(m) != healthy }) {
		return l.sort(req, in)
	}
	return moveMinToFront(in, func(m *node.Member) float64 { return l.load(s, m) })
}

func (l *loadSorter) explain(req *Request, m *node.Member) string {
	s := l.traffic.newScoring(req)
	return l.note(s, m) + healthNotes[s.health(m)]
}
