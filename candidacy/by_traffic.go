package candidacy

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
)

// Parameters of the byTraffic score, tuned by simulation.
const (
	defaultCostSlope    = 0.75 // A: slope of the cost below capacity
	defaultCostExponent = 3    // G: exponent of the cost above capacity

	// reportedLoadTTL is how long only the load in a response is used. After that, a newer beat may
	// lower it, because a member that looked busy gets no requests and cannot report otherwise. A
	// beat never raises it, so that fronts keep different views and do not herd.
	reportedLoadTTL = time.Second
	// ttlScalingFronts is the number of fronts above which reportedLoadTTL grows in proportion.
	// Each then gets responses from a member so rarely that all would act on the same beats.
	ttlScalingFronts = 10
	// speedTolerance is the factor within which a member counts as being as fast as its farm.
	// Smaller differences are mostly noise, and would starve equal members at light load.
	speedTolerance    = 1.3
	capacityTolerance = 1.45 // the same for learned capacities
	// lastResortPenalty multiplies the cost of a member that is chosen only if there is no other.
	lastResortPenalty = 1e12
	// newMemberJitter randomizes the score of a member that has not reported its load, by this
	// fraction either way. Otherwise all nodes would guess alike and try it at the same time.
	newMemberJitter = 0.25
)

func byTraffic() Spec {
	return Spec{
		Name: "byTraffic", Usage: "byTraffic [A [G [WEIGHT]]]",
		Doc: "Sorts by expected response time, lowest first. The estimate uses each member's " +
			"active requests, capacity and speed. The member reports them with every response, " +
			"and this host adds the requests that it has sent since.\n\n" +
			"- A (0 to 1, default 0.75) is the slope of the cost below capacity.\n" +
			"- G (at least 1, default 3) is the exponent of the cost above capacity.\n" +
			"- WEIGHT (at least 1) is the number of requests that each of this host's requests " +
			"counts as, to allow for other load balancers. The default is the inverse of this " +
			"host's share of the traffic.\n\n" +
			"Physicals are sorted by this host's active requests divided by their capacity. " +
			"WebSockets, event streams and long polls go to the member with the fewest open " +
			"connections. If members have different weights, each gets its share unless it fails " +
			"or falls behind.",
		Source: sourceBackhand, Example: "byTraffic",
		Make: makeByTraffic,
	}
}

func makeByTraffic(a *Args) Step {
	t := &trafficScorer{costCurve: costCurve{slope: a.Float("A", defaultCostSlope, 0), exponent: a.Float("G", defaultCostExponent, 1)}, requestWeight: a.Float("WEIGHT", 0, 1)}
	if t.slope > 1 {
		a.Fail("A is %v, want a number from 0 to 1", t.slope)
	}
	return Step{Run: t.sort, First: t.moveBestToFront, Note: t.explain}
}

// costCurve maps utilization (in-flight requests per slot) to cost.
type costCurve struct{ slope, exponent float64 }

var defaultCostCurve = &costCurve{defaultCostSlope, defaultCostExponent} // never written

func (k *costCurve) costAt(x float64) float64 {
	switch {
	case x <= 1:
		return 1 - k.slope + k.slope*x
	case k.exponent == 3:
		return x * x * x
	}
	return math.Pow(x, k.exponent)
}

// utilizationAt is the inverse of costAt.
func (k *costCurve) utilizationAt(cost float64) float64 {
	switch {
	case cost > 1:
		return math.Pow(cost, 1/k.exponent)
	case k.slope == 0:
		return 1
	}
	return max(0, (cost-1+k.slope)/k.slope)
}

type trafficScorer struct {
	costCurve
	requestWeight float64 // the WEIGHT argument; 0 derives it from this node's traffic share
}

// loadEstimate is the estimated state of a member at the time of a decision.
type loadEstimate struct {
	inFlight    float64 // including requests from other nodes
	slots       float64
	serviceRate float64
	isGuess     bool  // the member can report its load but has not done so yet
	reportedAt  int64 // in node.Nanos; 0 if it never reported
}

// estimateLoad estimates the member's state. Each local request counts weight times.
func (req *Request) estimateLoad(m *node.Member, weight float64, now int64) loadEstimate {
	if req.farm().Uncertain {
		return loadEstimate{inFlight: float64(req.farm().ProbableWork(m)) + req.errorLoad(m), slots: 1, serviceRate: 1}
	}
	h := m.Live.LastHeard()
	if h.At == 0 {
		return req.guessLoad(m, weight)
	}
	e := loadEstimate{slots: h.Slots, serviceRate: h.Mu, reportedAt: h.At}
	own, others := float64(m.Live.Active()), max(h.InFlight-h.Own, 0)
	if s := m.Service; s != nil && float64(now-h.At) > float64(reportedLoadTTL)*max(1, weight/ttlScalingFronts) && node.Nanos(m.Node.Heard) > h.At {
		e.slots, e.serviceRate = m.Slots(), m.Mu()
		others = min(others, max(float64(s.Active()), math.Round(s.Average)))
	}
	e.serviceRate = req.effectiveServiceRate(e.serviceRate)
	e.inFlight = adjustForOwnShare(m, own+others+(weight-1)*h.Begun, weight) + weight*req.errorLoad(m)
	return e
}

// adjustForOwnShare raises a member's load if this front has more than its share of it, and lowers
// it if less. Otherwise fronts can settle on separate members, which is bad if their requests
// differ in cost: one front's requests may mostly wait for another's.
func adjustForOwnShare(m *node.Member, busy, weight float64) float64 {
	const gain = 0.5
	if weight <= 1 {
		return busy
	}
	return busy + gain*min(weight-1, 1)*(float64(m.Live.Active())-busy/weight)
}

// effectiveServiceRate returns the service rate to assume for a member that has measured mu.
func (req *Request) effectiveServiceRate(mu float64) float64 {
	median := req.farm().Mu
	if mu <= 0 || mu > math.MaxFloat32 || mu < median*speedTolerance && median < mu*speedTolerance {
		return req.defaultServiceRate()
	}
	return mu
}

// guessLoad estimates the state of a member that has never reported its load.
func (req *Request) guessLoad(m *node.Member, weight float64) loadEstimate {
	e := loadEstimate{inFlight: weight * req.Under(m), slots: m.Slots(), serviceRate: req.effectiveServiceRate(m.Mu()), isGuess: m.Answers()}
	if e.isGuess {
		e.inFlight += req.farm().Level * e.slots * e.serviceRate // assume the farm's average load
	}
	return e
}

// defaultServiceRate returns the rate to assume for a member whose rate is unknown.
func (req *Request) defaultServiceRate() float64 {
	if mu := req.farm().Mu; mu > 0 {
		return mu
	}
	return 1
}

// score returns the cost of one more request. salt is a random value drawn once per decision.
func (t *trafficScorer) score(req *Request, m *node.Member, weight float64, now int64, salt uint64) float64 {
	penalty := req.penaltyFactor(m)
	if req.Stream {
		return penalty * req.streamCost(m)
	}
	// Fast path for the common case; estimateLoad would give the same result.
	at, busy, seconds, invSlots, ok := m.Live.Reckon(weight)
	if ok && now-at <= int64(reportedLoadTTL) && !req.farm().Uncertain {
		return penalty * t.cost(req, m, adjustForOwnShare(m, busy, weight), 1/invSlots, req.effectiveServiceRate(1/seconds))
	}
	e := req.estimateLoad(m, weight, now)
	s := penalty * t.cost(req, m, e.inFlight, e.slots, e.serviceRate)
	if e.isGuess {
		s *= 1 - newMemberJitter + 2*newMemberJitter*float64(node.Mix(salt^m.Hash)>>11)/(1<<53)
	}
	return s
}

// cost returns the cost of one more request at a member with that load, capacity and speed.
func (t *trafficScorer) cost(req *Request, m *node.Member, busy, slots, mu float64) float64 {
	learned := m.Service != nil && m.Service.Learned && !req.farm().Uncertain
	if median := req.farm().LearnedSlots; learned && slots < median*capacityTolerance && median < slots*capacityTolerance {
		slots = median
	}
	utilization := (busy + 1) / slots
	if utilization <= 1 && learned {
		// Idle members tie, whatever they have learned. Capacity above the farm's median may be a
		// guess, so it is used only when the others are full.
		const idle = 0.25
		trusted := min(slots, cmp.Or(req.farm().LearnedSlots, slots))
		utilization = min(idle+(1-idle)*busy/max(trusted-1, 1), 1+utilization/100)
	}
	return t.costAt(utilization) / mu
}

// streamCost ranks members for a long-lived request by the connections that this agent has open
// there. The member's own count of streams is shared by all fronts, so it only breaks ties.
func (req *Request) streamCost(m *node.Member) float64 {
	open := 1 + req.Under(m) + float64(m.Live.Streams())
	if m.Service == nil {
		return open / m.Slots()
	}
	return (open + 1 - 1/float64(1+m.Service.Streams)) / m.Weight()
}

// penaltyFactor returns the factor by which health and free connections change the member's cost.
func (req *Request) penaltyFactor(m *node.Member) float64 {
	switch {
	case req.isDemoted(m) && m.Live.ProbeDue() && m.Live.Active() == 0:
		return 0
	case req.isDemoted(m):
		return lastResortPenalty * lastResortPenalty
	case m.Full():
		return lastResortPenalty
	}
	return 1
}

// effectiveRequestWeight returns how many requests each of this node's requests counts as.
func (t *trafficScorer) effectiveRequestWeight(req *Request) float64 {
	switch {
	case t.requestWeight > 0:
		return t.requestWeight
	case req.farm().Share > 0:
		return 1 / req.farm().Share
	}
	return 1
}

func (t *trafficScorer) sort(req *Request, in []*node.Member) []*node.Member {
	if len(in) == 0 {
		return in
	}
	req.rankedByTraffic = true
	weight, now, salt := t.effectiveRequestWeight(req), node.Nanos(req.Now), req.Rand.Uint64()
	var chosen *node.Member
	if req.farm().Weighted && !req.Stream {
		chosen = in[t.chooseByWeight(req, in, weight, now, salt)]
	}
	slices.SortFunc(in, func(a, b *node.Member) int { return cmp.Compare(node.Mix(salt-a.Hash), node.Mix(salt-b.Hash)) })
	return sortBy(in, func(m *node.Member) float64 {
		if m == chosen {
			return -1
		}
		return t.score(req, m, weight, now, salt)
	})
}

// moveBestToFront is like sort, but only the first candidate is in its final position.
func (t *trafficScorer) moveBestToFront(req *Request, in []*node.Member) []*node.Member {
	if len(in) == 0 {
		return in
	}
	req.rankedByTraffic = true
	weight, now, salt := t.effectiveRequestWeight(req), node.Nanos(req.Now), req.Rand.Uint64()
	if req.farm().Weighted && !req.Stream {
		i := t.chooseByWeight(req, in, weight, now, salt)
		in[0], in[i] = in[i], in[0]
		return in
	}
	best, minScore := 0, math.Inf(1)
	for i, m := range in {
		s := t.score(req, m, weight, now, salt)
		if s < minScore || s == minScore && winsTie(salt, m, in[best]) {
			best, minScore = i, s
		}
	}
	in[0], in[best] = in[best], in[0]
	return in
}

// winsTie reports whether a sorts before b if their costs are equal.
func winsTie(salt uint64, a, b *node.Member) bool {
	return node.Mix(salt-a.Hash) < node.Mix(salt-b.Hash)
}

func (t *trafficScorer) explain(req *Request, m *node.Member) string {
	if req.Stream {
		return fmt.Sprintf("%d streams from this host", m.Live.Streams())
	}
	now := node.Nanos(req.Now)
	e := req.estimateLoad(m, t.effectiveRequestWeight(req), now)
	details := "this host's requests only"
	switch {
	case e.isGuess:
		details = "estimated"
	case e.reportedAt != 0:
		details = "reported " + time.Duration(now-e.reportedAt).Round(time.Millisecond).String() + " ago"
	}
	if m.Service != nil && m.Service.Learned {
		details += ", capacity learned"
	}
	if _, streams, queued := m.Counts(); streams+queued > 0 {
		details += fmt.Sprintf(", %d streams, %d queued", streams, queued)
	}
	if req.farm().Weighted {
		details += fmt.Sprintf(", weight %g", m.Weight())
	}
	return fmt.Sprintf("cost %.3g, %.3g busy of %.3g, %.3g/s per slot, %s",
		t.cost(req, m, e.inFlight, e.slots, e.serviceRate), e.inFlight, e.slots, e.serviceRate, details)
}

// weightedCapacity returns the member's capacity times its weight: its relative traffic share.
func weightedCapacity(m *node.Member) float64 {
	if m.Physical != nil {
		return m.Slots() // already includes the weight
	}
	return m.Slots() * m.Weight()
}

// chooseByWeight returns the index of the candidate to use in a farm with unequal weights. By cost
// alone, a canary would get no traffic while the others have spare capacity. So it draws a weight
// at random and picks the cheapest member with that weight, unless it fails or falls behind.
func (t *trafficScorer) chooseByWeight(req *Request, in []*node.Member, ownWeight float64, now int64, salt uint64) int {
	chosenWeight := pickRandomWeight(req, in)
	best, minScore := -1, 0.0
	leastLoaded, minLoad := 0, math.Inf(1) // relative to weighted capacity
	var othersBusy, othersCapacity float64
	for i, m := range in {
		busy := req.estimateLoad(m, 1, now).inFlight
		if req.penaltyFactor(m) == 0 {
			return i
		}
		if load := (busy + 1) / weightedCapacity(m) * req.penaltyFactor(m); load < minLoad {
			leastLoaded, minLoad = i, load
		}
		if m.Weight() != chosenWeight {
			othersBusy, othersCapacity = othersBusy+busy, othersCapacity+weightedCapacity(m)
		} else if s := t.score(req, m, ownWeight, now, salt); best < 0 || s < minScore || s == minScore && winsTie(salt, m, in[best]) {
			best, minScore = i, s
		}
	}
	m := in[best]
	if othersCapacity == 0 {
		return best
	}
	// Allow twice the load that the others' load predicts, with slack for noise in small counts.
	const slack = 2
	if req.isDemoted(m) || m.Full() || m.Live.RecentErrors(req.Now, req.ErrorWindow) > slack ||
		req.estimateLoad(m, 1, now).inFlight > slack+2*(othersBusy+slack)*weightedCapacity(m)/othersCapacity {
		return leastLoaded
	}
	return best
}

// pickRandomWeight returns the weight of a candidate drawn in proportion to weightedCapacity.
func pickRandomWeight(req *Request, in []*node.Member) float64 {
	left := 0.0
	for _, m := range in {
		left += weightedCapacity(m)
	}
	left *= req.Rand.Float64()
	for _, m := range in {
		if left -= weightedCapacity(m); left < 0 {
			return m.Weight()
		}
	}
	return in[0].Weight()
}
