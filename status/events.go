package status

import (
	"cmp"
	"slices"
	"time"
)

// Event is an entry in the event log, such as a member outage, client errors or an operator
// command.
type Event struct {
	ID     uint64    `json:"id"` // counts from 1 since the agent started
	At     time.Time `json:"at"`
	Until  time.Time `json:"until,omitzero"` // zero while ongoing; At if instantaneous
	Member string    `json:"member,omitempty"`
	Farm   string    `json:"farm,omitempty"`
	// State is a [State], "failing", "errors", or an action such as "drain" or "reload".
	State string `json:"state"`
	Why   string `json:"why,omitempty"`
	Who   string `json:"who,omitempty"` // the operator, if any: "root@www1"
}

const (
	maxEvents    = 200
	maxEventText = 255 // characters per string field
)

// eventLog holds the last maxEvents events, oldest first.
type eventLog struct {
	list   []*Event
	lastID uint64
}

// add stores a sanitized copy of e and returns it, so that the caller can set Until later.
func (l *eventLog) add(e Event) *Event {
	for _, s := range []*string{&e.Member, &e.Farm, &e.State, &e.Why, &e.Who} {
		*s = truncate(sanitize(*s), maxEventText)
	}
	l.lastID++
	e.ID = l.lastID
	if len(l.list) == maxEvents {
		// A flapping member must not evict ongoing events or operator actions.
		i := max(0, slices.IndexFunc(l.list[:maxEvents/2], func(e *Event) bool { return !e.Until.IsZero() && e.Who == "" }))
		l.list = slices.Delete(l.list, i, i+1)
	}
	l.list = append(l.list, &e)
	return &e
}

// newestFirst returns copies of the events, with times adjusted by toWallClock.
func (l *eventLog) newestFirst(now time.Time) []Event {
	out := make([]Event, 0, len(l.list))
	for _, stored := range slices.Backward(l.list) {
		e := *stored
		e.At, e.Until = toWallClock(e.At, now), toWallClock(e.Until, now)
		out = append(out, e)
	}
	return out
}

// toWallClock strips the monotonic reading from t. If the system clock was stepped since t, the
// result is shifted by the same amount, so that its age stays correct.
func toWallClock(t, now time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	clockShift := now.Round(0).Sub(t.Round(0)) - now.Sub(t)
	return t.Round(0).Add(clockShift.Round(time.Second))
}

const (
	// minGroupEventMembers simultaneous, identical transitions are merged into one event.
	minGroupEventMembers = 6
	// A member that fails again within eventReopenWindow continues its previous event.
	eventReopenWindow = 6 * time.Second
	// eventStateErrors is the State of an event in which a farm's clients got errors.
	eventStateErrors = "errors"
)

// incident tracks an event of one or more members. It ends when the last leaves the condition.
type incident struct {
	event         *Event
	condition     Condition
	activeMembers int // members still in the condition
}

// eventState returns the Event.State for the member's current condition.
func (m *memberStatus) eventState() string {
	if m.condition == Failing {
		return string(Failing)
	}
	return string(m.state())
}

// updateEvent refreshes the state and reason, as when an unreachable member later turns silent.
func (e *incident) updateEvent(m *memberStatus, now time.Time) {
	if e.event.Member != "" && e.event.Who == "" { // operator actions are never rewritten
		e.event.State, e.event.Why = m.eventState(), m.describeProblem(now)
	}
}

// leaveIncident removes the member from its current incident, if any.
func (p *memberHistory) leaveIncident(now time.Time) {
	if e := p.incident; e != nil && p.condition == e.condition {
		if e.activeMembers--; e.activeMembers == 0 {
			e.event.Until = now
		}
	}
}

// openIncidents creates or reopens events for members whose condition has changed.
func (h *History) openIncidents(changed []*memberStatus, cs *clusterStatus) {
	type transition struct{ farm, state string }
	var transitions []transition
	byTransition := map[transition][]*memberStatus{}
	for _, m := range changed {
		switch p, e := m.history, m.history.incident; {
		case p.condition == Well:
			if n := m.member.Node; n != nil && n.By != "" && e != nil && e.event.State == string(Draining) && e.event.Until.Equal(cs.now) {
				h.events.add(Event{At: cs.now, Until: cs.now, Member: n.Name, Farm: m.member.Farm, State: "undrained", Why: n.Why, Who: n.By})
			}
		case e != nil && e.condition == p.condition && e.condition != Aside && cs.now.Sub(e.event.Until) < eventReopenWindow:
			e.activeMembers++
			e.event.Until, p.conditionSince = time.Time{}, e.event.At
		default:
			w := transition{m.member.Farm, m.eventState()}
			if byTransition[w] = append(byTransition[w], m); len(byTransition[w]) == 1 {
				transitions = append(transitions, w)
			}
		}
	}
	for _, w := range transitions {
		groupSize := 1
		if len(byTransition[w]) >= minGroupEventMembers {
			groupSize = len(byTransition[w])
		}
		for members := range slices.Chunk(byTransition[w], groupSize) {
			h.openIncident(members, cs)
		}
	}
}

func (h *History) openIncident(members []*memberStatus, cs *clusterStatus) {
	first := members[0]
	e := Event{At: first.conditionSince, Member: first.member.Name, Farm: first.member.Farm, State: first.eventState(), Why: cs.describeProblems(members)}
	if n := first.member.Node; n != nil && first.state() == Draining {
		e.Who = n.By
	}
	if len(members) > 1 {
		e.Member, e.Why = "", trackedCause{}.withMembers(members).subjectText()+": "+e.Why
	}
	all := &incident{event: h.events.add(e), condition: first.condition, activeMembers: len(members)}
	for _, m := range members {
		m.history.incident = all
	}
}

// recordOutages keeps an event open for each farm while its clients get errors.
func (h *History) recordOutages(now time.Time) {
	ongoing := map[string]bool{}
	for _, c := range h.causes {
		if c.kind != causeFailedRequests || c.Level != LevelErrors {
			continue
		}
		ongoing[c.subject] = true
		if h.outages[c.subject] == nil {
			h.outages[c.subject] = h.events.add(Event{At: now, Farm: c.Farm, State: eventStateErrors, Why: c.subjectText() + ": " + c.What})
		}
		h.outages[c.subject].Until = c.Until
	}
	for farm, e := range h.outages {
		if !ongoing[farm] {
			e.Until = cmp.Or(e.Until, now)
			delete(h.outages, farm)
		}
	}
}

// isUnplanned reports whether the event is a failure rather than an operator action.
func (e Event) isUnplanned() bool {
	return e.Who == "" && slices.Contains([]State{Down, Unreachable, Out, Stale, Unknown, State(Failing), eventStateErrors}, State(e.State))
}

// durationText returns text such as "for 34 s" or "2 min so far", or "" for an instantaneous event.
func (e Event) durationText(now time.Time) string {
	switch {
	case e.Until.IsZero():
		return formatRoughDuration(now.Sub(e.At)) + " so far"
	case e.Until.Equal(e.At):
		return ""
	}
	return "for " + formatRoughDuration(e.Until.Sub(e.At))
}
