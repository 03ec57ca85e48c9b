package sim

import (
	"encoding/binary"
	"fmt"
	"math"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// member is a node that serves the farm: an origin, and the agent in front of it.
type member struct {
	id               node.ID
	name             string
	origin           origin
	meter            *node.Meter
	slots            float64
	baseSpeed        float64 // speed, if nothing slows it
	antagonistActive bool    // the antagonist runs
	slowdownFactor   float64 // by failures; 1: none
	refusingFailures int     // failures of each kind that last
	silentFailures   int
	errorFailures    int
	assignedRequests int // requests here and on their way here

	sequence            uint64
	load1               float64
	busyAtLastBeat      float64 // of the origin, at the last beat
	lastBeatAt          int64   // when that was
	reportedServiceRate float64 // service rate, as announced last
}

func newMember(i int32, s *Scenario, speed float64) *member {
	return &member{
		name: fmt.Sprintf("member%06d", i), baseSpeed: speed, slowdownFactor: 1, slots: float64(s.Members.Slots),
		origin: origin{slots: s.Members.Slots, fifo: s.Members.FIFO, speed: speed},
		meter:  node.NewMeter(float64(s.Members.Slots), startTime()),
	}
}

func (m *member) isDead() bool { return m.refusingFailures+m.silentFailures > 0 }

// fastErrorDelay is how long a member that only fails takes for it.
const fastErrorDelay = time.Millisecond

// connectTimeout is an agent's default.
const connectTimeout = time.Second

// receiveRequest takes a request at its member.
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
	if r.hasLimit {
		var ok bool
		if r.metered, ok = m.meter.BeginWithin(now, r.limit); !ok {
			m.meter.Refuse()
			r.load = m.meter.WorkLoad(now)
			sim.respond(r, outcomeRefused)
			return
		}
	} else {
		r.metered = m.meter.Begin(now)
	}
	if m.errorFailures > 0 {
		sim.events.schedule(event{at: sim.now + int64(fastErrorDelay), kind: fastErrorDue, req: r})
		return
	}
	r.inFlightAtArrival = m.origin.inFlight()
	m.origin.addRequest(sim.now, r)
	sim.completions.set(r.member, m.origin.nextCompletion())
}

// completeRequest sends the response of the request that is done at the member.
func (sim *simulation) completeRequest(index int32) {
	m := sim.members[index]
	r := m.origin.popCompleted(sim.now)
	sim.completions.set(index, m.origin.nextCompletion())
	now := sim.time()
	r.load, r.inFlightAtResponse = m.meter.WorkLoad(now), m.origin.inFlight()
	r.metered.End(now, node.Completed, time.Duration(sim.now-r.dispatchedAt), !sim.isLocal(r))
	sim.respond(r, outcomeOK)
}

// respondWithError sends an error as the response.
func (sim *simulation) respondWithError(r *request) {
	m := sim.members[r.member]
	now := sim.time()
	r.load, r.inFlightAtResponse = m.meter.WorkLoad(now), m.origin.inFlight()
	r.metered.End(now, node.Failed, fastErrorDelay, !sim.isLocal(r))
	sim.respond(r, outcomeErrorResponse)
}

// respond sends something back to the front.
func (sim *simulation) respond(r *request, o outcome) {
	r.outcome = o
	if sim.isLocal(r) {
		sim.endAttempt(r)
		return
	}
	sim.messages.push(message{at: sim.now + sim.delay, kind: responseToFront, req: r})
}

// isLocal reports whether the request is served by the node that it came to.
func (sim *simulation) isLocal(r *request) bool {
	return sim.scenario.Fronts.AreMembers && r.front == r.member
}

// updateSpeed brings the origin to the speed that it has now.
func (sim *simulation) updateSpeed(index int32) {
	m := sim.members[index]
	speed := m.baseSpeed / m.slowdownFactor
	if m.antagonistActive {
		speed /= sim.scenario.Antagonist.Factor
	}
	m.origin.setSpeed(sim.now, speed)
	sim.completions.set(index, m.origin.nextCompletion())
}

// initAntagonist sets when the member's antagonist begins or ends for the first time, as if it had come and gone for ever.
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

// nextAntagonistStart returns when an antagonist that does not run will.
func (sim *simulation) nextAntagonistStart() int64 {
	a := &sim.scenario.Antagonist
	pause := float64(a.Length) * (1 - a.Share) / a.Share
	return sim.now + int64(pause*sim.antagonistRand.ExpFloat64())
}

// toggleAntagonist begins or ends.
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

// silentTimeoutBeats is for how many beats an agent waits for an answer of a node of which it hears nothing.
const silentTimeoutBeats = 3

// beginFailure begins a failure of a member.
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
		return // it answers those that it has
	}
	for _, r := range m.origin.abortAll(sim.now) {
		r.metered.End(sim.time(), node.GaveUp, 0, false)
		if f.Kind == Refuses {
			sim.respond(r, outcomeConnReset)
			continue
		}
		sim.events.schedule(event{at: sim.now + silentTimeoutBeats*int64(sim.simCase.Interval), kind: attemptTimesOut, req: r})
	}
	sim.completions.set(index, never)
}

// endFailure ends it.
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

// loadAverageInterval is how often a Linux kernel takes the number of running processes for the load average of the last minute.
const loadAverageInterval = 5 * time.Second

// updateLoadAverages does what the kernel does with the members' load averages.
func (sim *simulation) updateLoadAverages() {
	decay := math.Exp(-loadAverageInterval.Seconds() / time.Minute.Seconds())
	for _, m := range sim.members {
		m.load1 = m.load1*decay + float64(m.origin.inFlight())*(1-decay)
	}
	sim.events.schedule(event{at: sim.now + int64(loadAverageInterval), kind: loadAverageDue})
}

// A host's hostMemoryBytes, for byCost: some of it is always used, and more for each request. In bytes, and shares of it.
const (
	hostMemoryBytes          = 4 << 30
	baseMemoryFraction       = 0.3
	memoryFractionPerRequest = 0.005
)

// hostStats returns what the member says of its host with a beat.
func (sim *simulation) hostStats(m *member) node.Stats {
	m.origin.advance(sim.now)
	idle := 1.0
	if elapsed := float64(sim.now-m.lastBeatAt) / 1e9; elapsed > 0 {
		idle = max(0, 1-(m.origin.busySlotSeconds-m.busyAtLastBeat)/(elapsed*float64(m.origin.slots)))
	}
	m.lastBeatAt, m.busyAtLastBeat = sim.now, m.origin.busySlotSeconds
	free := max(0.02, 1-baseMemoryFraction-memoryFractionPerRequest*float64(m.origin.inFlight()))
	return node.Stats{
		CPUs: m.origin.slots, Speed: 100 * m.baseSpeed, Load1: m.load1, CPUIdle: idle,
		MemTotal: hostMemoryBytes, MemAvailable: uint64(free * hostMemoryBytes),
	}
}

// serviceStats returns what it says of the farm.
func (sim *simulation) serviceStats(m *member) node.Service {
	s := node.Service{Farm: farmName, Ready: true, Workers: sim.scenario.Members.Workers}
	m.meter.Read(&s, sim.time())
	if s.Workers > 0 {
		s.Busy = min(m.origin.inFlight(), s.Workers)
	}
	m.reportedServiceRate = s.Mu
	return s
}

// nodeAddress returns an nodeAddress that no other node has.
func nodeAddress(index int32) netip.AddrPort {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], 10<<24+uint32(index)+1)
	return netip.AddrPortFrom(netip.AddrFrom4(b), 80)
}
