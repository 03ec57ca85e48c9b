package farm

import (
	"time"

	"backhand/gossip/node"
)

// Hear takes in a note of another agent: of what it says, that which is newer than what we know, of what our file lists. The
// error is the first thing in it that is malformed; the rest is taken.
func (s *Store) Hear(from node.ID, payload []byte, now time.Time) error {
	n, err := parseNote(payload, now)
	if from == s.self {
		return err
	}
	s.mu.Lock()
	defer s.unlockAndLog(now)
	for i := range n.states {
		v := &n.states[i]
		if e := s.entities[kindIndex(v.isFarm)][v.name]; e != nil {
			s.mergeState(e, v.axis, v.state, from)
		}
	}
	for i := range n.stats {
		v := &n.stats[i]
		if e := s.entities[kindIndex(false)][v.name]; e != nil && e.mergeRecord(v, now) {
			s.notifyChanged()
		}
	}
	return err
}

// mergeRecord takes in what another agent told, and reports whether that was anything new.
func (s *statistics) mergeRecord(v *statsRecord, now time.Time) (changed bool) {
	for _, st := range v.stats {
		if s.mergeReceived(st, now) {
			changed = true
		}
	}
	if v.lastUpdate.After(s.lastUpdate) {
		s.lastUpdate, changed = v.lastUpdate, true
	}
	return changed
}
