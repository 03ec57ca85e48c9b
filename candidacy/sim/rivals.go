package sim

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"backhand/gossip/node"
)

// A rival chooses members as another balancer, or a paper, does. They are written from what is published, not from code,
// with the parameters that are usual. All of them put members last to which a connection failed a moment ago, as agents do
// (see [node.Live.ConnectFailed]), and none marks a member as down for anything else.

// Rival is another way to choose.
type Rival struct{ Name, Doc string }

// Rivals returns all rivals by name.
func Rivals() []Rival {
	all := rivals()
	out := make([]Rival, 0, len(all))
	for _, name := range rivalNames() {
		out = append(out, Rival{name, all[name].doc})
	}
	return out
}

// rivalSpec describes a rival and makes one.
type rivalSpec struct {
	doc  string
	make func(k *knowledge) rule
}

// rule is a rival's rule.
type rule interface {
	// pick returns a member of the front's candidates.
	pick(f *front, r *request, in []int32) int32
}

// Some rules want to hear more.
type (
	responseListener interface {
		// responded tells of a response, which took that long in seconds.
		responded(f *front, member int32, took float64, r *request)
	}
	beatListener interface{ heard(f *front, n *node.Node) }
	prober       interface{ probed(m *message) }
)

func rivals() map[string]rivalSpec {
	return map[string]rivalSpec{
		"omniscient":   {"the byTraffic score, with perfect knowledge of all requests and speeds", newOmniscient},
		"sed":          {"shortest expected delay (requests per slot / speed), with perfect knowledge", newSED},
		"jsq":          {"join the shortest queue, with perfect knowledge of all requests", newJSQ},
		"random":       {"uniform random choice", newRandom},
		"round-robin":  {"round robin, separately on each load balancer", newRoundRobin},
		"leastconn":    {"fewest in-flight requests from this load balancer (HAProxy, nginx)", newLeastConn},
		"two-choices":  {"leastconn between two random members (Envoy, nginx random two, HAProxy random)", newTwoChoices},
		"peak-ewma":    {"lower peak-EWMA latency x in-flight requests of two random members (linkerd, Finagle)", newPeakEWMA},
		"prequal":      {"probes in-flight requests and latency, with the hot-cold rule (Google, NSDI 2024)", newPrequal},
		"prequal-rif":  {"prequal, using only in-flight requests", newPrequalRIF},
		"c3":           {"latency and cubed queue length from responses, over all members (NSDI 2015)", newC3},
		"orca-wrr":     {"round robin weighted by request rate / utilization, from beats (gRPC, Envoy)", newORCA},
		"heartbeat":    {"random, weighted by idle workers from beats (Apache mod_lbmethod_heartbeat)", newHeartbeat},
		"two-by-beats": {"the less busy of two random members, by in-flight requests in the last beat", newTwoByBeats},
	}
}

// rivalNames returns them in order.
func rivalNames() []string { return slices.Sorted(maps.Keys(rivals())) }

// knowledge is what all rivals have.
type knowledge struct {
	sim  *simulation
	rand *rand.Rand
}

// rivalFronts are the fronts of a rival.
type rivalFronts struct {
	knowledge
	rule      rule
	responses responseListener // nil if the rule does not listen
	beats     beatListener
	prober    prober
	live      [][]*node.Live // by front and member
	trouble   int64          // until when some member may be unreachable for someone
	list      []int32
}

func newRival(name string, sim *simulation, rng *rand.Rand) *rivalFronts {
	rf := &rivalFronts{knowledge: knowledge{sim, rng}}
	for _, f := range sim.fronts {
		f.nodes = make([]*node.Node, sim.nodes())
		live := make([]*node.Live, len(sim.members))
		for i := range live {
			live[i] = new(node.Live)
		}
		rf.live = append(rf.live, live)
	}
	rf.rule = rivals()[name].make(&rf.knowledge)
	rf.responses, _ = rf.rule.(responseListener)
	rf.beats, _ = rf.rule.(beatListener)
	rf.prober, _ = rf.rule.(prober)
	return rf
}

func (rf *rivalFronts) choose(f *front, r *request) int32 {
	rf.list = rf.list[:0]
	all := len(r.tried) == 0 && rf.sim.now >= rf.trouble
	now := rf.sim.time()
	for i := range rf.sim.members {
		if all || !r.wasTried(int32(i)) && !rf.live[f.number][i].Unreachable(now) {
			rf.list = append(rf.list, int32(i))
		}
	}
	if len(rf.list) == 0 { // rather than nobody, one that did not answer
		for i := range rf.sim.members {
			if !r.wasTried(int32(i)) {
				rf.list = append(rf.list, int32(i))
			}
		}
	}
	if len(rf.list) == 0 {
		return nobody
	}
	return rf.rule.pick(f, r, rf.list)
}

func (rf *rivalFronts) ended(f *front, r *request) {
	live := rf.live[f.number][r.member]
	switch r.outcome {
	case notConnected:
		live.ConnectFailed(rf.sim.time())
		rf.trouble = rf.sim.now + int64(unreachableMost)
	case answered, failed:
		live.Connected()
		if rf.responses != nil {
			rf.responses.responded(f, r.member, float64(rf.sim.now-r.asked)/1e9, r)
		}
	}
}

// unreachableMost is for how long a member is put last at most.
const unreachableMost = 10 * time.Second

func (rf *rivalFronts) heard(f *front, n *node.Node) {
	if rf.beats != nil && len(n.Services) > 0 {
		rf.beats.heard(f, n)
	}
}

func (rf *rivalFronts) probed(m *message) { rf.prober.probed(m) }

// least returns the candidate with the lowest cost; chance decides among equal ones.
func (k *knowledge) least(in []int32, cost func(member int32) float64) int32 {
	best, lowest, equal := in[0], math.Inf(1), 0
	for _, i := range in {
		switch c := cost(i); {
		case c < lowest:
			best, lowest, equal = i, c, 1
		case c == lowest:
			if equal++; k.rand.IntN(equal) == 0 {
				best = i
			}
		}
	}
	return best
}

// two returns two different candidates by chance, or the only one twice.
func (k *knowledge) two(in []int32) (a, b int32) {
	if len(in) == 1 {
		return in[0], in[0]
	}
	i, j := k.rand.IntN(len(in)), k.rand.IntN(len(in)-1)
	if j >= i {
		j++
	}
	return in[i], in[j]
}

// omniscient knows everything without delay.
type omniscient struct {
	*knowledge
	cost func(m *member) float64
}

func (o omniscient) pick(_ *front, _ *request, in []int32) int32 {
	return o.least(in, func(i int32) float64 { return o.cost(o.sim.members[i]) })
}

// newOmniscient scores as byTraffic does (reference: balancing, 3.4).
func newOmniscient(k *knowledge) rule {
	return omniscient{k, func(m *member) float64 {
		x := float64(m.assigned+1) / m.slots
		if x <= 1 {
			return (0.25 + 0.75*x) / m.origin.speed
		}
		return x * x * x / m.origin.speed
	}}
}

func newSED(k *knowledge) rule {
	return omniscient{k, func(m *member) float64 { return float64(m.assigned+1) / (m.slots * m.origin.speed) }}
}

func newJSQ(k *knowledge) rule {
	return omniscient{k, func(m *member) float64 { return float64(m.assigned) }}
}

type random struct{ *knowledge }

func newRandom(k *knowledge) rule { return random{k} }

func (p random) pick(_ *front, _ *request, in []int32) int32 { return in[p.rand.IntN(len(in))] }

// roundRobin takes members in turn; each front begins somewhere else.
type roundRobin struct{ next []int }

func newRoundRobin(k *knowledge) rule {
	p := roundRobin{}
	for range k.sim.fronts {
		p.next = append(p.next, k.rand.IntN(len(k.sim.members)))
	}
	return p
}

func (p roundRobin) pick(f *front, _ *request, in []int32) int32 {
	p.next[f.number]++
	return in[p.next[f.number]%len(in)]
}

type leastConn struct{ *knowledge }

func newLeastConn(k *knowledge) rule { return leastConn{k} }

func (p leastConn) pick(f *front, _ *request, in []int32) int32 {
	return p.least(in, func(i int32) float64 { return float64(f.own[i]) })
}

type twoChoices struct{ *knowledge }

func newTwoChoices(k *knowledge) rule { return twoChoices{k} }

func (p twoChoices) pick(f *front, _ *request, in []int32) int32 {
	a, b := p.two(in)
	if f.own[b] < f.own[a] {
		return b
	}
	return a
}

// twoByBeats is two choices by what all have heard.
type twoByBeats struct{ *knowledge }

func newTwoByBeats(k *knowledge) rule { return twoByBeats{k} }

func (p twoByBeats) pick(f *front, _ *request, in []int32) int32 {
	a, b := p.two(in)
	if announced(f.nodes[b]) < announced(f.nodes[a]) {
		return b
	}
	return a
}

// announced returns the requests in flight that a node has announced.
func announced(n *node.Node) int {
	if n == nil {
		return 0
	}
	return n.Services[0].InFlight
}

// heartbeat is weighted by idle workers; one with none busy counts a fourth, since it may have been started just now, as
// Apache does.
type heartbeat struct {
	*knowledge
	weights []float64
}

func newHeartbeat(k *knowledge) rule {
	return &heartbeat{k, make([]float64, len(k.sim.members))}
}

func (p *heartbeat) pick(f *front, _ *request, in []int32) int32 {
	sum := 0.0
	for i, m := range in {
		w := 0.0
		if n := f.nodes[m]; n != nil {
			s := &n.Services[0]
			w = float64(s.Workers - s.Busy)
			if s.Busy == 0 {
				w /= 4
			}
		}
		sum += w
		p.weights[i] = sum
	}
	if sum == 0 {
		return in[p.rand.IntN(len(in))]
	}
	v := p.rand.Float64() * sum
	for i := range in {
		if v < p.weights[i] {
			return in[i]
		}
	}
	return in[len(in)-1]
}
