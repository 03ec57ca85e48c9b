package farm

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"backhand/gossip/node"
)

// estate is what a store leaves to that of the next process. Other versions read it: names stay as they are.
type estate struct {
	Entities []leftEntity
	Members  []leftMember
}

type leftEntity struct {
	Farm               bool
	States             keptEntity
	Stats              []leftStat
	Fresh, Own, Pushed time.Time
}

type leftStat struct {
	node.Stat
	Own, Mirrored bool
}

type leftMember struct {
	Farm, Name string
	Awaited    time.Time // since when statistics are; zero: none are
	Failed     time.Time // since when its check does; zero: it does not
	Why        string
}

// seenFrom returns a function that makes a time as long before now by both clocks. Only the wall clock is written down, and it may
// have been set since.
func seenFrom(now time.Time) func(time.Time) time.Time {
	return func(t time.Time) time.Time {
		if t.IsZero() {
			return t
		}
		return now.Add(t.Sub(now))
	}
}

// HandOver returns all that is known, as JSON, for the store of another process. The file is that one's from then on, until resume
// is called.
func (s *Store) HandOver(now time.Time) (text []byte, resume func(), err error) {
	s.hand(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	left, at := estate{}, seenFrom(now)
	for _, e := range s.repeating {
		v := leftEntity{
			Farm: e.farm, States: keptEntity{Name: e.name, OnOff: keptOf(e, onOff), UpDown: keptOf(e, upDown)},
			Fresh: at(e.fresh), Own: at(e.own), Pushed: at(e.pushed),
		}
		for _, st := range e.stats {
			st.At = at(st.At)
			v.Stats = append(v.Stats, leftStat{st.Stat, st.own, st.mirrored})
		}
		left.Entities = append(left.Entities, v)
	}
	for _, m := range s.members {
		v := leftMember{Farm: m.at.farm, Name: m.at.name}
		if m.expect > 0 {
			v.Awaited = at(m.since)
		}
		if m.check.failed {
			v.Failed, v.Why = at(m.check.since), m.check.why
		}
		left.Members = append(left.Members, v)
	}
	text, err = json.Marshal(left)
	return text, func() { s.hand(false) }, err
}

// hand says whether the file is another process's.
func (s *Store) hand(over bool) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.handed = over
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsaved() // once it is ours again: who knows what the other one has written
}

// TakeOver takes in what HandOver has returned, as far as the layout lists it and nothing newer is known. What checks have found is
// taken for the farms that checked names: their members stay down until Check says otherwise.
func (s *Store) TakeOver(text []byte, checked []string, now time.Time) error {
	var left estate
	err := json.Unmarshal(text, &left) // what it can read of it is of use
	at := seenFrom(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range left.Entities {
		if e := s.entities[kindOf(v.Farm)][v.States.Name]; e != nil {
			err = errors.Join(err, s.takeStates(e, &v.States, now))
			s.takeStats(e, &v, at, now)
		}
	}
	for _, v := range left.Members {
		m := s.members[place{v.Farm, v.Name}]
		if m != nil && !v.Awaited.IsZero() {
			m.since = at(v.Awaited)
		}
		if m != nil && !v.Failed.IsZero() && slices.Contains(checked, v.Farm) {
			m.check = fault{failed: true, why: v.Why, since: at(v.Failed)}
		}
	}
	s.news = nil // the other one has logged them
	s.change()
	return err
}

func (s *Store) takeStates(e *entity, k *keptEntity, now time.Time) error {
	states, err := k.states(now)
	for p, v := range states {
		if v.said() && v.newer(&e.states[p]) {
			s.say(e, pair(p), v, node.ID{})
			s.tellState(e, pair(p)) // the other one may not have come to it
		}
	}
	return err
}

func (s *Store) takeStats(e *entity, v *leftEntity, at func(time.Time) time.Time, now time.Time) {
	for _, st := range v.Stats {
		st.At = at(st.At)
		if i, found := e.find(st.Name); validStat(&st.Stat) == nil && (!found || renews(&st.Stat, &e.stats[i].Stat)) {
			e.put(stat{Stat: st.Stat, own: st.Own, mirrored: st.Mirrored}, now)
			s.touch(e)
		}
	}
	e.fresh, e.own, e.pushed = later(e.fresh, at(v.Fresh)), later(e.own, at(v.Own)), later(e.pushed, at(v.Pushed))
}
