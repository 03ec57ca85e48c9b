package farmstore

import (
	"encoding/binary"
	"hash/fnv"
)

// StateRequest returns a note that asks the other agents to send their states now. Those that have
// the same states ignore it. The note changes whenever the store learns a state.
func (s *Store) StateRequest() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return binary.BigEndian.AppendUint64([]byte{noteVersion, requestRecordType, 0, 8}, s.stateDigest())
}

// stateDigest summarizes the states that were set, in any order. It omits their versions, because
// scripts set the same value again and again.
func (s *Store) stateDigest() (sum uint64) {
	for _, e := range s.allEntities {
		for p := range e.states {
			if v := &e.states[p]; v.wasSet() {
				h := fnv.New64a()
				h.Write([]byte(v.stateName(stateAxis(p)) + " " + kindName(e.isFarm) + " " + e.name))
				sum += h.Sum64()
			}
		}
	}
	return sum
}

// answerStateRequest queues all states, unless the sender has them. The queue holds each state
// once, and Notes limits the rate.
func (s *Store) answerStateRequest(digest uint64) {
	if digest == s.stateDigest() {
		return
	}
	for _, e := range s.allEntities {
		for p := range e.states {
			if e.states[p].wasSet() {
				s.enqueueState(e, stateAxis(p))
				s.notifyChanged()
			}
		}
	}
}
