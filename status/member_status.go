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

func conditions() []Condition { return []Condition{Well, Aside, Full, Failing, Lost} }

const (
	fullFrom    = 0.92
	failingFrom = 0.02
)

// memberNow is a member in a survey.
type memberNow struct {
	entry
	in   *farmNow    // nil for a node that serves nothing
	past *memberPast // nil: nothing is remembered of it

	requests, errors float64  // a second, lately
	busy             *float64 // nil: not known
	condition        Condition
	since            time.Time // it is in that condition; being full does not count
}

// canServe reports whether chains start with the member, and it is heard and can be reached.
func (e entry) canServe() bool { return e.farm.candidates[e.member] && e.faults.state() == Up }

// state is that of the member or, if nothing is wrong with it, that of its farm.
func (e entry) state() State {
	if s := e.faults.state(); s != Up || e.farm.of == nil || e.farm.of.Standing.Fit() {
		return s
	}
	if e.farm.of.Standing.Off {
		return Off
	}
	return Down
}

// slots is how many requests the member runs at full speed at once, whatever its weight; 0 if nobody said.
func (e entry) slots() float64 {
	if p := e.member.Physical; p != nil {
		return finite(p.Capacity)
	}
	return finite(e.member.Service.Slots)
}

// work is what a member does in a second.
type work struct {
	requests, errors float64
	slots            float64 // that are busy
}

// announced is what the member's own agent has counted, of all fronts.
func (e entry) announced() work {
	s := e.member.Service
	if !e.member.Answers() || e.faults&(quiet|gone|kept) != 0 {
		return work{}
	}
	w := work{requests: finite(s.Arrivals), errors: finite(s.Errors), slots: finite(s.Average)}
	if s.Mu > 0 && s.Completions > 0 {
		w.slots = min(w.slots, finite(s.Arrivals/s.Mu)) // who waits in a queue, or for a slow reader, takes no slot
	}
	return w
}

// busyWith returns how busy the member is with that many slots at work; nil if that is not known. Of one that no agent counts for
// we know our own requests only, and take it that other fronts choose as we do.
func (m *memberNow) busyWith(slots float64) *float64 {
	if m.in == nil || m.slots() <= 0 {
		return nil
	}
	if all := m.in.traffic.Requests; !m.member.Answers() && all > 0 {
		if m.in.own == 0 {
			return nil
		}
		slots *= all / m.in.own
	}
	return new(min(1, slots/m.slots()))
}

func (m *memberNow) measure(now time.Time) {
	w := m.announced()
	if p := m.past; p != nil {
		w = work{p.requests.mean(), max(p.errors.mean(), p.failedHere.mean()), p.slots.mean()}
	}
	m.requests, m.errors, m.busy = w.requests, w.errors, m.busyWith(w.slots)
	switch state := m.state(); {
	case state == Draining, state == Leaving, state == Left, state == Off:
		m.condition = Aside
	case state != Up:
		m.condition = Lost
	case m.errors > failingFrom*m.requests:
		m.condition = Failing
	case m.busy != nil && *m.busy > fullFrom:
		m.condition = Full
	default:
		m.condition = Well
	}
	m.since = m.began(now)
}

// lasting is the condition as events tell it: being full comes and goes.
func (c Condition) lasting() Condition {
	if c == Full {
		return Well
	}
	return c
}

// began returns since when the member is in its condition.
func (m *memberNow) began(now time.Time) time.Time {
	p := m.member.Physical
	switch {
	case m.past != nil && m.past.condition == m.condition.lasting():
		return m.past.since
	case m.faults&(quiet|gone) != 0:
		return m.member.Node.Heard
	case p != nil && m.faults&(saidOff|saidDown|draining) != 0 && !p.Standing.Since.IsZero():
		return p.Standing.Since
	}
	return now
}

// trouble says why the member is lost, failing or set aside, in words that stay true: without for how long.
func (m *memberNow) trouble(now time.Time) string {
	first := m.faults & -m.faults
	switch p := m.member.Physical; {
	case m.condition == Failing:
		return m.failure()
	case m.faults.state() == Up && m.farm.of != nil:
		return withReason("its farm is "+string(m.state()), &node.Standing{Why: m.farm.of.Standing.Why}, now)
	case first == quiet:
		return "no beats received"
	case first == draining && p == nil:
		return cmp.Or(clean(m.member.Node.Why), "accepts no new requests")
	case first == saidOut:
		return "no statistics received"
	case p != nil && first != unreachable:
		timeless := &node.Member{Physical: &node.Physical{}}
		return cmp.Or(clean(p.Standing.Why), first.reason(timeless, now))
	}
	return first.reason(m.member, now)
}

// failsSomehow is said of a member of whose errors no front tells: their requests went on to others.
const failsSomehow = "fails requests"

// failure says how the member fails.
func (m *memberNow) failure() string {
	name := m.member.Name
	if why := m.in.blamed[name[:min(len(name), node.MaxBlamed)]]; why != "" && name != "" {
		return why
	}
	if p := m.past; p != nil && p.condition == Failing && len(p.failures) > 0 {
		return p.failures[0].Text // a front tells of its last error only, which may be another's
	}
	return failsSomehow
}

// beat is the member's character in [Row.Beats], for a second in which that many slots were at work, by a snapshot taken then.
func (m *memberNow) beat(slots float64, taken time.Time) byte {
	switch n := m.member.Node; {
	case m.condition == Aside:
		return '~'
	case n != nil && !m.member.Self && taken.Sub(n.Heard) > max(n.Beats(1.5), lookEvery):
		return '-'
	case m.condition == Lost:
		return '!'
	}
	if busy := m.busyWith(slots); busy != nil {
		return '0' + byte(min(9, max(0, 10**busy)))
	}
	return '0'
}
