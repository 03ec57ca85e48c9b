package farmstore

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"backhand/gossip/node"
)

// handoverState is passed as JSON to the new process during an upgrade. Other versions read it, so
// its JSON keys, and those of the types below, must not change.
type handoverState struct {
	Entities []handoverEntity `json:"Entities"`
	Members  []handoverMember `json:"Members"`
}

type handoverEntity struct {
	Farm   bool           `json:"Farm"`
	States savedEntity    `json:"States"`
	Stats  []handoverStat `json:"Stats"`
	Fresh  time.Time      `json:"Fresh"`
	Own    time.Time      `json:"Own"`
	Pushed time.Time      `json:"Pushed"`
}

type handoverStat struct {
	node.Stat
	Own      bool `json:"Own"`
	Mirrored bool `json:"Mirrored"`
}

type handoverMember struct {
	Farm    string    `json:"Farm"`
	Name    string    `json:"Name"`
	Awaited time.Time `json:"Awaited"` // start of the expect_update period; zero if disabled
	Failed  time.Time `json:"Failed"`  // when the health check began to fail; zero if it passes
	Why     string    `json:"Why"`
}

// rebaseTimes returns a function that gives a time the same distance from now on the wall and
// monotonic clocks. Only the wall clock is serialized, and it may have been changed.
func rebaseTimes(now time.Time) func(time.Time) time.Time {
	return func(t time.Time) time.Time {
		if t.IsZero() {
			return t
		}
		return now.Add(t.Sub(now))
	}
}

// HandOver returns the store's contents as JSON for a new process, and stops writing the state file
// until resume is called.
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

// setHandedOver records whether another process owns the state file.
func (s *Store) setHandedOver(over bool) {
	s.fileMu.Lock()
	defer s.fileMu.Unlock()
	s.handedOver = over
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scheduleSave() // rewrite the file after resuming; the other process may have changed it
}

// TakeOver merges the output of [Store.HandOver], skipping unconfigured names and older data. It
// imports failed health checks only for the farms in checked, whose members then stay down until
// [Store.Check] reports otherwise.
func (s *Store) TakeOver(text []byte, checked []string, now time.Time) error {
	var handover handoverState
	err := json.Unmarshal(text, &handover) // use whatever was decoded, even on error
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
	s.unloggedChanges = nil // the old process has logged them
	s.notifyChanged()
	return err
}

func (s *Store) importStates(e *entity, k *savedEntity, now time.Time) error {
	states, err := k.decodeStates(now)
	for p, v := range states {
		if v.wasSet() && v.newerThan(&e.states[p]) {
			s.mergeState(e, stateAxis(p), v, node.ID{})
			s.enqueueState(e, stateAxis(p)) // the old process may not have sent it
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
	e.lastUpdate = laterTime(e.lastUpdate, rebase(v.Fresh))
	e.lastOwnUpdate = laterTime(e.lastOwnUpdate, rebase(v.Own))
	e.lastPush = laterTime(e.lastPush, rebase(v.Pushed))
}
