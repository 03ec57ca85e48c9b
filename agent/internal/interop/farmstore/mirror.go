package farmstore

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
)

// Mark is a cursor that records which changes a mirror target has received. Zero means none.
type Mark uint64

// maxDifferences limits the configuration differences that Mirror lists.
const maxDifferences = 1000

// statAgeTolerance is how much newer a statistic with an unchanged value must be to count as a new
// push, because mirroring does not preserve ages exactly.
const statAgeTolerance = time.Second

// Changes returns the changes since the mark, for sending to a mirror target, and the next mark. For
// the zero Mark it returns every configured farm, with its members, and every physical, even if
// never updated, so that the target can compare configurations. A physical's statistics are always
// returned together.
func (s *Store) Changes(since Mark) (all []node.MirroredState, next Mark) {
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
		v := node.MirroredState{Farm: e.isFarm, Name: e.name, OnOff: e.exportState(onOff), UpDown: e.exportState(upDown)}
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

// markForMirroring includes e in the next update to each mirror target.
func (s *Store) markForMirroring(e *entity) {
	s.lastChangeSeq++
	e.changeSeq = s.lastChangeSeq
}

// exportState returns the state on one axis, or nil if it was never set.
func (e *entity) exportState(p stateAxis) *node.SaidState {
	v := &e.states[p]
	if !v.wasSet() {
		return nil
	}
	return &node.SaidState{
		State: v.stateName(p), Why: v.reason, By: v.author, Since: v.since, Counter: v.version.counter, Node: v.version.node,
	}
}

// locallyPushed returns the statistics pushed directly to this agent. Other agents mirror theirs.
func (s *statistics) locallyPushed() (all []node.Stat) {
	for i := range s.stats {
		if st := &s.stats[i]; st.isOwn && !st.mirrored {
			all = append(all, st.Stat)
		}
	}
	return all
}

// memberNamesByFarm returns the sorted names of each farm's physicals.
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

// Mirror merges data from a mirror source, applying the entries that are configured locally and
// newer. Other agents receive them like local updates. Only states are mirrored further, because a
// loop of statistics could not be detected. by identifies the source in the log; the authors named
// in said are not verified.
//
// Mirror returns the number of entries that are configured locally and up to 1,001 sentences that
// describe differences between the configurations. If any entry is invalid, it applies nothing.
func (s *Store) Mirror(by string, said []node.MirroredState, now time.Time) (listed int, differences []string, err error) {
	states := make([][numAxes]*state, len(said))
	for i := range said {
		states[i], err = validateMirrored(&said[i], now)
		if err != nil {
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

// validateMirrored checks a mirrored entry and returns its states, with nil for an absent axis.
func validateMirrored(v *node.MirroredState, now time.Time) (states [numAxes]*state, err error) {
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

// applyMirroredStates merges states. Only newer ones propagate, so mutual mirroring converges.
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

// applyMirroredStats merges a physical's statistics and the time of its last update.
func (s *Store) applyMirroredStats(e *entity, v *node.MirroredState, now time.Time, d *configDiff) {
	lastUpdate, changed := v.Updated, false
	if lastUpdate.After(now) {
		lastUpdate = now
	}
	for _, st := range v.Stats {
		st.At, st.Value = clampToNow(st.At, now), math.Abs(st.Value) // Abs turns -0 into 0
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
		e.lastUpdate = lastUpdate
		e.lastOwnUpdate = laterTime(e.lastOwnUpdate, lastUpdate)
		changed = true
	}
	if changed {
		s.enqueueStats(e)
		s.notifyChanged()
	}
}

// isNewerStat reports whether st was pushed after known.
func isNewerStat(st, known *node.Stat) bool {
	younger := st.At.Sub(known.At)
	return younger >= statAgeTolerance || (younger > 0 && st.Value != known.Value)
}

// configDiff collects the differences between the mirror source's and the local configuration.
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

// compareMembers compares a mirrored farm's members with the sorted local ones.
func (d *configDiff) compareMembers(v *node.MirroredState, local []string) {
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
