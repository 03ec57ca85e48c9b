package status

import (
	"cmp"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// Condition is a member's health category, derived from its state, load and error rate.
type Condition string

// The conditions, from best to worst.
const (
	Well    Condition = "up"
	Aside   Condition = "aside"   // in maintenance: draining, leaving, left, off or its farm is off
	Full    Condition = "full"    // up, with utilization above fullThreshold
	Failing Condition = "failing" // up, but failing by its node.Health, or above failingThreshold
	Lost    Condition = "lost"    // unexpectedly unavailable
)

const (
	fullThreshold    = 0.92
	failingThreshold = 0.02 // an error ratio that is worth showing although the member works
	// checkDelay is how long a member that was lost may take to report new results of its pages.
	checkDelay = 5 * time.Second
)

// memberStatus is the state of one member in a clusterStatus.
type memberStatus struct {
	memberEntry
	farmStatus *farmStatus    // nil for a node that serves no farm
	history    *memberHistory // nil if not sampled yet

	requestRate, errorRate float64  // per second, over rateWindow
	utilization            *float64 // nil if unknown
	mostUtilization        *float64 // likewise; it takes each open request for work
	health                 node.Health
	isStalled              bool // see node.Member.IsStalled
	isDead                 bool // by its health, it serves no page
	isRepaired             bool // see hasOnlyOldEvidence; health is then zero
	condition              Condition
	conditionSince         time.Time // changes between Well and Full do not count
}

// canServe reports whether the member is a candidate that is live and reachable.
func (e memberEntry) canServe() bool { return e.farm.candidates[e.member] && e.faults.state() == Up }

// state returns the member's state or, if the member is up, its farm's.
func (e memberEntry) state() State {
	if s := e.faults.state(); s != Up || e.farm.info == nil || e.farm.info.Standing.Fit() {
		return s
	}
	if e.farm.info.Standing.Off {
		return Off
	}
	return Down
}

// hasClients reports whether the last beat of the member's node had requests of clients.
func (e memberEntry) hasClients() bool { return e.member.Node != nil && len(e.member.Node.Traffic) > 0 }

// capacity returns the member's unweighted number of concurrent request slots, or 0 if unknown.
func (e memberEntry) capacity() float64 {
	if p := e.member.Physical; p != nil {
		return FiniteOrZero(p.Capacity)
	}
	return FiniteOrZero(e.member.Service.Slots)
}

// memberLoad is a member's current load. Rates are per second.
type memberLoad struct {
	requestRate, errorRate float64
	busySlots              float64
}

// hasOutdatedLoad reports whether the member's last beat no longer describes its load.
func (e memberEntry) hasOutdatedLoad() bool {
	return e.faults&(faultSilent|faultLeft|faultSilentButRetained) != 0
}

// announcedLoad returns the load from all fronts, as measured by the member's agent.
func (e memberEntry) announcedLoad() memberLoad {
	s := e.member.Service
	if !e.member.Answers() || e.hasOutdatedLoad() {
		return memberLoad{}
	}
	w := memberLoad{requestRate: FiniteOrZero(s.Arrivals), errorRate: FiniteOrZero(s.Errors), busySlots: FiniteOrZero(s.Average)}
	if s.Mu > 0 && s.Completions > 0 {
		// Requests that are queued do not occupy a slot. One beat has too few arrivals to tell more.
		w.busySlots = min(w.busySlots, max(FiniteOrZero(s.Arrivals/s.Mu), FiniteOrZero(s.Slots)))
	}
	return w
}

// utilizationFor returns the utilization for a number of busy slots, or nil if it is unknown.
func (m *memberStatus) utilizationFor(slots float64) *float64 {
	if m.farmStatus == nil || m.capacity() <= 0 {
		return nil
	}
	slots, ok := m.extrapolateToAllFronts(slots)
	if !ok {
		return nil
	}
	return new(min(1, slots/m.capacity()))
}

// extrapolateToAllFronts returns a member's busy slots, or false if they are unknown. If requests
// pass no agent at the member, only the local ones are known, so it assumes that other fronts
// balance the same way.
func (m *memberStatus) extrapolateToAllFronts(slots float64) (float64, bool) {
	all, own := m.farmStatus.traffic.Requests, m.farmStatus.localRequestRate
	if m.member.Answers() || all == 0 {
		return slots, true
	}
	return slots * all / own, own > 0
}

func (m *memberStatus) computeCondition(now time.Time) {
	m.health, m.isStalled = m.member.Health(now), m.member.IsStalled(now)
	hasOldChecks := m.history != nil && now.Sub(m.history.lostAt) < checkDelay
	m.isDead = (m.health.AllPages && !m.health.PassesAgain) || (m.health.FailsMostChecks && !hasOldChecks) ||
		m.health.Has(node.FaultCheck|node.FaultUnreachable|node.FaultSilent)
	w := m.announcedLoad()
	if p := m.history; p != nil {
		w = p.currentLoad()
		if m.farmStatus != nil && m.capacity() > 0 && w.busySlots > m.capacity() { // a backlog would count long after its end
			w.busySlots = min(w.busySlots, p.busySlots.meanOfLast(2))
		}
	}
	if m.hasOnlyOldEvidence(now, w) {
		m.isRepaired, m.health, w.errorRate = true, node.Health{}, 0
	}
	m.requestRate = w.requestRate
	m.errorRate = w.errorRate
	m.mostUtilization = m.utilizationFor(w.busySlots)
	if s := m.member.Service; m.member.Answers() && s.Mu > 0 && m.history.hasJustCompleted(now) {
		w.busySlots = min(w.busySlots, FiniteOrZero(w.requestRate/s.Mu)) // the others have waited
	}
	m.utilization = m.utilizationFor(w.busySlots)
	switch state := m.state(); {
	case state == Draining, state == Leaving, state == Left, state == Off:
		m.condition = Aside
	case state != Up:
		m.condition = Lost
	case m.health.State == node.HealthFailing, m.health.FailsAlone, m.errorRate > failingThreshold*m.requestRate:
		m.condition = Failing
	case m.utilization != nil && *m.utilization > fullThreshold:
		m.condition = Full
	default:
		m.condition = Well
	}
	m.conditionSince = m.conditionStart(now)
}

// hasJustCompleted reports whether the member has completed a request lately. p may be nil.
func (p *memberHistory) hasJustCompleted(now time.Time) bool {
	return p == nil || now.Sub(p.completedAt) < rateWindow/2
}

// hasOnlyOldEvidence reports whether all that speaks against the member is from an outage, its own
// or that of all hosts, which has ended, or from a slowness that all hosts share. Balancing distrusts
// it for longer.
func (m *memberStatus) hasOnlyOldEvidence(now time.Time, w memberLoad) bool {
	p, h := m.history, m.health
	isSuspect := h.State == node.HealthFailing || h.FailsAlone || w.errorRate > 0
	if p == nil || m.farmStatus == nil || m.state() != Up || !isSuspect {
		return false
	}
	if f := m.farmStatus.history; f != nil && max(now.Sub(p.lostAt), now.Sub(f.sharedAt)) < checkDelay {
		return true // its check has passed before its last errors were reported
	}
	if p.errors.last()+p.localFailures.last() > 0 {
		return false
	}
	if m.farmStatus.spell.isShared() && h.Has(node.FaultHangs) && p.hasJustCompleted(now) {
		return true // its slowest pages look hung, as those of the others do at other times
	}
	if f := m.farmStatus; f.history != nil {
		// The members report the recovery of their pages at different times.
		age, hasEnded := now.Sub(f.history.sharedAt), f.pages == nil && f.failureRate() == 0
		if (age <= rateWindow && hasEnded) || (age <= checkDelay && (h.FailsAlone || h.Has(node.FaultHangs))) {
			return true
		}
	}
	return p.wasDead && !m.isDead && !h.Has(node.FaultRejections|node.FaultHangs)
}

// failsNow reports whether most of the member's latest requests have failed.
func (m *memberStatus) failsNow() bool { return m.errorRate > m.requestRate/2 }

// IgnoringFull maps Full to Well. Full is too transient to create events for.
func (c Condition) IgnoringFull() Condition {
	if c == Full {
		return Well
	}
	return c
}

// conditionStart returns when the member entered its current condition.
func (m *memberStatus) conditionStart(now time.Time) time.Time {
	p := m.member.Physical
	switch {
	case m.history != nil && m.history.condition == m.condition.IgnoringFull():
		return m.history.conditionSince
	case m.faults&(faultSilent|faultLeft) != 0:
		return m.member.Node.Heard
	case p != nil && m.faults&(faultMarkedOff|faultMarkedDown|faultDraining) != 0 && !p.Standing.Since.IsZero():
		return p.Standing.Since
	}
	return now
}

// describeProblem says why the member is lost, failing or in maintenance. It omits durations, so
// that the text stays true.
func (m *memberStatus) describeProblem(now time.Time) string {
	first := m.faults & -m.faults
	switch p := m.member.Physical; {
	case m.condition == Failing:
		return m.describeFailure()
	case m.faults.state() == Up && m.farm.info != nil:
		return withReason("its farm is "+string(m.state()), &node.Standing{Why: m.farm.info.Standing.Why}, now)
	case first == faultSilent:
		return "no beats received"
	case p == nil && m.isBooting():
		return "no beats received, then " + first.describeOne(m.member, now)
	case first == faultDraining && p == nil && m.member.Node.State == node.Draining:
		return cmp.Or(human.Printable(m.member.Node.Why), "accepts no new requests")
	case first == faultStatsOverdue:
		return "no statistics received"
	case p != nil && first != faultUnreachable:
		timeless := &node.Member{Physical: &node.Physical{}}
		return cmp.Or(human.Printable(p.Standing.Why), first.describeOne(timeless, now))
	}
	return first.describeOne(m.member, now)
}

// genericFailureText is used if no front reports the member's errors, because retries hid them.
const genericFailureText = "fails requests"

func (m *memberStatus) describeFailure() string {
	name := m.member.Name
	if reason := m.farmStatus.errorsByMember[name[:min(len(name), node.MaxBlamed)]]; reason != "" && name != "" {
		return reason
	}
	if m.health.Has(node.FaultHangs | node.FaultRejections) {
		return m.health.Reason()
	}
	if p := m.history; p != nil && p.condition == Failing && len(p.failures) > 0 &&
		p.conditionSince.Sub(p.failures[0].At) < rateWindow && p.failures[0].At.After(p.lostAt) {
		return p.failures[0].Text // fronts report only their last error, maybe another member's
	}
	if m.health.FailsAlone && m.errorRate == 0 {
		return "fails pages that the other members serve"
	}
	return genericFailureText
}

// timelineChar returns the character of [Row.Beats] for one second, given the busy slots and the
// time of the snapshot.
func (m *memberStatus) timelineChar(slots float64, taken time.Time) byte {
	switch n := m.member.Node; {
	case m.condition == Aside:
		return '~'
	case n != nil && !m.member.Self && taken.Sub(n.Heard) > max(n.Beats(1.5), sampleInterval):
		return '-'
	case m.condition == Lost:
		return '!'
	}
	if busy := m.utilizationFor(slots); busy != nil {
		return '0' + byte(min(9, max(0, 10**busy)))
	}
	return '0'
}
