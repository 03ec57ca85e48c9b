package farmstore

import (
	"time"

	"backhand/gossip/node"
)

// Hear merges a note received from another agent. It applies the records that are newer than the
// local data and name a configured farm or physical. If parts of the note are malformed, Hear
// applies the rest and returns the first error.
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
	if n.request != nil {
		s.answerStateRequest(*n.request)
	}
	return err
}

// mergeRecord merges statistics from another agent and reports whether anything changed.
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
