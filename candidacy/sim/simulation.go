package sim

import (
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"time"

	"backhand/gossip/admit"
	"backhand/gossip/node"
)

// farmName is the farm that all members serve.
const farmName = "web"

// startTime returns the wall-clock time at which simulations start. The value is arbitrary.
func startTime() time.Time { return time.Unix(1_000_000_000, 0).UTC() }

// simulation is the state of one run: one case, seed and policy.
type simulation struct {
	scenario     *Scenario
	simCase      Case
	now          int64
	measureStart int64 // requests that arrive in [measureStart, measureEnd) are measured
	measureEnd   int64

	arrivals arrivalProcess
	members  []*member
	fronts   []*front
	chooser  chooser
	maxTries int
	delay    int64

	nextArrival int64
	nextWork    float64
	events      eventHeap
	messages    messageQueue
	completions completionTree

	beatsInTransit []*node.Node // indexed by event.index
	freeBeatSlots  []int32
	freeRequests   []*request // pool for reuse
	pending        []*request // measured requests that have not finished

	lossRand, antagonistRand, beatRand *rand.Rand
	memberView                         memberView
	result                             result
}

// chooser selects members for the fronts, with a chain or a rival.
type chooser interface {
	// choose returns the index of the member for the request, or noMember.
	choose(f *front, r *request) int32
	// onAttemptEnd reports that the front's attempt at r.member ended with r.outcome.
	onAttemptEnd(f *front, r *request)
	// onBeat reports that the front received a beat.
	onBeat(f *front, n *node.Node)
	// onProbe reports the arrival of a probe message that the chooser sent.
	onProbe(m *message)
}

// noMember is the result of choose if no member is available.
const noMember = -1

// request is a client request.
type request struct {
	arrivedAt    int64
	work         float64 // service time in seconds at speed 1
	measured     bool
	pendingIndex int // in simulation.pending, if measured

	front, member      int32
	dispatchedAt       int64   // start of the current attempt
	tried              []int32 // members that failed or refused it
	attempts           int
	refusals           int
	hasLimit           bool
	limit              float64 // if hasLimit, the member refuses above this in-flight count
	outcome            outcome
	load               node.Load // as reported in the response
	inFlightAtArrival  int       // at the origin
	inFlightAtResponse int       // at the origin, excluding this request
	metered            admit.Metered
}

// outcome is the result of an attempt.
type outcome uint8

const (
	outcomeOK outcome = iota
	outcomeErrorResponse
	outcomeRefused       // by the member's agent
	outcomeConnectFailed // connection refused or timed out
	outcomeConnReset     // the member died during the request
)

// Independent random streams, so that a policy's use of one does not affect the others.
const (
	arrivalStream = iota + 1
	workStream
	antagonistStream
	beatStream
	lossStream
	placementStream
	policyStream
)

func newRandStream(seed, number uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, number)) }

// simulate runs one case, seed and policy. It periodically calls report with the progress, 0 to 1.
func (s *Scenario) simulate(ctx context.Context, c Case, seed uint64, p *Policy, report func(fraction float64)) (result, error) {
	sim := newSimulation(s, c, seed)
	sim.chooser = p.newChooser(sim, newRandStream(seed, policyStream))
	if err := sim.run(ctx, report); err != nil {
		return result{}, err
	}
	return sim.result, nil
}

func (p *Policy) newChooser(sim *simulation, rng *rand.Rand) chooser {
	if p.Rival != "" {
		return newRivalChooser(p.Rival, sim, rng)
	}
	sim.configureAgents()
	return newChainChooser(p.Chain, sim, rng)
}

func newSimulation(s *Scenario, c Case, seed uint64) *simulation {
	sim := &simulation{
		scenario: s, simCase: c, measureStart: int64(s.WarmUp), measureEnd: int64(s.WarmUp + s.Measure), delay: int64(s.Delay), maxTries: s.Fronts.Tries,
		completions: newCompletionTree(s.Members.Count),
		lossRand:    newRandStream(seed, lossStream), antagonistRand: newRandStream(seed, antagonistStream), beatRand: newRandStream(seed, beatStream),
	}
	sim.arrivals = arrivalProcess{
		rates: []float64{s.arrivalRate(c)}, trace: s.Arrivals.Trace, rng: newRandStream(seed, arrivalStream),
		nextServiceTime: s.Work.newGenerator(c.Mean, newRandStream(seed, workStream)), frontCDF: zipfCDF(c.Fronts, s.Fronts.Zipf), numFronts: c.Fronts,
	}
	if len(s.Arrivals.Rates) > 0 {
		sim.arrivals.rates, sim.arrivals.stepLength = s.Arrivals.Rates, int64(s.Arrivals.Step)
	}
	placement := newRandStream(seed, placementStream)
	speeds := s.memberSpeeds(placement)
	for i, speed := range speeds {
		sim.members = append(sim.members, newMember(int32(i), s, speed))
	}
	ids := newIDs(seed, len(speeds)+c.Fronts)
	for i := range c.Fronts {
		self := int32(len(speeds) + i)
		if s.Fronts.AreMembers {
			self = int32(i)
		}
		sim.fronts = append(sim.fronts, newFront(int32(i), self, len(speeds)))
	}
	for i, m := range sim.members {
		m.id = ids[i]
	}
	for _, f := range sim.fronts {
		f.id = ids[f.nodeIndex]
	}
	sim.scheduleInitialEvents(placement)
	return sim
}

// newIDs returns n node IDs. The last four bytes of each are the node's index.
func newIDs(seed uint64, n int) []node.ID {
	rng := newRandStream(seed, placementStream+100)
	ids := make([]node.ID, n)
	for i := range ids {
		binary.BigEndian.PutUint64(ids[i][:], rng.Uint64())
		binary.BigEndian.PutUint32(ids[i][8:], rng.Uint32())
		binary.BigEndian.PutUint32(ids[i][12:], uint32(i))
	}
	return ids
}

// memberSpeeds returns the speed of each member. The slow members are chosen at random.
func (s *Scenario) memberSpeeds(rng *rand.Rand) []float64 {
	speeds := make([]float64, s.Members.Count)
	order := rng.Perm(len(speeds))
	for i := range speeds {
		speeds[i] = 1
	}
	for _, slow := range s.Members.Slow {
		for _, i := range order[:slow.Count] {
			speeds[i] = 1 / slow.Factor
		}
		order = order[slow.Count:]
	}
	return speeds
}

func (sim *simulation) scheduleInitialEvents(placement *rand.Rand) {
	interval := float64(sim.simCase.Interval)
	for i := range sim.numNodes() {
		// Send one beat immediately, so that all nodes know each other, then one at a random phase.
		sim.events.schedule(event{at: 0, kind: beatDue, index: int32(i)})
		sim.events.schedule(event{at: int64(sim.beatRand.Float64() * interval), kind: beatDue, index: int32(i)})
	}
	for i, m := range sim.members {
		sim.initAntagonist(int32(i), m)
	}
	for i, f := range sim.scenario.Failures {
		for _, index := range placement.Perm(len(sim.members))[:f.Members] {
			sim.events.schedule(event{at: int64(f.At), kind: failureBegins, index: int32(index), failureIndex: i})
			if f.For > 0 {
				sim.events.schedule(event{at: int64(f.At + f.For), kind: failureEnds, index: int32(index), failureIndex: i})
			}
		}
	}
	sim.events.schedule(event{at: int64(loadAverageInterval), kind: loadAverageDue})
	sim.events.schedule(event{at: sim.measureStart, kind: sampleDue})
}

// numNodes returns the number of nodes. Members are indexed first, then fronts that are not
// members.
func (sim *simulation) numNodes() int {
	if sim.scenario.Fronts.AreMembers {
		return len(sim.members)
	}
	return len(sim.members) + len(sim.fronts)
}

// time returns the current time on the agents' clocks.
func (sim *simulation) time() time.Time { return startTime().Add(time.Duration(sim.now)) }

// A run checks for cancellation every cancelCheckSteps steps. At the end it waits up to
// drainTimeout for measured requests, then counts the remaining ones as finished.
const (
	cancelCheckSteps = 1 << 14
	drainTimeout     = 60 * time.Second
)

// run advances time until all measured requests have finished.
func (sim *simulation) run(ctx context.Context, report func(float64)) error {
	sim.nextArrival, sim.nextWork = sim.arrivals.nextArrival(0)
	end := sim.measureEnd + int64(drainTimeout)
	for n := 0; ; n++ {
		if n%cancelCheckSteps == 0 {
			if err := ctx.Err(); err != nil {
				return err
			}
			report(min(1, float64(sim.now)/float64(sim.measureEnd)))
		}
		if !sim.step() || sim.now >= end || (sim.now >= sim.measureEnd && len(sim.pending) == 0) {
			break
		}
	}
	sim.recordUnfinished()
	report(1)
	return nil
}

// step processes the next event. It returns false if there is none.
func (sim *simulation) step() bool {
	index, completionAt := sim.completions.earliest()
	eventAt, messageAt := sim.events.nextTime(), sim.messages.nextTime()
	sim.now = min(completionAt, eventAt, messageAt, sim.nextArrival)
	switch sim.now {
	case never:
		return false
	case messageAt:
		sim.deliverMessage(sim.messages.pop())
	case completionAt:
		sim.completeRequest(index)
	case sim.nextArrival:
		sim.handleArrival()
	default:
		sim.handleEvent(sim.events.pop())
	}
	return true
}

// handleArrival dispatches a new client request.
func (sim *simulation) handleArrival() {
	r := sim.newRequest()
	r.arrivedAt = sim.now
	r.work = sim.nextWork
	r.front = sim.arrivals.pickFront()
	r.measured = sim.now >= sim.measureStart && sim.now < sim.measureEnd
	if r.measured {
		sim.result.Requests++
		r.pendingIndex = len(sim.pending)
		sim.pending = append(sim.pending, r)
	}
	sim.nextArrival, sim.nextWork = sim.arrivals.nextArrival(sim.now)
	sim.fronts[r.front].dispatched++
	sim.dispatch(r)
}

func (sim *simulation) newRequest() *request {
	if n := len(sim.freeRequests); n > 0 {
		r := sim.freeRequests[n-1]
		sim.freeRequests = sim.freeRequests[:n-1]
		return r
	}
	return new(request)
}

// finishRequest records the request's result and returns it to the pool.
func (sim *simulation) finishRequest(r *request, succeeded bool) {
	if r.measured {
		last := sim.pending[len(sim.pending)-1]
		sim.pending[r.pendingIndex], last.pendingIndex = last, r.pendingIndex
		sim.pending = sim.pending[:len(sim.pending)-1]
		sim.result.recordRequest(r, sim.now, succeeded)
	}
	r.tried = r.tried[:0]
	r.attempts, r.refusals = 0, 0
	sim.freeRequests = append(sim.freeRequests, r)
}

// recordUnfinished records pending requests as finishing now, a lower bound on their latency.
func (sim *simulation) recordUnfinished() {
	for _, r := range sim.pending {
		sim.result.recordRequest(r, sim.now, true)
		sim.result.Unfinished++
	}
}

func (sim *simulation) deliverMessage(m message) {
	switch m.kind {
	case requestToMember:
		sim.receiveRequest(m.req)
	case responseToFront:
		sim.endAttempt(m.req)
	default:
		sim.chooser.onProbe(&m)
	}
}

func (sim *simulation) handleEvent(a event) {
	switch a.kind {
	case beatDue:
		sim.sendBeat(a.index, a.at)
	case beatArrives:
		sim.deliverBeat(a.index)
	case antagonistDue:
		sim.toggleAntagonist(a.index)
	case failureBegins:
		sim.beginFailure(&sim.scenario.Failures[a.failureIndex], a.index)
	case failureEnds:
		sim.endFailure(&sim.scenario.Failures[a.failureIndex], a.index)
	case loadAverageDue:
		sim.updateLoadAverages()
	case sampleDue:
		sim.sampleSpread()
	case admissionDue:
		sim.sendToOrigin(a.req)
	case fastErrorDue:
		sim.respondWithError(a.req)
	case attemptTimesOut:
		a.req.outcome = outcomeConnectFailed
		sim.endAttempt(a.req)
	}
}

// spreadSampleInterval is how often load imbalance is sampled.
const spreadSampleInterval = 100 * time.Millisecond

// sampleSpread records the coefficient of variation of in-flight requests relative to capacity.
func (sim *simulation) sampleSpread() {
	sum, squares, n := 0.0, 0.0, 0.0
	for _, m := range sim.members {
		if m.isDead() {
			continue
		}
		x := float64(m.origin.inFlight()) / (float64(m.origin.slots) * m.origin.speed)
		sum = sum + x
		squares = squares + x*x
		n = n + 1
	}
	if sum > 0 {
		mean := sum / n
		sim.result.spreadSum += math.Sqrt(max(0, squares/n-mean*mean)) / mean
		sim.result.spreadSamples++
	}
	if next := sim.now + int64(spreadSampleInterval); next < sim.measureEnd {
		sim.events.schedule(event{at: next, kind: sampleDue})
	}
}
