package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// Event is an entry in the event log, such as a member outage, client errors or an operator
// command.
type Event struct {
	ID     uint64    `json:"id"` // increases, also across restarts if events are stored
	At     time.Time `json:"at"`
	Until  time.Time `json:"until,omitzero"` // zero while ongoing; At if instantaneous
	Member string    `json:"member,omitempty"`
	Farm   string    `json:"farm,omitempty"`
	// State is a [State], "failing", "errors", "hanging", "slow", "overload", "denied", "handshake", "maintenance",
	// "joined", "loaded" (by other work), "pool", or an action such as "drain" or "reload".
	State string `json:"state"`
	Why   string `json:"why,omitempty"`
	Who   string `json:"who,omitempty"` // the operator, if any: "root@www1"
	// Diagnosis is that of the banner during most of an outage or a slow spell; see [Cause].
	Diagnosis string `json:"diagnosis,omitempty"`
	// Sites and Hosts are the first of those that it has affected, as far as that is known.
	Sites []string `json:"sites,omitempty"`
	Hosts []string `json:"hosts,omitempty"`
	// EndUnknown is set if the agent stopped during the event. Until is then the last time at which
	// the event is known to have been ongoing.
	EndUnknown bool `json:"end_unknown,omitempty"`
}

const (
	maxEvents     = 200
	maxEventNames = 8   // of sites, and of hosts
	maxEventText  = 255 // characters per string field
)

// eventLog holds the last maxEvents events, oldest first.
type eventLog struct {
	list     []*Event
	lastID   uint64
	onChange func(Event) // may be nil
}

// add stores a sanitized copy of e with a new ID. After changing the result, call publish.
func (l *eventLog) add(e Event) *Event {
	e.ID = l.lastID + 1
	stored := l.insert(e)
	l.publish(stored)
	return stored
}

func (l *eventLog) insert(e Event) *Event {
	for _, s := range []*string{&e.Member, &e.Farm, &e.State, &e.Why, &e.Who, &e.Diagnosis} {
		*s = cleanEventText(*s)
	}
	l.lastID = e.ID
	if len(l.list) == maxEvents {
		// A flapping member must not evict ongoing events or operator actions, nor batch jobs outages.
		older := l.list[:maxEvents/2]
		i := slices.IndexFunc(older, func(e *Event) bool { return e.State == eventStateLoaded || e.State == eventStatePool })
		if i < 0 {
			i = max(0, slices.IndexFunc(older, func(e *Event) bool { return !e.Until.IsZero() && !e.EndUnknown && e.Who == "" }))
		}
		l.list = slices.Delete(l.list, i, i+1)
	}
	l.list = append(l.list, &e)
	return &e
}

func cleanEventText(s string) string { return tabular.Truncate(human.Printable(s), maxEventText) }

// publish reports a new or changed event.
func (l *eventLog) publish(e *Event) {
	if l.onChange != nil {
		l.onChange(e.withWallClock(time.Now()))
	}
}

// begin adds an ongoing event, or continues the same event if a restart or an upgrade has
// interrupted it. After a long interruption, only the start time can prove that it is the same.
func (l *eventLog) begin(e Event, now time.Time) *Event {
	for _, old := range l.list {
		if !old.EndUnknown || old.Member != e.Member || old.Farm != e.Farm || old.State != e.State {
			continue
		}
		if now.Sub(old.Until).Abs() <= eventResumeWindow || e.At.Sub(old.At).Abs() < time.Second {
			old.EndUnknown = false
			l.setEnd(old, time.Time{})
			return old
		}
	}
	return l.add(e)
}

// explain changes the reason of an event, its diagnosis and the sites that it affects.
func (l *eventLog) explain(e *Event, why string, d diagnosis, sites []string) {
	first := func(names []string) []string {
		return sanitizeAll(slices.DeleteFunc(slices.Clone(names[:min(len(names), maxEventNames)]), func(name string) bool { return name == "" }))
	}
	why, sites, hosts := cleanEventText(why), first(sites), first(d.hosts)
	if why != e.Why || d.code != e.Diagnosis || !slices.Equal(sites, e.Sites) || !slices.Equal(hosts, e.Hosts) {
		e.Why, e.Diagnosis, e.Sites, e.Hosts = why, d.code, sites, hosts
		l.publish(e)
	}
}

// setEnd ends an event, or reopens it if until is zero.
func (l *eventLog) setEnd(e *Event, until time.Time) {
	if !e.Until.Equal(until) {
		e.Until = until
		l.publish(e)
	}
}

// ResumeEvents puts the events of earlier processes, in ascending order of ID, before those that h
// already has, which get new IDs. From then on, h calls onChange for each of its own events and
// each change to an event. onChange must not block or use h. Call ResumeEvents once, before Run.
func (h *History) ResumeEvents(earlier []Event, onChange func(Event)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	own := h.events.list
	h.events = eventLog{onChange: onChange}
	for _, e := range earlier {
		h.events.insert(e)
	}
	for _, e := range own {
		h.events.add(*e)
	}
}

// newestFirst returns copies of the events, with times adjusted by toWallClock.
func (l *eventLog) newestFirst(now time.Time) []Event {
	out := make([]Event, 0, len(l.list))
	for _, stored := range slices.Backward(l.list) {
		out = append(out, stored.withWallClock(now))
	}
	return out
}

func (e Event) withWallClock(now time.Time) Event {
	e.At, e.Until = toWallClock(e.At, now), toWallClock(e.Until, now)
	return e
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
	// An event continues in a new process that sees the same condition within eventResumeWindow.
	eventResumeWindow = 10 * time.Second
	// EventStateErrors is the State of an event in which a farm's clients got errors.
	EventStateErrors = "errors"
	// EventStateHanging is the State of an event in which a farm's clients got no response.
	EventStateHanging = "hanging"
)

// causeEventStates has the Event.State of the causes that are not the state of a member.
var causeEventStates = map[causeKind]string{
	causeFailedRequests:   EventStateErrors,
	causeClosedFarm:       "denied",
	causeHangingFarm:      EventStateHanging,
	causeFailedHandshakes: "handshake",
	causeMaintenance:      eventStateMaintenance,
}

// incident tracks an event of one or more members. It ends when the last leaves the condition.
type incident struct {
	log           *eventLog
	event         *Event
	condition     Condition
	activeMembers int  // members still in the condition
	nodeWasUp     bool // so a drain applied to only one of its farms
}

// eventState returns the Event.State for the member's current condition.
func (m *memberStatus) eventState() string {
	if m.condition == Failing {
		return string(Failing)
	}
	return string(m.state())
}

// isDoctor reports whether the member comes from the test beats of 'backhand doctor' or 'setup'.
func (m *memberStatus) isDoctor() bool {
	n := m.member.Node
	return n != nil && n.State == node.Leaving && len(n.Services) == 0 && strings.HasPrefix(n.Name, "doctor on ")
}

// isBooting reports whether the member's beats have resumed, but its origin is not up yet. The
// origin then did not cause the outage.
func (m *memberStatus) isBooting() bool {
	p := m.history
	return m.state() == Down && p != nil && p.incident != nil &&
		p.incident.event.State == string(Stale) && p.incident.event.Until.IsZero()
}

// updateEvent refreshes the state and reason, as when an unreachable member later turns silent.
func (e *incident) updateEvent(m *memberStatus, now time.Time) {
	if e.event.Member == "" || e.event.Who != "" { // operator actions are never rewritten
		return
	}
	state, why := m.eventState(), cleanEventText(m.describeProblem(now))
	if !m.isBooting() && (state != e.event.State || why != e.event.Why) {
		e.event.State, e.event.Why = state, why
		e.log.publish(e.event)
	}
}

// leaveIncident removes the member from its current incident, if any.
func (p *memberHistory) leaveIncident(now time.Time) {
	if e := p.incident; e != nil && p.condition == e.condition {
		e.activeMembers--
		if e.activeMembers == 0 {
			e.log.setEnd(e.event, now)
		}
	}
}

// openIncidents creates or reopens events for members whose condition has changed.
func (h *History) openIncidents(changed []*memberStatus, cs *clusterStatus) {
	type transition struct{ farm, state string }
	var transitions []transition
	byTransition := map[transition][]*memberStatus{}
	for _, m := range changed {
		h.recordUndrain(m, cs.now)
		switch p, e := m.history, m.history.incident; {
		case m.isDoctor():
			p.incident = nil
		case p.condition == Well:
		case e != nil && e.condition == p.condition && e.condition != Aside && cs.now.Sub(e.event.Until) < eventReopenWindow:
			e.activeMembers++
			p.conditionSince = e.event.At
			h.events.setEnd(e.event, time.Time{})
		default:
			w := transition{m.member.Farm, m.eventState()}
			byTransition[w] = append(byTransition[w], m)
			if len(byTransition[w]) == 1 {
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

// recordUndrain adds an event if a command has just ended the member's drain, even if the member is
// failing now.
func (h *History) recordUndrain(m *memberStatus, now time.Time) {
	n, e := m.member.Node, m.history.incident
	if n != nil && n.State == node.Up && n.By != "" && e != nil && e.event.State == string(Draining) &&
		!e.nodeWasUp && e.event.Until.Equal(now) {
		h.events.add(Event{At: now, Until: now, Member: n.Name, Farm: m.member.Farm, State: "undrained", Why: n.Why, Who: n.By})
	}
}

func (h *History) openIncident(members []*memberStatus, cs *clusterStatus) {
	first := members[0]
	e := Event{At: first.conditionSince, Member: first.member.Name, Farm: first.member.Farm, State: first.eventState(), Why: cs.describeProblems(members)}
	if n := first.member.Node; n != nil && first.state() == Draining && n.State == node.Draining {
		e.Who = n.By
	}
	if len(members) > 1 {
		e.Member, e.Why = "", trackedCause{}.withMembers(members).SubjectText()+": "+e.Why
	}
	all := &incident{
		log: &h.events, event: h.events.begin(e, cs.now), condition: first.condition, activeMembers: len(members),
		nodeWasUp: first.member.Node != nil && first.member.Node.State == node.Up,
	}
	for _, m := range members {
		m.history.incident = all
	}
}

// outageEvent is the event of a cause.
type outageEvent struct {
	*Event
	what    string // of the cause when it began
	leading leadingDiagnosis
}

// update adds a sample of the event's farm.
func (e *outageEvent) update(log *eventLog, f *farmStatus) {
	if f.diagnosis.isKnown() {
		e.leading.vote(f.diagnosis, sampleInterval.Seconds())
	}
	why, sites := e.Why, e.Sites
	switch d := e.leading; {
	case len(d.hosts) > 0:
		why = human.List(d.hosts, MaxNamedMembers) + ": " + e.what
	case d.code != "":
		why = e.Farm + ": " + e.what + d.account
	}
	if f.pages != nil { // it may take a few failures to tell which sites have them
		for _, s := range f.problemSites() {
			sites = slices.Compact(slices.Sorted(slices.Values(append(slices.Clip(sites), s.Label()))))
		}
	}
	d := e.leading.diagnosis
	if d.code == "" { // an earlier process may have had one
		d.code, d.hosts = e.Diagnosis, e.Hosts
	}
	log.explain(e.Event, why, d, sites)
}

// recordOutages keeps an event open for each farm while its clients fail, and during maintenance.
// Errors that stop and return are a new event. A short dip below the critical ratio is not, so that
// a ratio near the threshold does not create an event every other second.
func (h *History) recordOutages(cs *clusterStatus) {
	now := cs.now
	isOutage := map[causeKey]bool{} // false during a dip
	for _, c := range h.causes {
		state := causeEventStates[c.kind]
		if state == "" || !c.Until.IsZero() {
			continue
		}
		isOutage[c.causeKey] = c.Level == finding.LevelErrors || c.kind == causeMaintenance
		if isOutage[c.causeKey] && h.outages[c.causeKey] == nil {
			e := Event{At: cs.causeStart(c.causeKey), Farm: c.Farm, State: state, Why: c.What}
			if len(c.Members) > 0 || c.kind == causeFailedRequests {
				e.Why = c.SubjectText() + ": " + c.What
			}
			if c.kind == causeMaintenance {
				e.Sites = slices.Clone(c.Sites)
			}
			h.outages[c.causeKey] = &outageEvent{Event: h.events.begin(e, now), what: c.What}
		}
		if e, f := h.outages[c.causeKey], cs.farmOf(c); e != nil && f != nil {
			e.update(&h.events, f)
		}
	}
	for key, e := range h.outages {
		if isOutage[key] {
			h.events.setEnd(e.Event, time.Time{})
			continue
		}
		h.events.setEnd(e.Event, cmp.Or(e.Until, now))
		if _, isDip := isOutage[key]; !isDip || now.Sub(e.Until) >= eventReopenWindow {
			delete(h.outages, key)
		}
	}
}
