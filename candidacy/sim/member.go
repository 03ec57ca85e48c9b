package sim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"net/netip"
	"time"

	"backhand/gossip/admit"
	"backhand/gossip/node"
)

// member is a node that serves the farm: an origin and its agent.
type member struct {
	id               node.ID
	name             string
	origin           origin
	meter            *admit.Meter
	slots            float64
	baseSpeed        float64 // without antagonist or failures
	antagonistActive bool
	slowdownFactor   float64 // from failures; 1 if none
	refusingFailures int     // this and the next two count active failures
	silentFailures   int
	errorFailures    int
	assignedRequests int // in flight or in transit to this member

	sequence       uint64
	lastBeat       *node.Node // nil before the first
	load1          float64
	busyAtLastBeat float64 // value of origin.busySlotSeconds
	lastBeatAt     int64
}

func newMember(i int32, s *Scenario, speed float64) *member {
	return &member{
		name: fmt.Sprintf("member%06d", i), baseSpeed: speed, slowdownFactor: 1, slots: float64(s.Members.Slots),
		origin: origin{slots: s.Members.Slots, fifo: s.Members.FIFO, speed: speed},
		meter:  admit.NewMeter(float64(s.Members.Slots), startTime()),
	}
}

// configureAgents gives the members' meters the agent's default options. Rivals run without it, so
// their members know the true capacity and have no overload protection.
func (sim *simulation) configureAgents() {
	s := &sim.scenario.Members
	options := admit.MeterOptions{
		Slots: cmp.Or(s.capacity, float64(s.numCPUs())), Learn: s.capacity == 0, Protect: true,
	}
	for _, m := range sim.members {
		m.meter.Configure(options, sim.time())
	}
}

func (m *member) isDead() bool { return m.refusingFailures+m.silentFailures > 0 }

// fastErrorDelay is the response time of a member that fails every request.
const fastErrorDelay = time.Millisecond

// connectTimeout is the agent's default.
const connectTimeout = time.Second

// receiveRequest handles a request's arrival at its member.
func (sim *simulation) receiveRequest(r *request) {
	m := sim.members[r.member]
	now := sim.time()
	switch {
	case m.silentFailures > 0:
		sim.events.schedule(event{at: r.dispatchedAt + int64(connectTimeout), kind: attemptTimesOut, req: r})
		return
	case m.refusingFailures > 0:
		sim.respond(r, outcomeConnectFailed)
		return
	}
	job := admit.Job{Limit: math.Inf(1)}
	if r.hasLimit {
		job.Limit = r.limit
	}
	switch {
	case !m.meter.Admit(&r.metered, now, job):
		m.meter.Refuse()
		r.load = m.meter.WorkLoad(now)
		sim.respond(r, outcomeRefused)
	case r.metered.Queued():
		// The callback must not use the meter, so an event continues the request.
		r.metered.OnAdmit(func() { sim.events.schedule(event{at: sim.now, kind: admissionDue, req: r}) })
	default:
		sim.sendToOrigin(r)
	}
}

// sendToOrigin passes a request that the member's agent has admitted to its origin.
func (sim *simulation) sendToOrigin(r *request) {
	m := sim.members[r.member]
	if m.isDead() { // it died while the request was queued
		sim.abortRequest(r, m.silentFailures == 0)
		return
	}
	if m.errorFailures > 0 {
		sim.events.schedule(event{at: sim.now + int64(fastErrorDelay), kind: fastErrorDue, req: r})
		return
	}
	r.inFlightAtArrival = m.origin.inFlight()
	m.origin.addRequest(sim.now, r)
	sim.completions.set(r.member, m.origin.nextCompletion())
}

// completeRequest responds to the request that the member has just finished.
func (sim *simulation) completeRequest(index int32) {
	m := sim.members[index]
	r := m.origin.popCompleted(sim.now)
	sim.completions.set(index, m.origin.nextCompletion())
	now := sim.time()
	r.load, r.inFlightAtResponse = m.meter.WorkLoad(now), m.origin.inFlight()
	r.metered.End(now, node.Completed, time.Duration(sim.now-r.dispatchedAt), !sim.isLocal(r))
	sim.respond(r, outcomeOK)
}

func (sim *simulation) respondWithError(r *request) {
	m := sim.members[r.member]
	now := sim.time()
	r.load, r.inFlightAtResponse = m.meter.WorkLoad(now), m.origin.inFlight()
	r.metered.End(now, node.Failed, fastErrorDelay, !sim.isLocal(r))
	sim.respond(r, outcomeErrorResponse)
}

// respond sends the attempt's outcome back to the front.
func (sim *simulation) respond(r *request, o outcome) {
	r.outcome = o
	if sim.isLocal(r) {
		sim.endAttempt(r)
		return
	}
	sim.messages.push(message{at: sim.now + sim.delay, kind: responseToFront, req: r})
}

// isLocal reports whether the request is served by the node that received it.
func (sim *simulation) isLocal(r *request) bool {
	return sim.scenario.Fronts.AreMembers && r.front == r.member
}

// updateSpeed recomputes the origin's speed after a failure or antagonist starts or stops.
func (sim *simulation) updateSpeed(index int32) {
	m := sim.members[index]
	speed := m.baseSpeed / m.slowdownFactor
	if m.antagonistActive {
		speed /= sim.scenario.Antagonist.Factor
	}
	m.origin.setSpeed(sim.now, speed)
	sim.completions.set(index, m.origin.nextCompletion())
}

// initAntagonist draws the antagonist's initial state from its steady-state distribution.
func (sim *simulation) initAntagonist(index int32, m *member) {
	a := &sim.scenario.Antagonist
	if a.Share <= 0 {
		return
	}
	if sim.antagonistRand.Float64() < a.Share {
		m.antagonistActive = true
		sim.updateSpeed(index)
		rest := int64(sim.antagonistRand.Float64() * float64(a.Length))
		sim.events.schedule(event{at: rest, kind: antagonistDue, index: index})
		return
	}
	sim.events.schedule(event{at: sim.nextAntagonistStart(), kind: antagonistDue, index: index})
}

// nextAntagonistStart draws the time at which an idle antagonist starts.
func (sim *simulation) nextAntagonistStart() int64 {
	a := &sim.scenario.Antagonist
	pause := float64(a.Length) * (1 - a.Share) / a.Share
	return sim.now + int64(pause*sim.antagonistRand.ExpFloat64())
}

func (sim *simulation) toggleAntagonist(index int32) {
	m := sim.members[index]
	m.antagonistActive = !m.antagonistActive
	next := sim.now + int64(sim.scenario.Antagonist.Length)
	if !m.antagonistActive {
		next = sim.nextAntagonistStart()
	}
	sim.events.schedule(event{at: next, kind: antagonistDue, index: index})
	sim.updateSpeed(index)
}

// silentTimeoutBeats is how many beat intervals an agent waits for a response from a silent node.
const silentTimeoutBeats = 3

func (sim *simulation) beginFailure(f *Failure, index int32) {
	m := sim.members[index]
	switch f.Kind {
	case Slowed:
		m.slowdownFactor *= f.Factor
		sim.updateSpeed(index)
		return
	case Errors:
		m.errorFailures++
	case Refuses:
		m.refusingFailures++
	case Silent:
		m.silentFailures++
	}
	if !m.isDead() {
		return // requests in flight still complete
	}
	for _, r := range m.origin.abortAll(sim.now) {
		sim.abortRequest(r, f.Kind == Refuses)
	}
	sim.completions.set(index, never)
}

// abortRequest ends a request whose member has died, with a connection reset or a timeout. That
// makes the meter admit the next queued request, which sendToOrigin aborts in turn.
func (sim *simulation) abortRequest(r *request, reset bool) {
	r.metered.End(sim.time(), node.GaveUp, 0, false)
	if reset {
		sim.respond(r, outcomeConnReset)
		return
	}
	timeout := silentTimeoutBeats * int64(sim.simCase.Interval)
	sim.events.schedule(event{at: sim.now + timeout, kind: attemptTimesOut, req: r})
}

func (sim *simulation) endFailure(f *Failure, index int32) {
	m := sim.members[index]
	switch f.Kind {
	case Slowed:
		m.slowdownFactor /= f.Factor
		sim.updateSpeed(index)
	case Errors:
		m.errorFailures--
	case Refuses:
		m.refusingFailures--
	case Silent:
		m.silentFailures--
	}
}

// loadAverageInterval is how often Linux samples the run queue for the load average.
const loadAverageInterval = 5 * time.Second

// updateLoadAverages updates the members' 1-minute load averages as the kernel does.
func (sim *simulation) updateLoadAverages() {
	decay := math.Exp(-loadAverageInterval.Seconds() / time.Minute.Seconds())
	for _, m := range sim.members {
		m.load1 = m.load1*decay + float64(m.origin.inFlight())*(1-decay)
	}
	sim.events.schedule(event{at: sim.now + int64(loadAverageInterval), kind: loadAverageDue})
}

// The memory model for byCost: a fixed base plus an amount per in-flight request.
const (
	hostMemoryBytes          = 4 << 30
	baseMemoryFraction       = 0.3
	memoryFractionPerRequest = 0.005
)

// hostStats returns the host metrics for the member's beat.
func (sim *simulation) hostStats(m *member) node.Stats {
	m.origin.advance(sim.now)
	idle := 1.0
	if elapsed := float64(sim.now-m.lastBeatAt) / 1e9; elapsed > 0 {
		idle = max(0, 1-(m.origin.busySlotSeconds-m.busyAtLastBeat)/(elapsed*float64(m.origin.slots)))
	}
	m.lastBeatAt, m.busyAtLastBeat = sim.now, m.origin.busySlotSeconds
	free := max(0.02, 1-baseMemoryFraction-memoryFractionPerRequest*float64(m.origin.inFlight()))
	cpus := sim.scenario.Members.numCPUs()
	return node.Stats{
		CPUs: cpus, Speed: 100 * m.baseSpeed, Load1: m.load1, CPUIdle: idle,
		Use:      node.HostUse{Cores: float64(cpus), CPU: 1 - idle},
		MemTotal: hostMemoryBytes, MemAvailable: uint64(free * hostMemoryBytes),
	}
}

// serviceStats returns the farm metrics for the member's beat.
func (sim *simulation) serviceStats(m *member) node.Service {
	s := node.Service{Farm: farmName, Ready: true, Workers: sim.scenario.Members.Workers}
	m.meter.Read(&s, sim.time())
	if s.Workers > 0 {
		s.Busy = min(m.origin.inFlight(), s.Workers)
	}
	return s
}

// nodeAddress returns a unique address for a node index.
func nodeAddress(index int32) netip.AddrPort {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], 10<<24+uint32(index)+1)
	return netip.AddrPortFrom(netip.AddrFrom4(b), 80)
}
