package candidacy

import (
	"math"

	"backhand/gossip/node"
)

// due returns the member's part of the requests where weights differ, in an arbitrary unit: its capacity times its weight.
func due(m *node.Member) float64 {
	if m.Physical != nil {
		return m.Slots() // which has the weight in it
	}
	return m.Slots() * m.Weight()
}

// byWeight returns the place of the candidate that gets the request in a farm whose members differ in weight. By cost alone a
// canary would get nothing while the others have room, and tell nothing of its release. So chance says which weight has its turn,
// and cost which member of that weight; unless that one fails or falls behind.
func (t *traffic) byWeight(req *Request, in []*node.Member, own float64, now int64, salt uint64) int {
	turn := drawWeight(req, in)
	best, least := -1, 0.0
	freest, leastFull := 0, math.Inf(1) // who has the fewest requests under way for what is due to it
	var othersBusy, othersDue float64
	for i, m := range in {
		busy := req.estimate(m, 1, now).busy
		if req.handicap(m) == 0 {
			return i
		}
		if full := (busy + 1) / due(m) * req.handicap(m); full < leastFull {
			freest, leastFull = i, full
		}
		if m.Weight() != turn {
			othersBusy, othersDue = othersBusy+busy, othersDue+due(m)
		} else if s := t.score(req, m, own, now, salt); best < 0 || s < least || s == least && winsTie(salt, m, in[best]) {
			best, least = i, s
		}
	}
	m := in[best]
	if othersDue == 0 {
		return best
	}
	// Twice what the others' load explains, and on both sides as much as chance makes of small numbers.
	const slack = 2
	if req.demoted(m) || m.Full() || m.Live.RecentErrors(req.Now, req.ErrorWindow) > slack ||
		req.estimate(m, 1, now).busy > slack+2*(othersBusy+slack)*due(m)/othersDue {
		return freest
	}
	return best
}

// drawWeight returns the weight of one of the candidates, each as likely as is due to it.
func drawWeight(req *Request, in []*node.Member) float64 {
	left := 0.0
	for _, m := range in {
		left += due(m)
	}
	left *= req.Rand.Float64()
	for _, m := range in {
		if left -= due(m); left < 0 {
			return m.Weight()
		}
	}
	return in[0].Weight()
}
