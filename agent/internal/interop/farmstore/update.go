package farmstore

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

const maxNamesInError = 32

// UnknownError reports that an update names a farm or physical that is not configured.
type UnknownError struct {
	What  string   // "farm" or "physical"
	Name  string   // the unknown name
	Known []string // the configured names, sorted; must not be modified
}

// Error returns a message that lists the first configured names.
func (e *UnknownError) Error() string {
	known := cmp.Or(human.List(e.Known, maxNamesInError), "none")
	return fmt.Sprintf("unknown %s %.64q: the configuration file lists %s", e.What, e.Name, known)
}

// LimitError reports that a physical would exceed the maximum number of statistics.
type LimitError struct {
	Name string // the physical
	Most int    // the maximum
}

// Error returns a message that includes the fix.
func (e *LimitError) Error() string {
	return fmt.Sprintf("physical %q would have more than %d statistics: push fewer names; "+
		"a name that is not pushed for %v frees its slot", e.Name, e.Most, statTTL)
}

func kindName(farm bool) string {
	if farm {
		return "farm"
	}
	return "physical"
}

// Update applies all updates in order, or none if one is invalid. by names their author and is
// truncated to MaxBy bytes; reasons are truncated to node.MaxWhy. The error is an [*UnknownError],
// a [*LimitError], or identifies the invalid update.
func (s *Store) Update(now time.Time, by string, updates []node.Update) error {
	s.mu.Lock()
	defer s.unlockAndLog(now)
	if err := s.validateUpdates(updates, now); err != nil {
		return err
	}
	by = sanitizeText(by, MaxBy)
	for i := range updates {
		s.applyUpdate(&updates[i], by, now)
	}
	return nil
}

func (s *Store) validateUpdates(updates []node.Update, now time.Time) error {
	pushed := 0
	for i := range updates {
		pushed += len(updates[i].Stats)
	}
	var added map[*entity][]string // names of new statistics
	for i := range updates {
		u := &updates[i]
		kind := kindIndex(u.Farm)
		e := s.entities[kind][u.Name]
		if e == nil {
			return &UnknownError{What: kindName(u.Farm), Name: u.Name, Known: s.sortedNames[kind]}
		}
		if err := validateUpdate(u); err != nil {
			return fmt.Errorf("update %d (%s %q): %w", i+1, kindName(u.Farm), u.Name, err)
		}
		if added[e] == nil && len(e.stats)+pushed > node.MaxStats {
			e.dropStale(now)
		}
		for k := range u.Stats {
			name := u.Stats[k].Name
			if _, known := e.find(name); known || slices.Contains(added[e], name) {
				continue
			}
			if added == nil {
				added = map[*entity][]string{}
			}
			added[e] = append(added[e], name)
			if len(e.stats)+len(added[e]) > node.MaxStats {
				return &LimitError{Name: u.Name, Most: node.MaxStats}
			}
		}
	}
	return nil
}

// validateUpdate performs the checks that do not depend on the store.
func validateUpdate(u *node.Update) error {
	switch {
	case u.Farm && len(u.Stats) > 0:
		return errors.New("a farm has no statistics: push them for its members")
	case u.Farm && u.Drain != nil && *u.Drain:
		return errors.New("a farm cannot be drained: drain its members, or set it to off")
	case u.Farm && !u.SaysState():
		return errors.New("no state given: use on, off, up or down")
	}
	for i := range u.Stats {
		if err := validateStat(&u.Stats[i]); err != nil {
			return err
		}
	}
	return nil
}

// applyUpdate applies a validated update.
func (s *Store) applyUpdate(u *node.Update, by string, now time.Time) {
	e := s.entities[kindIndex(u.Farm)][u.Name]
	v := state{reason: sanitizeText(u.Why, node.MaxWhy), author: by}
	if off, drain, ok := u.OnOff(); ok {
		v.disabled, v.drain = off, drain
		s.setLocalState(e, onOff, v, now)
	}
	if u.Down != nil {
		v.disabled, v.drain = *u.Down, false
		s.setLocalState(e, upDown, v, now)
	}
	if len(u.Stats) == 0 && !u.SaysState() {
		s.markAlive(e, now)
	}
	for _, v := range u.Stats {
		v.At, v.Value = clampToNow(v.At, now), math.Abs(v.Value) // Abs turns -0 into 0
		e.mergePushed(v, now)
		s.markAlive(e, v.At)
	}
}

// setLocalState applies a local state update and queues it for the other agents.
func (s *Store) setLocalState(e *entity, p stateAxis, v state, now time.Time) {
	v.since, v.version = now, e.states[p].version.next(s.self, now)
	s.mergeState(e, p, v, node.ID{})
	s.enqueueState(e, p)
}

// markAlive records that this agent received a push for a physical.
func (s *Store) markAlive(e *entity, at time.Time) {
	e.lastUpdate = laterTime(e.lastUpdate, at)
	e.lastOwnUpdate = laterTime(e.lastOwnUpdate, at)
	e.lastPush = laterTime(e.lastPush, at)
	s.markForMirroring(e)
	s.enqueueStats(e)
	s.notifyChanged()
}
