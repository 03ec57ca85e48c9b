package farm

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"backhand/gossip/node"
)

// handoverState is what a store leaves to that of the next process. Other versions read it: names stay as they are.
type handoverState struct {
	Entities []handoverEntity
	Members  []handoverMember
}

type handoverEntity struct {
	Farm               bool
	States             savedEntity
	Stats              []handoverStat
	Fresh, Own, Pushed time.Time
}

type handoverStat struct {
	node.Stat
	Own, Mirrored bool
}

type handoverMember struct {
	Farm, Name string
	Awaited    time.Time // since when statistics are; zero: none are
	Failed     time.Time // since when its check does; zero: it does not
	Why        string
}

// rebaseTimes returns a function that makes a time as long before now by both clocks. Only the wall clock is written down, and it may
// have been set since.
func rebaseTimes(now time.Time) func(time.Time) time.Time {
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
	s.setHandedOver(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	handover, rebase := handoverState{}, rebaseTimes(now)
	for _, e := range s.allEntities {
		v := handoverEntity{
			Farm: e.isFarm, States: savedEntity{Name: e.name, OnOff: savedStateOf(e, onOff), UpDown: savedStateOf(e, upDown)},
			Fresh: rebase(e.lastUpdate), Own: rebase(e.lastOwnUpdate), Pushed: rebase(e.lastPush),
		}
		for _, st := range e.stats {
			st.At = rebase(st.At)
			v.Stats = append(v.Stats, handoverStat{st.Stat, st.isOwn, st.mirrored})
		}
		handover.Entities = append(handover.Entities, v)
	}
	for _, m := range s.members {
		v := handoverMember{Farm: m.key.farm, Name: m.key.name}
		if m.expectUpdate > 0 {
			v.Awaited = rebase(m.expectedSince)
		}
		if m.check.failed {
			v.Failed, v.Why = rebase(m.check.since), m.check.reason
		}
		handover.Members = append(handover.Members, v)
	}
	text, err = json.Marshal(handover)
	return text, func() { s.setHandedOver(false) }, err
}

// setHandedOver says whether the file is another process's.
func (s *Store) setHandedOver(over bool) {
	s.fileMu.Lock()
	defer s.fileMu.Unlock()
	s.handedOver = over
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scheduleSave() // once it is ours again: who knows what the other one has written
}

// TakeOver takes in what HandOver has returned, as far as the layout lists it and nothing newer is known. What checks have found is
// taken for the farms that checked names: their members stay down until Check says otherwise.
func (s *Store) TakeOver(text []byte, checked []string, now time.Time) error {
	var handover handoverState
	err := json.Unmarshal(text, &handover) // what it can read of it is of use
	rebase := rebaseTimes(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range handover.Entities {
		if e := s.entities[kindIndex(v.Farm)][v.States.Name]; e != nil {
			err = errors.Join(err, s.importStates(e, &v.States, now))
			s.importStats(e, &v, rebase, now)
		}
	}
	for _, v := range handover.Members {
		m := s.members[memberKey{v.Farm, v.Name}]
		if m != nil && !v.Awaited.IsZero() {
			m.expectedSince = rebase(v.Awaited)
		}
		if m != nil && !v.Failed.IsZero() && slices.Contains(checked, v.Farm) {
			m.check = checkResult{failed: true, reason: v.Why, since: rebase(v.Failed)}
		}
	}
	s.unloggedChanges = nil // the other one has logged them
	s.notifyChanged()
	return err
}

func (s *Store) importStates(e *entity, k *savedEntity, now time.Time) error {
	states, err := k.decodeStates(now)
	for p, v := range states {
		if v.wasSet() && v.newerThan(&e.states[p]) {
			s.mergeState(e, stateAxis(p), v, node.ID{})
			s.enqueueState(e, stateAxis(p)) // the other one may not have come to it
		}
	}
	return err
}

func (s *Store) importStats(e *entity, v *handoverEntity, rebase func(time.Time) time.Time, now time.Time) {
	for _, st := range v.Stats {
		st.At = rebase(st.At)
		if i, found := e.find(st.Name); validateStat(&st.Stat) == nil && (!found || isNewerStat(&st.Stat, &e.stats[i].Stat)) {
			e.put(stat{Stat: st.Stat, isOwn: st.Own, mirrored: st.Mirrored}, now)
			s.markForMirroring(e)
		}
	}
	e.lastUpdate, e.lastOwnUpdate, e.lastPush = laterTime(e.lastUpdate, rebase(v.Fresh)), laterTime(e.lastOwnUpdate, rebase(v.Own)), laterTime(e.lastPush, rebase(v.Pushed))
}
