package candidacy

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
)

// What the score is made of, as it was found by simulation (reference: balancing, 3.4).
const (
	kneeSlope = 0.75 // A: how much a slot more in use costs while some are free
	kneePower = 3    // G: how fast it costs more when none is

	// heardFor is how long the load in a response stands alone. After that, the member's newer beat
	// may lower it: a member that looked busy gets no requests, and so cannot report otherwise. A
	// beat never raises it, and so the fronts keep their different views and do not herd.
	heardFor = time.Second
	// herdFronts is the number of load balancers above which heardFor grows in proportion. Each of
	// them then hears from a member so rarely that all would mostly act on the same beats, and herd.
	herdFronts = 10
	// sameSpeed is the factor within which a member counts as being as fast as its farm. Smaller
	// differences are mostly noise, and would leave equal members without traffic at light load.
	sameSpeed = 1.3
	sameSize  = 1.45 // the same for learned capacities
	// lastResort multiplies the cost of a member that is chosen only if there is no other.
	lastResort = 1e12
	// newcomer is by how much the score of a member that has said nothing is varied at random, up and down: it is guessed,
	// and all nodes would guess the same and try it at the same moment.
	newcomer = 0.25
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
		Source: ours, Example: "byTraffic",
		Make: makeByTraffic,
	}
}

func makeByTraffic(a *Args) Step {
	t := &traffic{knee: knee{a: a.Float("A", kneeSlope, 0), g: a.Float("G", kneePower, 1)}, weight: a.Float("WEIGHT", 0, 1)}
	if t.a > 1 {
		a.Fail("A is %v, want a number from 0 to 1", t.a)
	}
	return Step{Run: t.sort, First: t.first, Note: t.note}
}

// knee is what being busy costs. x is the requests under way for each slot.
type knee struct{ a, g float64 }

var defaultKnee = &knee{kneeSlope, kneePower} // never written

func (k *knee) at(x float64) float64 {
	switch {
	case x <= 1:
		return 1 - k.a + k.a*x
	case k.g == 3:
		return x * x * x
	}
	return math.Pow(x, k.g)
}

// reaches returns how many requests for each slot cost that much.
func (k *knee) reaches(cost float64) float64 {
	switch {
	case cost > 1:
		return math.Pow(cost, 1/k.g)
	case k.a == 0:
		return 1
	}
	return max(0, (cost-1+k.a)/k.a)
}

type traffic struct {
	knee
	weight float64 // 0: by share
}

// estimate is what is believed of a member at the moment of a decision.
type estimate struct {
	busy  float64 // requests under way, those that other nodes may have sent included
	slots float64
	mu    float64
	guess bool  // it has not said anything yet, as it would have if it had been asked
	heard int64 // when it said so, by node.Nanos; 0: never, or it never does
}

// estimate returns it. weight is how many requests one of our own stands for.
func (req *Request) estimate(m *node.Member, weight float64, now int64) estimate {
	if req.farm().Uncertain {
		return estimate{busy: float64(req.farm().ProbableWork(m)) + req.errorLoad(m), slots: 1, mu: 1}
	}
	h := m.Live.LastHeard()
	if h.At == 0 {
		return req.guess(m, weight)
	}
	e := estimate{slots: h.Slots, mu: h.Mu, heard: h.At}
	own, others := float64(m.Live.Active()), max(h.InFlight-h.Own, 0)
	if s := m.Service; s != nil && float64(now-h.At) > float64(heardFor)*max(1, weight/herdFronts) && node.Nanos(m.Node.Heard) > h.At {
		e.slots, e.mu = m.Slots(), m.Mu()
		others = min(others, max(float64(s.Active()), math.Round(s.Average)))
	}
	e.mu = req.speed(e.mu)
	e.busy = stressOwn(m, own+others+(weight-1)*h.Begun, weight) + weight*req.errorLoad(m)
	return e
}

// stressOwn raises a member's load if this front has more than its share of it, and lowers it if
// less. Otherwise fronts can settle on separate members, which is bad if their requests differ in
// cost: those of one front may mostly wait for those of another.
func stressOwn(m *node.Member, busy, weight float64) float64 {
	const stress = 0.5
	if weight <= 1 {
		return busy
	}
	return busy + stress*min(weight-1, 1)*(float64(m.Live.Active())-busy/weight)
}

// speed returns the service rate to assume for a member that has measured mu.
func (req *Request) speed(mu float64) float64 {
	usual := req.farm().Mu
	if mu <= 0 || mu > math.MaxFloat32 || mu < usual*sameSpeed && usual < mu*sameSpeed {
		return req.usualMu()
	}
	return mu
}

// guess is the estimate of a member of which nothing was ever heard.
func (req *Request) guess(m *node.Member, weight float64) estimate {
	e := estimate{busy: weight * req.Under(m), slots: m.Slots(), mu: req.speed(m.Mu()), guess: m.Answers()}
	if e.guess {
		e.busy += req.farm().Level * e.slots * e.mu // as busy as the others are
	}
	return e
}

// usualMu returns the service rate of one of whom it is not known.
func (req *Request) usualMu() float64 {
	if mu := req.farm().Mu; mu > 0 {
		return mu
	}
	return 1
}

// score returns the cost of one request more. salt is the chance of this decision.
func (t *traffic) score(req *Request, m *node.Member, weight float64, now int64, salt uint64) float64 {
	handicap := req.handicap(m)
	if req.Stream {
		return handicap * req.streamCost(m)
	}
	// Nearly always this is all, and estimate would come to the same.
	at, busy, seconds, part, ok := m.Live.Reckon(weight)
	if ok && now-at <= int64(heardFor) && !req.farm().Uncertain {
		return handicap * t.cost(req, m, stressOwn(m, busy, weight), 1/part, req.speed(1/seconds))
	}
	e := req.estimate(m, weight, now)
	s := handicap * t.cost(req, m, e.busy, e.slots, e.mu)
	if e.guess {
		s *= 1 - newcomer + 2*newcomer*float64(node.Mix(salt^m.Hash)>>11)/(1<<53)
	}
	return s
}

// cost returns the cost of one more request at a member with that load, capacity and speed.
func (t *traffic) cost(req *Request, m *node.Member, busy, slots, mu float64) float64 {
	learned := m.Service != nil && m.Service.Learned && !req.farm().Uncertain
	if usual := req.farm().LearnedSlots; learned && slots < usual*sameSize && usual < slots*sameSize {
		slots = usual
	}
	fill := (busy + 1) / slots
	if fill <= 1 && learned {
		// Idle members tie, whatever they have learned. Capacity above the farm's median may be a
		// guess, so it is used only when the others are full.
		const idle = 0.25
		trusted := min(slots, cmp.Or(req.farm().LearnedSlots, slots))
		fill = min(idle+(1-idle)*busy/max(trusted-1, 1), 1+fill/100)
	}
	return t.at(fill) / mu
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

// handicap returns the factor by which health and free connections change the member's cost.
func (req *Request) handicap(m *node.Member) float64 {
	switch {
	case req.demoted(m) && m.Live.ProbeDue() && m.Live.Active() == 0:
		return 0
	case req.demoted(m):
		return lastResort * lastResort
	case m.Full():
		return lastResort
	}
	return 1
}

// weigh returns how many requests one of this node's own stands for.
func (t *traffic) weigh(req *Request) float64 {
	switch {
	case t.weight > 0:
		return t.weight
	case req.farm().Share > 0:
		return 1 / req.farm().Share
	}
	return 1
}

func (t *traffic) sort(req *Request, in []*node.Member) []*node.Member {
	if len(in) == 0 {
		return in
	}
	req.byTraffic = true
	weight, now, salt := t.weigh(req), node.Nanos(req.Now), req.Rand.Uint64()
	var chosen *node.Member
	if req.farm().Weighted && !req.Stream {
		chosen = in[t.byWeight(req, in, weight, now, salt)]
	}
	slices.SortFunc(in, func(a, b *node.Member) int { return cmp.Compare(node.Mix(salt-a.Hash), node.Mix(salt-b.Hash)) })
	return sortBy(in, func(m *node.Member) float64 {
		if m == chosen {
			return -1
		}
		return t.score(req, m, weight, now, salt)
	})
}

// first brings forward the candidate that sort would make the first.
func (t *traffic) first(req *Request, in []*node.Member) []*node.Member {
	if len(in) == 0 {
		return in
	}
	req.byTraffic = true
	weight, now, salt := t.weigh(req), node.Nanos(req.Now), req.Rand.Uint64()
	if req.farm().Weighted && !req.Stream {
		i := t.byWeight(req, in, weight, now, salt)
		in[0], in[i] = in[i], in[0]
		return in
	}
	best, least := 0, math.Inf(1)
	for i, m := range in {
		s := t.score(req, m, weight, now, salt)
		if s < least || s == least && winsTie(salt, m, in[best]) {
			best, least = i, s
		}
	}
	in[0], in[best] = in[best], in[0]
	return in
}

// winsTie reports whether a comes before b where they cost the same.
func winsTie(salt uint64, a, b *node.Member) bool {
	return node.Mix(salt-a.Hash) < node.Mix(salt-b.Hash)
}

func (t *traffic) note(req *Request, m *node.Member) string {
	if req.Stream {
		return fmt.Sprintf("%d streams from this host", m.Live.Streams())
	}
	now := node.Nanos(req.Now)
	e := req.estimate(m, t.weigh(req), now)
	how := "this host's requests only"
	switch {
	case e.guess:
		how = "estimated"
	case e.heard != 0:
		how = "reported " + time.Duration(now-e.heard).Round(time.Millisecond).String() + " ago"
	}
	if m.Service != nil && m.Service.Learned {
		how += ", capacity learned"
	}
	if _, streams, queued := m.Counts(); streams+queued > 0 {
		how += fmt.Sprintf(", %d streams, %d queued", streams, queued)
	}
	if req.farm().Weighted {
		how += fmt.Sprintf(", weight %g", m.Weight())
	}
	return fmt.Sprintf("cost %.3g, %.3g busy of %.3g, %.3g/s per slot, %s",
		t.cost(req, m, e.busy, e.slots, e.mu), e.busy, e.slots, e.mu, how)
}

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
