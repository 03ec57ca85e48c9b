package sim

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"backhand/gossip/node"
)

// Rivals follow published descriptions, with the usual parameters. Like the agent, they avoid
// members after a failed connection (see [node.Live.ConnectFailed]), but for no other reason.

// Rival describes an algorithm from another load balancer or a paper, for comparison.
type Rival struct{ Name, Doc string }

// Rivals returns all rivals, sorted by name.
func Rivals() []Rival {
	all := rivals()
	out := make([]Rival, 0, len(all))
	for _, name := range rivalNames() {
		out = append(out, Rival{name, all[name].doc})
	}
	return out
}

// rivalSpec holds a rival's description and constructor.
type rivalSpec struct {
	doc          string
	newAlgorithm func(k *rivalEnv) algorithm
}

// algorithm is a rival's balancing algorithm.
type algorithm interface {
	// pick returns one of the candidates in.
	pick(f *front, r *request, in []int32) int32
}

// Optional interfaces that an algorithm can implement to receive events.
type (
	responseListener interface {
		// onResponse reports a response and its latency in seconds.
		onResponse(f *front, member int32, took float64, r *request)
	}
	beatListener interface{ onBeat(f *front, n *node.Node) }
	prober       interface{ onProbe(m *message) }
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

// rivalNames returns the sorted names of all rivals.
func rivalNames() []string { return slices.Sorted(maps.Keys(rivals())) }

// rivalEnv is the environment that all algorithms share.
type rivalEnv struct {
	sim  *simulation
	rand *rand.Rand
}

// rivalChooser chooses members for all fronts with a rival's algorithm.
type rivalChooser struct {
	rivalEnv
	algorithm           algorithm
	responses           responseListener // nil if the algorithm does not implement it
	beats               beatListener
	prober              prober
	live                [][]*node.Live // by front and member
	anyUnreachableUntil int64          // after this time, all members count as reachable
	candidates          []int32
}

func newRivalChooser(name string, sim *simulation, rng *rand.Rand) *rivalChooser {
	rf := &rivalChooser{rivalEnv: rivalEnv{sim, rng}}
	for _, f := range sim.fronts {
		f.lastBeats = make([]*node.Node, sim.numNodes())
		live := make([]*node.Live, len(sim.members))
		for i := range live {
			live[i] = new(node.Live)
		}
		rf.live = append(rf.live, live)
	}
	rf.algorithm = rivals()[name].newAlgorithm(&rf.rivalEnv)
	rf.responses, _ = rf.algorithm.(responseListener)
	rf.beats, _ = rf.algorithm.(beatListener)
	rf.prober, _ = rf.algorithm.(prober)
	return rf
}

func (rf *rivalChooser) choose(f *front, r *request) int32 {
	rf.candidates = rf.candidates[:0]
	all := len(r.tried) == 0 && rf.sim.now >= rf.anyUnreachableUntil
	now := rf.sim.time()
	for i := range rf.sim.members {
		if all || (!r.wasTried(int32(i)) && !rf.live[f.index][i].Unreachable(now)) {
			rf.candidates = append(rf.candidates, int32(i))
		}
	}
	if len(rf.candidates) == 0 { // fall back to unreachable members
		for i := range rf.sim.members {
			if !r.wasTried(int32(i)) {
				rf.candidates = append(rf.candidates, int32(i))
			}
		}
	}
	if len(rf.candidates) == 0 {
		return noMember
	}
	return rf.algorithm.pick(f, r, rf.candidates)
}

func (rf *rivalChooser) onAttemptEnd(f *front, r *request) {
	live := rf.live[f.index][r.member]
	switch r.outcome {
	case outcomeConnectFailed:
		live.ConnectFailed(rf.sim.time())
		rf.anyUnreachableUntil = rf.sim.now + int64(maxUnreachableTime)
	case outcomeOK, outcomeErrorResponse:
		live.Connected()
		if rf.responses != nil {
			rf.responses.onResponse(f, r.member, float64(rf.sim.now-r.dispatchedAt)/1e9, r)
		}
	}
}

// maxUnreachableTime is the longest that a member is avoided after a failed connection.
const maxUnreachableTime = 10 * time.Second

func (rf *rivalChooser) onBeat(f *front, n *node.Node) {
	if rf.beats != nil && len(n.Services) > 0 {
		rf.beats.onBeat(f, n)
	}
}

func (rf *rivalChooser) onProbe(m *message) { rf.prober.onProbe(m) }

// pickCheapest returns the candidate with the lowest cost, breaking ties at random.
func (k *rivalEnv) pickCheapest(in []int32, cost func(member int32) float64) int32 {
	best := in[0]
	lowest := math.Inf(1)
	equal := 0
	for _, i := range in {
		switch c := cost(i); {
		case c < lowest:
			best = i
			lowest = c
			equal = 1
		case c == lowest:
			equal++
			if k.rand.IntN(equal) == 0 {
				best = i
			}
		}
	}
	return best
}

// pickTwo returns two distinct random candidates, or the only one twice.
func (k *rivalEnv) pickTwo(in []int32) (a, b int32) {
	if len(in) == 1 {
		return in[0], in[0]
	}
	i, j := k.rand.IntN(len(in)), k.rand.IntN(len(in)-1)
	if j >= i {
		j++
	}
	return in[i], in[j]
}

// omniscient chooses with perfect, instantaneous knowledge of all members.
type omniscient struct {
	*rivalEnv
	cost func(m *member) float64
}

func (o omniscient) pick(_ *front, _ *request, in []int32) int32 {
	return o.pickCheapest(in, func(i int32) float64 { return o.cost(o.sim.members[i]) })
}

// newOmniscient uses byTraffic's default cost curve.
func newOmniscient(k *rivalEnv) algorithm {
	return omniscient{k, func(m *member) float64 {
		x := float64(m.assignedRequests+1) / m.slots
		if x <= 1 {
			return (0.25 + 0.75*x) / m.origin.speed
		}
		return x * x * x / m.origin.speed
	}}
}

func newSED(k *rivalEnv) algorithm {
	return omniscient{k, func(m *member) float64 { return float64(m.assignedRequests+1) / (m.slots * m.origin.speed) }}
}

func newJSQ(k *rivalEnv) algorithm {
	return omniscient{k, func(m *member) float64 { return float64(m.assignedRequests) }}
}

type random struct{ *rivalEnv }

func newRandom(k *rivalEnv) algorithm { return random{k} }

func (p random) pick(_ *front, _ *request, in []int32) int32 { return in[p.rand.IntN(len(in))] }

// roundRobin picks members in turn. Each front starts at a random offset.
type roundRobin struct{ next []int }

func newRoundRobin(k *rivalEnv) algorithm {
	p := roundRobin{}
	for range k.sim.fronts {
		p.next = append(p.next, k.rand.IntN(len(k.sim.members)))
	}
	return p
}

func (p roundRobin) pick(f *front, _ *request, in []int32) int32 {
	p.next[f.index]++
	return in[p.next[f.index]%len(in)]
}

type leastConn struct{ *rivalEnv }

func newLeastConn(k *rivalEnv) algorithm { return leastConn{k} }

func (p leastConn) pick(f *front, _ *request, in []int32) int32 {
	return p.pickCheapest(in, func(i int32) float64 { return float64(f.inFlight[i]) })
}

type twoChoices struct{ *rivalEnv }

func newTwoChoices(k *rivalEnv) algorithm { return twoChoices{k} }

func (p twoChoices) pick(f *front, _ *request, in []int32) int32 {
	a, b := p.pickTwo(in)
	if f.inFlight[b] < f.inFlight[a] {
		return b
	}
	return a
}

// twoByBeats picks the less loaded of two random members according to their beats.
type twoByBeats struct{ *rivalEnv }

func newTwoByBeats(k *rivalEnv) algorithm { return twoByBeats{k} }

func (p twoByBeats) pick(f *front, _ *request, in []int32) int32 {
	a, b := p.pickTwo(in)
	if reportedInFlight(f.lastBeats[b]) < reportedInFlight(f.lastBeats[a]) {
		return b
	}
	return a
}

// reportedInFlight returns the in-flight count from a node's beat.
func reportedInFlight(n *node.Node) int {
	if n == nil {
		return 0
	}
	return n.Services[0].InFlight
}

// heartbeat is Apache's mod_lbmethod_heartbeat: random, weighted by idle workers. A member with no
// busy worker gets a quarter of its weight, because it may have just started.
type heartbeat struct {
	*rivalEnv
	weights []float64
}

func newHeartbeat(k *rivalEnv) algorithm {
	return &heartbeat{k, make([]float64, len(k.sim.members))}
}

func (p *heartbeat) pick(f *front, _ *request, in []int32) int32 {
	sum := 0.0
	for i, m := range in {
		w := 0.0
		if n := f.lastBeats[m]; n != nil {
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
