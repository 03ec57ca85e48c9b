package status

import (
	"cmp"
	"slices"
	"time"
)

// Event is something that happened: a member was out for a while, users got errors, somebody gave a command.
type Event struct {
	ID     uint64    `json:"id"` // counts from 1 since the agent's start
	At     time.Time `json:"at"`
	Until  time.Time `json:"until,omitzero"` // zero while it lasts; of what took no time the same as At
	Member string    `json:"member,omitempty"`
	Farm   string    `json:"farm,omitempty"`
	State  string    `json:"state"` // a State, "failing", "errors", or what was done in a word or two: "drain", "reload"
	Why    string    `json:"why,omitempty"`
	Who    string    `json:"who,omitempty"` // did it, if somebody did: "root@www1"
}

const (
	maxEvents    = 200
	maxEventText = 255 // characters of each of its texts
)

// eventLog are the last maxEvents, the oldest first.
type eventLog struct {
	list   []*Event
	lastID uint64
}

// add returns the event as it is kept, for whoever will end it.
func (l *eventLog) add(e Event) *Event {
	for _, s := range []*string{&e.Member, &e.Farm, &e.State, &e.Why, &e.Who} {
		*s = truncate(sanitize(*s), maxEventText)
	}
	l.lastID++
	e.ID = l.lastID
	if len(l.list) == maxEvents {
		// A member that comes and goes all night shall not push out what still lasts, nor what people did.
		i := max(0, slices.IndexFunc(l.list[:maxEvents/2], func(e *Event) bool { return !e.Until.IsZero() && e.Who == "" }))
		l.list = slices.Delete(l.list, i, i+1)
	}
	l.list = append(l.list, &e)
	return &e
}

// newestFirst returns copies, with their times by the clock as it is set at the time now.
func (l *eventLog) newestFirst(now time.Time) []Event {
	out := make([]Event, 0, len(l.list))
	for _, stored := range slices.Backward(l.list) {
		e := *stored
		e.At, e.Until = toWallClock(e.At, now), toWallClock(e.Until, now)
		out = append(out, e)
	}
	return out
}

// toWallClock returns t without its monotonic reading. If the host's clock was set since, t moves with it, so that it stays as long
// before now as it was.
func toWallClock(t, now time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	clockShift := now.Round(0).Sub(t.Round(0)) - now.Sub(t)
	return t.Round(0).Add(clockShift.Round(time.Second))
}

const (
	// minGroupEventMembers is from how many members on, which go the same way in the same second, there is one event for all of them.
	minGroupEventMembers = 6
	// eventReopenWindow is how soon a member must be lost or failing again for it to be the same event.
	eventReopenWindow = 6 * time.Second
	// eventStateErrors is the State of an event in which the users of a farm got errors.
	eventStateErrors = "errors"
)

// incident is an event of members, which lasts until the last of them has left its condition.
type incident struct {
	event         *Event
	condition     Condition
	activeMembers int // that are still in it
}

// eventState is the word that an event has for how the member stands.
func (m *memberStatus) eventState() string {
	if m.condition == Failing {
		return string(Failing)
	}
	return string(m.state())
}

// updateEvent keeps up with what turns out: who could not be reached is silent a few seconds later.
func (e *incident) updateEvent(m *memberStatus, now time.Time) {
	if e.event.Member != "" && e.event.Who == "" { // what somebody did stays as it was
		e.event.State, e.event.Why = m.eventState(), m.describeProblem(now)
	}
}

// leaveIncident ends the member's part in its episode, if it is in one.
func (p *memberHistory) leaveIncident(now time.Time) {
	if e := p.incident; e != nil && p.condition == e.condition {
		if e.activeMembers--; e.activeMembers == 0 {
			e.event.Until = now
		}
	}
}

// openIncidents makes events of members whose condition has changed.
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

// recordOutages keeps an event for each farm as long as its users get errors.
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

// isUnplanned reports whether nobody wanted what happened.
func (e Event) isUnplanned() bool {
	return e.Who == "" && slices.Contains([]State{Down, Unreachable, Out, Stale, Unknown, State(Failing), eventStateErrors}, State(e.State))
}

// durationText says how long the event took: "for 34 s", "2 min so far"; "" if it took no time.
func (e Event) durationText(now time.Time) string {
	switch {
	case e.Until.IsZero():
		return formatRoughDuration(now.Sub(e.At)) + " so far"
	case e.Until.Equal(e.At):
		return ""
	}
	return "for " + formatRoughDuration(e.Until.Sub(e.At))
}
