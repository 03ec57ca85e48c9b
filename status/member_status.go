package status

import (
	"cmp"
	"time"

	"backhand/gossip/node"
)

// Condition is what the state and the figures of a member mean to whoever looks.
type Condition string

// The conditions, from best to worst.
const (
	Well    Condition = "up"
	Aside   Condition = "aside"   // out on purpose: draining, leaving, left or off, or its farm is off
	Full    Condition = "full"    // up, and busier than fullFrom
	Failing Condition = "failing" // up, and fails more than failingFrom of its requests
	Lost    Condition = "lost"    // out, and nobody wanted that
)

func allConditions() []Condition { return []Condition{Well, Aside, Full, Failing, Lost} }

const (
	fullThreshold    = 0.92
	failingThreshold = 0.02
)

// memberStatus is a member in a survey.
type memberStatus struct {
	memberEntry
	farmStatus *farmStatus    // nil for a node that serves nothing
	history    *memberHistory // nil: nothing is remembered of it

	requestRate, errorRate float64  // a second, lately
	utilization            *float64 // nil: not known
	condition              Condition
	conditionSince         time.Time // it is in that condition; being full does not count
}

// canServe reports whether chains start with the member, and it is heard and can be reached.
func (e memberEntry) canServe() bool { return e.farm.candidates[e.member] && e.faults.state() == Up }

// state is that of the member or, if nothing is wrong with it, that of its farm.
func (e memberEntry) state() State {
	if s := e.faults.state(); s != Up || e.farm.info == nil || e.farm.info.Standing.Fit() {
		return s
	}
	if e.farm.info.Standing.Off {
		return Off
	}
	return Down
}

// capacity is how many requests the member runs at full speed at once, whatever its weight; 0 if nobody said.
func (e memberEntry) capacity() float64 {
	if p := e.member.Physical; p != nil {
		return finiteOrZero(p.Capacity)
	}
	return finiteOrZero(e.member.Service.Slots)
}

// memberLoad is what a member does in a second.
type memberLoad struct {
	requestRate, errorRate float64
	busySlots              float64 // that are busy
}

// announcedLoad is what the member's own agent has counted, of all fronts.
func (e memberEntry) announcedLoad() memberLoad {
	s := e.member.Service
	if !e.member.Answers() || e.faults&(faultSilent|faultLeft|faultSilentButRetained) != 0 {
		return memberLoad{}
	}
	w := memberLoad{requestRate: finiteOrZero(s.Arrivals), errorRate: finiteOrZero(s.Errors), busySlots: finiteOrZero(s.Average)}
	if s.Mu > 0 && s.Completions > 0 {
		w.busySlots = min(w.busySlots, finiteOrZero(s.Arrivals/s.Mu)) // who waits in a queue, or for a slow reader, takes no slot
	}
	return w
}

// utilizationFor returns how busy the member is with that many slots at work; nil if that is not known. Of one that no agent counts for
// we know our own requests only, and take it that other fronts choose as we do.
func (m *memberStatus) utilizationFor(slots float64) *float64 {
	if m.farmStatus == nil || m.capacity() <= 0 {
		return nil
	}
	if all := m.farmStatus.traffic.Requests; !m.member.Answers() && all > 0 {
		if m.farmStatus.localRequestRate == 0 {
			return nil
		}
		slots *= all / m.farmStatus.localRequestRate
	}
	return new(min(1, slots/m.capacity()))
}

func (m *memberStatus) computeCondition(now time.Time) {
	w := m.announcedLoad()
	if p := m.history; p != nil {
		w = memberLoad{p.requests.mean(), max(p.errors.mean(), p.localFailures.mean()), p.busySlots.mean()}
	}
	m.requestRate, m.errorRate, m.utilization = w.requestRate, w.errorRate, m.utilizationFor(w.busySlots)
	switch state := m.state(); {
	case state == Draining, state == Leaving, state == Left, state == Off:
		m.condition = Aside
	case state != Up:
		m.condition = Lost
	case m.errorRate > failingThreshold*m.requestRate:
		m.condition = Failing
	case m.utilization != nil && *m.utilization > fullThreshold:
		m.condition = Full
	default:
		m.condition = Well
	}
	m.conditionSince = m.conditionStart(now)
}

// ignoringFull is the condition as events tell it: being full comes and goes.
func (c Condition) ignoringFull() Condition {
	if c == Full {
		return Well
	}
	return c
}

// conditionStart returns since when the member is in its condition.
func (m *memberStatus) conditionStart(now time.Time) time.Time {
	p := m.member.Physical
	switch {
	case m.history != nil && m.history.condition == m.condition.ignoringFull():
		return m.history.conditionSince
	case m.faults&(faultSilent|faultLeft) != 0:
		return m.member.Node.Heard
	case p != nil && m.faults&(faultMarkedOff|faultMarkedDown|faultDraining) != 0 && !p.Standing.Since.IsZero():
		return p.Standing.Since
	}
	return now
}

// describeProblem says why the member is lost, failing or set aside, in words that stay true: without for how long.
func (m *memberStatus) describeProblem(now time.Time) string {
	first := m.faults & -m.faults
	switch p := m.member.Physical; {
	case m.condition == Failing:
		return m.describeFailure()
	case m.faults.state() == Up && m.farm.info != nil:
		return withReason("its farm is "+string(m.state()), &node.Standing{Why: m.farm.info.Standing.Why}, now)
	case first == faultSilent:
		return "no beats received"
	case first == faultDraining && p == nil:
		return cmp.Or(sanitize(m.member.Node.Why), "accepts no new requests")
	case first == faultStatsOverdue:
		return "no statistics received"
	case p != nil && first != faultUnreachable:
		timeless := &node.Member{Physical: &node.Physical{}}
		return cmp.Or(sanitize(p.Standing.Why), first.describeOne(timeless, now))
	}
	return first.describeOne(m.member, now)
}

// genericFailureText is said of a member of whose errors no front tells: their requests went on to others.
const genericFailureText = "fails requests"

// describeFailure says how the member fails.
func (m *memberStatus) describeFailure() string {
	name := m.member.Name
	if reason := m.farmStatus.errorsByMember[name[:min(len(name), node.MaxBlamed)]]; reason != "" && name != "" {
		return reason
	}
	if p := m.history; p != nil && p.condition == Failing && len(p.failures) > 0 {
		return p.failures[0].Text // a front tells of its last error only, which may be another's
	}
	return genericFailureText
}

// timelineChar is the member's character in [Row.Beats], for a second in which that many slots were at work, by a snapshot taken then.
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
