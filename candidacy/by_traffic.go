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
	// maxPenalty bounds the factor by which speed or occasional errors multiply a member's cost.
	maxPenalty = 8
	// staticDownPenalty is for a failing member without an agent. It gets requests again when the
	// others have about three times their capacity in flight: nothing else sheds their overload.
	staticDownPenalty = 50
	// lastResortPenalty multiplies the cost of a member that is chosen only if there is no other.
	lastResortPenalty = 1e12
)

// Parameters for a host that is both front and member.
const (
	// Clients count as spread over the hosts while this one gets at most spreadTolerance times an
	// even share of them, and at most maxSpreadShare.
	spreadTolerance, maxSpreadShare = 1.5, 0.6
	// peerTurnInterval is the number of requests per hop on an idle farm. Outlier detection and the
	// deployment guard need these hops, because each front compares members by its own requests.
	peerTurnInterval = 6
	// Above maxLocalErrorShare, members take turns: only equal samples show whether the local origin
	// is at fault or the requests fail everywhere.
	maxLocalErrorShare = 0.01
	// maxLocalQueueBias bounds the requests that loadCost adds to a queue at the local origin.
	maxLocalQueueBias = 2
	// maxLoadForFiles is the multiple of its capacity up to which a host may keep its static files.
	// It bounds the requests that wait there if the web server hangs.
	maxLoadForFiles = 3
)

func byTraffic() Spec {
	return Spec{
		Name: "byTraffic", Usage: "byTraffic [A [G [WEIGHT]]]",
		Doc: "Sorts by active requests divided by capacity, lowest first. A member's agent reports " +
			"its active requests with every response, and this host adds the requests that it has " +
			"sent since. Members that tie take turns, but if clients are spread over the members' " +
			"hosts, most requests stay on their host while it has spare capacity. A member that is " +
			"slower than its farm, or implausibly quick, counts as busier. Other work on its " +
			"host reduces its capacity.\n\n" +
			"- A (0 to 1, default 0.75) is the slope of the cost below capacity.\n" +
			"- G (at least 1, default 3) is the exponent of the cost above capacity.\n" +
			"- WEIGHT (at least 1) is the number of requests that each of this host's requests " +
			"counts as, to allow for other fronts. The default is the inverse of this " +
			"host's share of the traffic.\n\n" +
			"For members without an agent, this host counts its own requests. New sticky sessions " +
			"are spread by capacity. " +
			"WebSockets, event streams and long polls go to the member with the fewest open " +
			"connections. If members have different weights, each gets its share unless it fails " +
			"or falls behind, and a full member swaps its turn with another.",
		Source: sourceBackhand, Example: "byTraffic",
		Make: makeByTraffic,
	}
}

func makeByTraffic(a *Args) Step {
	t := &trafficScorer{slope: a.Float("A", defaultCostSlope, 0), exponent: a.Float("G", defaultCostExponent, 1), requestWeight: a.Float("WEIGHT", 0, 1)}
	if t.slope > 1 {
		a.Fail("A is %v, want a number from 0 to 1", t.slope)
	}
	return Step{Run: t.sort, First: t.moveBestToFront, Note: t.explain, balances: true}
}

// costCurve maps utilization (in-flight requests per slot) to cost.
type costCurve struct{ slope, exponent float64 }

func (k *costCurve) costAt(x float64) float64 {
	switch {
	case x <= 1:
		return 1 - k.slope + k.slope*x
	case k.exponent == 3:
		return x * x * x
	}
	return math.Pow(x, k.exponent)
}

type trafficScorer struct {
	costCurve
	requestWeight float64 // the WEIGHT argument; 0 derives it from this node's traffic share
	sessions      rotation
	owed          owedTurns
}

// scoring holds the inputs of one decision.
type scoring struct {
	*costCurve
	req    *Request
	farm   *node.Farm
	class  node.Class
	weight float64 // how many requests each new request of this node counts as
	now    int64   // in node.Nanos
	salt   uint64  // breaks ties among members that have not had a turn
}

func (t *trafficScorer) newScoring(req *Request) scoring {
	s := scoring{costCurve: &t.costCurve, req: req, farm: req.farm(), now: node.Nanos(req.Now)}
	s.class = req.class()
	s.weight = cmp.Or(t.requestWeight, 1/cmp.Or(s.farm.Share, 1))
	return s
}

// activeRequests estimates the member's active requests from all fronts, plus byError's additions.
func (s *scoring) activeRequests(m *node.Member) float64 {
	at, busy, _, _, healthy := m.Live.EstimateLoad(s.weight)
	switch {
	case healthy && s.now-at <= int64(reportedLoadTTL) && !s.farm.Uncertain:
		return busy
	case s.farm.Uncertain:
		return float64(s.farm.ProbableWork(m)) + s.req.errorLoad(m)
	case at == 0:
		busy = s.weight * float64(m.Live.Active())
	case m.Service != nil && float64(s.now-at) > float64(reportedLoadTTL)*max(1, s.weight/ttlScalingFronts) &&
		node.Nanos(m.Node.Heard) > at:
		h := m.Live.LastHeard()
		busy -= max(h.InFlight-h.Own-max(float64(m.Service.Active()), math.Round(m.Service.Average)), 0)
	}
	return busy + s.weight*s.req.errorLoad(m)
}

// work returns the member's active requests, as far as they fill the capacity that other work leaves.
func (s *scoring) work(m *node.Member) float64 {
	if m.Other.Share == 0 {
		return s.activeRequests(m)
	}
	return s.workBesideOtherWork(m)
}

// workBesideOtherWork is work for a host with other work. Beyond the free capacity, requests compete
// with that work, so it adds at most its share of the capacity. At an avoided host they always do.
func (s *scoring) workBesideOtherWork(m *node.Member) float64 {
	busy, other := s.activeRequests(m), m.OtherShareFor(s.class)
	competing := busy + other.Share*m.Capacity()
	if other.Turns() == 0 {
		return competing
	}
	return min(busy/other.Turns(), competing)
}

// loadCost returns the cost of one more request at a member with so many active requests. All idle
// members cost the same.
func (s *scoring) loadCost(m *node.Member, busy float64) float64 {
	const idle = 0.25 // the utilization that an idle member counts as
	slots := m.Capacity()
	if s.farm.Uncertain && m.Answers() {
		slots = cmp.Or(s.farm.LearnedSlots, slots)
	}
	switch {
	case s.req.Stream:
		return s.streamCost(m)
	case busy == 0 || busy+1 <= slots:
		return s.costAt(idle + (1-idle)*busy/max(slots-1, 1))
	case m.Self && !s.farm.Uncertain:
		// This queue is certain. A peer that looked as busy has had no reason to report since, and
		// can still refuse. That matters as far as other fronts cause the load.
		busy += maxLocalQueueBias * (1 - 1/s.weight)
	}
	return s.costAt((busy + 1) / slots)
}

// streamCost ranks members for a long-lived request by the connections that this agent has open
// there. The member's own count of streams is shared by all fronts, so it only breaks ties.
func (s *scoring) streamCost(m *node.Member) float64 {
	open := 1 + s.req.Under(m) + float64(m.Live.Streams())
	if m.Service == nil {
		return open / m.Slots()
	}
	return (open + 1 - 1/float64(1+m.Service.Streams)) / m.Weight()
}

// penalize adds the member's penalties to its loadCost. They never lower it.
func (s *scoring) penalize(m *node.Member, cost float64) float64 {
	p := s.req.penalty(m, s.class)
	switch {
	case p.Down && m.Answers():
		return cost * lastResortPenalty * lastResortPenalty
	case m.Full():
		return cost * lastResortPenalty
	case p.Down:
		return cost * staticDownPenalty
	case p.Failing, p.Quick && !s.req.Stream:
		return cost * maxPenalty
	case p.Slowness > 1 && !s.req.Stream:
		return cost * min(p.Slowness, maxPenalty)
	}
	return cost
}

func (s *scoring) cost(m *node.Member) float64 {
	return s.penalize(m, s.loadCost(m, s.work(m)))
}

// turn orders members of equal cost: the one that has been skipped longest has the highest value.
// Other work makes a member wait longer in proportion.
func (s *scoring) turn(m *node.Member) uint64 {
	waited := uint64(m.Live.Skipped(s.class)) + 1
	if m.Other.Share > 0 {
		waited = uint64(float64(waited) * m.OtherShareFor(s.class).Turns())
	}
	return waited<<31 | node.Mix(s.salt-m.Hash)>>33
}

// cheapest returns the index and cost of the best member with that weight, or of all if it is 0.
func (s *scoring) cheapest(in []*node.Member, weight float64) (best int, minCost float64) {
	minCost = math.Inf(1)
	var maxTurn uint64
	var maxBusy, capacity float64 // a member with that capacity and more requests cannot be the best
	for i, m := range in {
		busy := s.activeRequests(m)
		if m.Other.Share > 0 { // work is too large to be inlined
			busy = s.workBesideOtherWork(m)
		}
		if (busy > maxBusy && m.Capacity() == capacity) || (weight != 0 && m.Weight() != weight) {
			continue
		}
		loadCost, turn := s.loadCost(m, busy), s.turn(m)
		if loadCost > minCost || (loadCost == minCost && turn < maxTurn) {
			continue
		}
		if cost := s.penalize(m, loadCost); cost < minCost || (cost == minCost && turn > maxTurn) {
			best = i
			minCost = cost
			maxTurn = turn
			if cost == loadCost && s.slope > 0 && !s.req.Stream && !m.Self {
				maxBusy, capacity = busy, m.Capacity()
			}
		}
	}
	return best, minCost
}

// choose returns the index of the member for the request.
func (s *scoring) choose(in []*node.Member, t *trafficScorer) int {
	if s.farm.Weighted && !s.req.Stream {
		return s.chooseByWeight(in, &t.owed)
	}
	best, cost := s.cheapest(in, 0)
	if s.req.newSession && !s.req.Stream {
		// The load of the moment says little about a session's lifetime, so spread sessions by
		// capacity while the member has no queue.
		i := s.nextSessionTurn(in, &t.sessions)
		if i < 0 {
			return best
		}
		if m := in[i]; s.req.penalty(m, s.class) == (node.Penalty{}) && s.req.errorLoad(m) == 0 && s.cost(m) <= max(cost, 1) {
			return i
		}
	} else if s.farm.Self != nil && s.staysLocal(in[best], cost, len(in)) {
		if i := slices.Index(in, s.farm.Self); i >= 0 {
			return i
		}
	}
	return best
}

// staysLocal reports whether a hop to best, the cheapest of n candidates, would gain nothing.
func (s *scoring) staysLocal(best *node.Member, cost float64, n int) bool {
	self := s.farm.Self
	switch {
	case s.req.Stream, s.farm.Share > min(spreadTolerance/float64(n), maxSpreadShare):
		return false
	case best.Live.Skipped(s.class) >= uint32(peerTurnInterval*(n-1)-1):
		return false
	case s.req.errorLoad(self) > 0, s.penalize(self, 1) > 1, self.StatusMix().Failed > maxLocalErrorShare:
		return false
	}
	busy := s.work(self)
	// Most web servers send files without the workers that pages wait for. If files do wait, their
	// mean time soon exceeds that of a hop.
	local := self.Live.FileTime(s.class)
	if local > 0 && local < best.Live.FileTime(s.class) && busy < maxLoadForFiles*self.Capacity() {
		return true
	}
	// The capacity may be a wrong guess, so allow only one request more than a tie.
	return busy+1 <= max(self.Capacity(), 1) && s.loadCost(self, max(busy-1, 0)) <= cost
}

// nextSessionTurn returns the index of the member whose turn it is to get a new session, or -1 if
// all are avoided. Sessions cannot move if a guessed capacity turns out wrong, so a capacity
// that is not configured counts only as far as the farm's load puts it to the test.
func (s *scoring) nextSessionTurn(in []*node.Member, sessions *rotation) int {
	smallest, active := math.Inf(1), 0.0
	for _, m := range in {
		smallest, active = min(smallest, m.Capacity()), active+s.activeRequests(m)
	}
	// Whole multiples change rarely, which keeps the rotation even.
	tested := smallest * max(1, math.Round(2*active/float64(len(in))/smallest))
	return sessions.next(s.req, in, func(m *node.Member) float64 {
		turns := math.Ceil(10*m.OtherShareFor(s.class).Turns()) / 10
		if (m.Service != nil && m.Service.Learned) || (m.Physical != nil && m.Physical.Capacity == 0) {
			return turns * min(m.Capacity(), tested)
		}
		return turns * m.Capacity()
	})
}

func (t *trafficScorer) moveBestToFront(req *Request, in []*node.Member) []*node.Member {
	s := t.newScoring(req)
	if len(in) > 1 {
		s.salt, req.rankedByTraffic = req.Rand.Uint64(), true
		best := s.choose(in, t)
		in[0], in[best] = in[best], in[0]
	}
	return in
}

func (t *trafficScorer) sort(req *Request, in []*node.Member) []*node.Member {
	s := t.newScoring(req)
	rest := t.moveBestToFront(req, in)[min(1, len(in)):]
	shuffle(req, rest, len(rest))
	sortBy(rest, s.cost)
	return in
}

func (t *trafficScorer) explain(req *Request, m *node.Member) string {
	if req.Stream {
		return fmt.Sprintf("%d streams from this host", m.Live.Streams())
	}
	s := t.newScoring(req)
	details := "this host's requests only"
	if at, _, _, _, _ := m.Live.EstimateLoad(1); at == math.MaxInt64 {
		details = "measured on this host"
	} else if at != 0 {
		details = "reported " + time.Duration(s.now-at).Round(time.Millisecond).String() + " ago"
	}
	if _, streams, queued := m.Counts(); streams+queued > 0 {
		details += fmt.Sprintf(", %d streams, %d queued", streams, queued)
	}
	if s.farm.Weighted {
		details += fmt.Sprintf(", weight %g", m.Weight())
	}
	switch other := m.OtherShareFor(s.class); {
	case other.Avoided:
		details += fmt.Sprintf(", avoided: other work counts as %.0f%% of its capacity (%v)", 100*other.Share, m.OtherWork())
	case other.Share > 0:
		details += fmt.Sprintf(", other work counts as %.0f%% of its capacity (%v)", 100*other.Share, m.OtherWork())
	case m.Other.Share > 0:
		details += fmt.Sprintf(", gets a chance although %v", m.OtherWork())
	}
	if p := m.Penalty(s.class); p.Quick {
		details += ", implausibly quick"
	} else if p.Slowness > 1 {
		details += fmt.Sprintf(", %.1f times slower than the farm", p.Slowness)
	}
	cost := "last resort"
	if s.penalize(m, 1) < lastResortPenalty {
		cost = fmt.Sprintf("cost %.3g", s.cost(m))
	}
	return fmt.Sprintf("%s, %.3g busy of %.3g, %s", cost, s.activeRequests(m), m.Capacity(), details)
}
