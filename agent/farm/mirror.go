package farm

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
)

// Mark is up to where another engine has been told. The zero value is nothing at all.
type Mark uint64

// maxDifferences is how many differences Mirror names.
const maxDifferences = 1000

// statAgeTolerance is how much younger a statistic must be to count as pushed again, if its value is the same: on its way from one engine
// to another its age is never exactly kept.
const statAgeTolerance = time.Second

// Said returns what other engines are to be told of what was said since the mark, and the mark for the next time. Since the zero
// Mark that is all farms and physicals of the file, with the members of each farm; also those of which nobody ever said anything,
// so that differences of the two files are found. All statistics of a physical go together.
func (s *Store) Said(since Mark) (all []node.Said, next Mark) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var members map[string][]string
	if since == 0 {
		members = s.memberNamesByFarm()
	}
	for _, e := range s.allEntities {
		if e.changeSeq < uint64(since) {
			continue
		}
		v := node.Said{Farm: e.isFarm, Name: e.name, OnOff: e.exportState(onOff), UpDown: e.exportState(upDown)}
		switch {
		case !e.isFarm:
			v.Stats, v.Updated = e.locallyPushed(), e.lastPush
		case since == 0:
			v.Members = append([]string{}, members[e.name]...)
		}
		all = append(all, v)
	}
	return all, Mark(s.lastChangeSeq + 1)
}

// markForMirroring has other engines told of a farm or physical, at their next turn.
func (s *Store) markForMirroring(e *entity) {
	s.lastChangeSeq++
	e.changeSeq = s.lastChangeSeq
}

// exportState returns what was said of a pair; nil if nobody ever did.
func (e *entity) exportState(p stateAxis) *node.SaidState {
	v := &e.states[p]
	if !v.wasSet() {
		return nil
	}
	return &node.SaidState{
		State: v.stateName(p), Why: v.reason, By: v.author, Since: v.since, Counter: v.version.counter, Node: v.version.node,
	}
}

// locallyPushed returns the statistics that programs have pushed to this very agent: the others have a mirror of their own.
func (s *statistics) locallyPushed() (all []node.Stat) {
	for i := range s.stats {
		if st := &s.stats[i]; st.isOwn && !st.mirrored {
			all = append(all, st.Stat)
		}
	}
	return all
}

// memberNamesByFarm returns the names of the physicals of each farm, sorted.
func (l *layout) memberNamesByFarm() map[string][]string {
	all := make(map[string][]string, len(l.farms))
	for at := range l.members {
		all[at.farm] = append(all[at.farm], at.name)
	}
	for _, names := range all {
		slices.Sort(names)
	}
	return all
}

// Mirror takes in what another engine tells: of what our file lists, that which is newer than what we know. The other agents hear
// of it as if it had been said here. Further engines hear of the states alone: nobody could tell how often a statistic has gone
// round. by is who tells, for the log: who said it is in what is told, and may be invented. It returns how many of them the file lists, and in what else the two files differ, a sentence each, at most 1,001. The
// error is that something cannot be: then nothing is taken.
func (s *Store) Mirror(by string, said []node.Said, now time.Time) (listed int, differences []string, err error) {
	states := make([][numAxes]*state, len(said))
	for i := range said {
		if states[i], err = validateMirrored(&said[i], now); err != nil {
			return 0, nil, fmt.Errorf("%s %.64q: %w", kindName(said[i].Farm), said[i].Name, err)
		}
	}
	s.mu.Lock()
	defer s.unlockAndLog(now)
	var d configDiff
	var localMembers map[string][]string
	for i := range said {
		v := &said[i]
		e := s.entities[kindIndex(v.Farm)][v.Name]
		if e == nil {
			d.add("%s %.64q is not configured on the mirror target", kindName(v.Farm), v.Name)
			continue
		}
		listed++
		s.applyMirroredStates(e, states[i], by)
		switch {
		case !v.Farm:
			s.applyMirroredStats(e, v, now, &d)
		case v.Members != nil:
			if localMembers == nil {
				localMembers = s.memberNamesByFarm()
			}
			d.compareMembers(v, localMembers[v.Name])
		}
	}
	return listed, d.list(), nil
}

// validateMirrored returns the states that another engine tells of; nil is one of which it tells nothing.
func validateMirrored(v *node.Said, now time.Time) (states [numAxes]*state, err error) {
	for p, remote := range [numAxes]*node.SaidState{onOff: v.OnOff, upDown: v.UpDown} {
		if remote == nil {
			continue
		}
		k := savedState{
			State: remote.State, Reason: remote.Why, By: remote.By, Since: remote.Since, Counter: remote.Counter, Node: remote.Node.String(),
		}
		st, err := k.decode(stateAxis(p), now)
		if err != nil {
			return states, err
		}
		if v.Farm && st.drain {
			return states, errors.New("a farm cannot be drained")
		}
		states[p] = &st
	}
	switch {
	case v.Farm && len(v.Stats) > 0:
		return states, errors.New("a farm has no statistics")
	case len(v.Stats) > node.MaxStats:
		return states, fmt.Errorf("too many statistics (%d): want at most %d",
			len(v.Stats), node.MaxStats)
	}
	for i := range v.Stats {
		if err := validateStat(&v.Stats[i]); err != nil {
			return states, err
		}
	}
	return states, nil
}

// applyMirroredStates takes in states. Those that are no news are not told on, so that engines which mirror each other come to rest.
func (s *Store) applyMirroredStates(e *entity, states [numAxes]*state, by string) {
	for p, v := range states {
		if v != nil && v.newerThan(&e.states[p]) {
			before := len(s.unloggedChanges)
			s.mergeState(e, stateAxis(p), *v, node.ID{})
			for i := range s.unloggedChanges[before:] {
				s.unloggedChanges[before+i].mirroredBy = by
			}
			s.enqueueState(e, stateAxis(p))
		}
	}
}

// applyMirroredStats takes in statistics of a physical, and that it was alive then.
func (s *Store) applyMirroredStats(e *entity, v *node.Said, now time.Time, d *configDiff) {
	lastUpdate, changed := v.Updated, false
	if lastUpdate.After(now) {
		lastUpdate = now
	}
	for _, st := range v.Stats {
		st.At, st.Value = clampToNow(st.At, now), math.Abs(st.Value) // of 0 there are two
		if i, found := e.find(st.Name); found && !isNewerStat(&st, &e.stats[i].Stat) {
			continue
		}
		lastUpdate = laterTime(lastUpdate, st.At)
		if !e.put(stat{Stat: st, isOwn: true, unsent: true, mirrored: true}, now) {
			d.add("physical %.64q already has %d statistics on the mirror target: ignored %q",
				e.name, node.MaxStats, st.Name)
			continue
		}
		changed = true
	}
	if lastUpdate.After(e.lastUpdate) {
		e.lastUpdate, e.lastOwnUpdate, changed = lastUpdate, laterTime(e.lastOwnUpdate, lastUpdate), true
	}
	if changed {
		s.enqueueStats(e)
		s.notifyChanged()
	}
}

// isNewerStat reports whether a statistic was pushed after the one that is known.
func isNewerStat(st, known *node.Stat) bool {
	younger := st.At.Sub(known.At)
	return younger >= statAgeTolerance || younger > 0 && st.Value != known.Value
}

// configDiff gathers in what two files differ.
type configDiff struct {
	messages []string
	omitted  int
}

func (d *configDiff) add(format string, args ...any) {
	if len(d.messages) == maxDifferences {
		d.omitted++
		return
	}
	d.messages = append(d.messages, fmt.Sprintf(format, args...))
}

func (d *configDiff) list() []string {
	if d.omitted > 0 {
		return append(d.messages, fmt.Sprintf("%d more differences", d.omitted))
	}
	return d.messages
}

// compareMembers compares the physicals of a farm with those that our file lists in it, sorted.
func (d *configDiff) compareMembers(v *node.Said, local []string) {
	remote := slices.Compact(slices.Sorted(slices.Values(v.Members)))
	for _, name := range remote {
		if _, found := slices.BinarySearch(local, name); !found {
			d.add("farm %.64q: member %.64q is not configured on the mirror target", v.Name, name)
		}
	}
	for _, name := range local {
		if _, found := slices.BinarySearch(remote, name); !found {
			d.add("farm %.64q: member %.64q is configured only on the mirror target", v.Name, name)
		}
	}
}
