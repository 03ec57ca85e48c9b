package sim

import (
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"time"

	"backhand/gossip/node"
)

// farmName is the farm that all members serve.
const farmName = "web"

// startTime is the time at which simulations begin. Any time will do: all that counts is how much has passed since.
func startTime() time.Time { return time.Unix(1_000_000_000, 0).UTC() }

// simulation is one case with one seed and one policy, while it is played.
type simulation struct {
	scenario     *Scenario
	simCase      Case
	now          int64
	measureStart int64 // requests that arrive from then on are measured,
	measureEnd   int64 // until then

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

	beatsInTransit []*node.Node // on their way, by the place that their alarm names
	freeBeatSlots  []int32
	freeRequests   []*request // not in use
	pending        []*request // measured and not finished

	lossRand, antagonistRand, beatRand *rand.Rand
	medianRate                         medianCache
	result                             result
}

// chooser is how fronts choose: by chains, or as a rival does.
type chooser interface {
	// choose returns the member that the front hands the request to, or nobody.
	choose(f *front, r *request) int32
	// onAttemptEnd tells that the front's attempt at r.member has onAttemptEnd as r.outcome says.
	onAttemptEnd(f *front, r *request)
	// onBeat tells that the front has onBeat a beat.
	onBeat(f *front, n *node.Node)
	// onProbe tells that a message of the chooser's own has arrived.
	onProbe(m *message)
}

// noMember is what choose returns if there is noMember to choose.
const noMember = -1

// request is one request of a client.
type request struct {
	arrivedAt    int64
	work         float64 // seconds at a member of speed 1
	measured     bool
	pendingIndex int // in simulation.open, if measured

	front, member      int32
	dispatchedAt       int64   // when the front handed it over
	tried              []int32 // members that did not take it
	attempts           int
	refusals           int
	hasLimit           bool
	limit              float64 // requests under way above which the member sends it back, if limited
	outcome            outcome
	load               node.Load // as the response says
	inFlightAtArrival  int       // requests at the origin when this one came
	inFlightAtResponse int       // when its response was sent, this one not counted
	metered            node.Metered
}

// outcome is how an attempt has ended.
type outcome uint8

const (
	outcomeOK            outcome = iota
	outcomeErrorResponse         // by an answer that is an error
	outcomeRefused               // sent back by the member's agent
	outcomeConnectFailed         // in either way
	outcomeConnReset             // the member died meanwhile
)

// Streams of chance: each has its own, so that a policy that asks for more of one gets no other values of another.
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

// simulate plays one case with one seed and one policy. report is told now and then how much of it is done, 0 to 1.
func (s *Scenario) simulate(ctx context.Context, c Case, seed uint64, p *Policy, report func(fraction float64)) (result, error) {
	sim := newSimulation(s, c, seed)
	sim.chooser = p.newChooser(sim, newRandStream(seed, policyStream))
	if err := sim.run(ctx, report); err != nil {
		return result{}, err
	}
	return sim.result, nil
}

// newChooser returns who chooses.
func (p *Policy) newChooser(sim *simulation, rng *rand.Rand) chooser {
	if p.Rival != "" {
		return newRivalChooser(p.Rival, sim, rng)
	}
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

// newIDs returns IDs of nodes; their last four bytes are the node's number.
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

// memberSpeeds returns the speed of each member: which of them are slow is up to chance.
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

// scheduleInitialEvents sets the first of each kind.
func (sim *simulation) scheduleInitialEvents(placement *rand.Rand) {
	interval := float64(sim.simCase.Interval)
	for i := range sim.numNodes() {
		// All know all from the start: one beat at once, the next when it happens to be due.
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

// numNodes returns how many numNodes there are: members first, then the fronts that are none.
func (sim *simulation) numNodes() int {
	if sim.scenario.Fronts.AreMembers {
		return len(sim.members)
	}
	return len(sim.members) + len(sim.fronts)
}

// time returns the present time as the agents' clocks show it.
func (sim *simulation) time() time.Time { return startTime().Add(time.Duration(sim.now)) }

// Bounds of a run: how often it looks whether it is to stop, and for how long it waits at the end for requests that were
// measured and are not finished. Those that are not then count as if they were.
const (
	cancelCheckSteps = 1 << 14
	drainTimeout     = 60 * time.Second
)

// run lets time pass until all measured requests are finished.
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
		if !sim.step() || sim.now >= end || sim.now >= sim.measureEnd && len(sim.pending) == 0 {
			break
		}
	}
	sim.recordUnfinished()
	report(1)
	return nil
}

// step does what comes next. It returns false if nothing does.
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

// handleArrival takes the request that a client sends now.
func (sim *simulation) handleArrival() {
	r := sim.newRequest()
	r.arrivedAt, r.work, r.front = sim.now, sim.nextWork, sim.arrivals.pickFront()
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

// finishRequest ends a request; good says that the client got what it wanted.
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

// recordUnfinished counts the requests that are not finished, as if they were: they take that long at least.
func (sim *simulation) recordUnfinished() {
	for _, r := range sim.pending {
		sim.result.recordRequest(r, sim.now, true)
		sim.result.Unfinished++
	}
}

// deliverMessage does what a message is for.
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

// handleEvent does what an alarm is for.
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
	case fastErrorDue:
		sim.respondWithError(a.req)
	case attemptTimesOut:
		a.req.outcome = outcomeConnectFailed
		sim.endAttempt(a.req)
	}
}

// spreadSampleInterval is how often the spread is looked at.
const spreadSampleInterval = 100 * time.Millisecond

// sampleSpread looks at how unequally the members are loaded: at the requests that each has, for what it can do.
func (sim *simulation) sampleSpread() {
	sum, squares, n := 0.0, 0.0, 0.0
	for _, m := range sim.members {
		if m.isDead() {
			continue
		}
		x := float64(m.origin.inFlight()) / (float64(m.origin.slots) * m.origin.speed)
		sum, squares, n = sum+x, squares+x*x, n+1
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
