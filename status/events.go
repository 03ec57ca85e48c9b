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

// events are the last maxEvents, the oldest first.
type events struct {
	list []*Event
	last uint64
}

// add returns the event as it is kept, for whoever will end it.
func (l *events) add(e Event) *Event {
	for _, s := range []*string{&e.Member, &e.Farm, &e.State, &e.Why, &e.Who} {
		*s = cut(clean(*s), maxEventText)
	}
	l.last++
	e.ID = l.last
	if len(l.list) == maxEvents {
		// A member that comes and goes all night shall not push out what still lasts, nor what people did.
		i := max(0, slices.IndexFunc(l.list[:maxEvents/2], func(e *Event) bool { return !e.Until.IsZero() && e.Who == "" }))
		l.list = slices.Delete(l.list, i, i+1)
	}
	l.list = append(l.list, &e)
	return &e
}

// newestFirst returns copies, with their times by the clock as it is set at the time now.
func (l *events) newestFirst(now time.Time) []Event {
	out := make([]Event, 0, len(l.list))
	for _, kept := range slices.Backward(l.list) {
		e := *kept
		e.At, e.Until = onTheWall(e.At, now), onTheWall(e.Until, now)
		out = append(out, e)
	}
	return out
}

// onTheWall returns t without its monotonic reading. If the host's clock was set since, t moves with it, so that it stays as long
// before now as it was.
func onTheWall(t, now time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	set := now.Round(0).Sub(t.Round(0)) - now.Sub(t)
	return t.Round(0).Add(set.Round(time.Second))
}

const (
	// crowdFrom is from how many members on, which go the same way in the same second, there is one event for all of them.
	crowdFrom = 6
	// relapseWithin is how soon a member must be lost or failing again for it to be the same event.
	relapseWithin = 6 * time.Second
	// stateErrors is the State of an event in which the users of a farm got errors.
	stateErrors = "errors"
)

// episode is an event of members, which lasts until the last of them has left its condition.
type episode struct {
	event     *Event
	condition Condition
	members   int // that are still in it
}

// eventState is the word that an event has for how the member stands.
func (m *memberNow) eventState() string {
	if m.condition == Failing {
		return string(Failing)
	}
	return string(m.state())
}

// retell keeps up with what turns out: who could not be reached is silent a few seconds later.
func (e *episode) retell(m *memberNow, now time.Time) {
	if e.event.Member != "" && e.event.Who == "" { // what somebody did stays as it was
		e.event.State, e.event.Why = m.eventState(), m.trouble(now)
	}
}

// leave ends the member's part in its episode, if it is in one.
func (p *memberPast) leave(now time.Time) {
	if e := p.episode; e != nil && p.condition == e.condition {
		if e.members--; e.members == 0 {
			e.event.Until = now
		}
	}
}

// beginEpisodes makes events of members whose condition has changed.
func (h *History) beginEpisodes(changed []*memberNow, y *survey) {
	type way struct{ farm, state string }
	var ways []way
	went := map[way][]*memberNow{}
	for _, m := range changed {
		switch p, e := m.past, m.past.episode; {
		case p.condition == Well:
			if n := m.member.Node; n != nil && n.By != "" && e != nil && e.event.State == string(Draining) && e.event.Until.Equal(y.now) {
				h.events.add(Event{At: y.now, Until: y.now, Member: n.Name, Farm: m.member.Farm, State: "undrained", Why: n.Why, Who: n.By})
			}
		case e != nil && e.condition == p.condition && e.condition != Aside && y.now.Sub(e.event.Until) < relapseWithin:
			e.members++
			e.event.Until, p.since = time.Time{}, e.event.At
		default:
			w := way{m.member.Farm, m.eventState()}
			if went[w] = append(went[w], m); len(went[w]) == 1 {
				ways = append(ways, w)
			}
		}
	}
	for _, w := range ways {
		together := 1
		if len(went[w]) >= crowdFrom {
			together = len(went[w])
		}
		for members := range slices.Chunk(went[w], together) {
			h.beginEpisode(members, y)
		}
	}
}

func (h *History) beginEpisode(members []*memberNow, y *survey) {
	first := members[0]
	e := Event{At: first.since, Member: first.member.Name, Farm: first.member.Farm, State: first.eventState(), Why: y.troubles(members)}
	if n := first.member.Node; n != nil && first.state() == Draining {
		e.Who = n.By
	}
	if len(members) > 1 {
		e.Member, e.Why = "", cause{}.naming(members).who()+": "+e.Why
	}
	all := &episode{event: h.events.add(e), condition: first.condition, members: len(members)}
	for _, m := range members {
		m.past.episode = all
	}
}

// noteOutages keeps an event for each farm as long as its users get errors.
func (h *History) noteOutages(now time.Time) {
	goesOn := map[string]bool{}
	for _, c := range h.causes {
		if c.kind != usersGetErrors || c.Level != LevelErrors {
			continue
		}
		goesOn[c.about] = true
		if h.outages[c.about] == nil {
			h.outages[c.about] = h.events.add(Event{At: now, Farm: c.Farm, State: stateErrors, Why: c.who() + ": " + c.What})
		}
		h.outages[c.about].Until = c.Until
	}
	for farm, e := range h.outages {
		if !goesOn[farm] {
			e.Until = cmp.Or(e.Until, now)
			delete(h.outages, farm)
		}
	}
}

// bad reports whether nobody wanted what happened.
func (e Event) bad() bool {
	return e.Who == "" && slices.Contains([]State{Down, Unreachable, Out, Stale, Unknown, State(Failing), stateErrors}, State(e.State))
}

// lasted says how long the event took: "for 34 s", "2 min so far"; "" if it took no time.
func (e Event) lasted(now time.Time) string {
	switch {
	case e.Until.IsZero():
		return roughly(now.Sub(e.At)) + " so far"
	case e.Until.Equal(e.At):
		return ""
	}
	return "for " + roughly(e.Until.Sub(e.At))
}
