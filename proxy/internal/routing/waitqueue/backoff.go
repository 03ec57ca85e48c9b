package waitqueue

import (
	"time"
)

// Backoff delays a request that may harm the server, and lets other requests pass it. It ends early
// if the farm serves a request that was sent after Since. A zero Until means no delay.
type Backoff struct{ Since, Until time.Time }

// RecordServed tells the farm's waiting requests that it has served one sent at the given time.
func (s *Set) RecordServed(farm string, sent time.Time) {
	if s.Waiting() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, q := range s.queues {
		if key.Farm == farm && sent.After(q.served) {
			q.served = sent
		}
	}
}

// HasServedSince reports whether RecordServed has recorded a request that was sent after t.
func (s *Set) HasServedSince(farm string, t time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, q := range s.queues {
		if key.Farm == farm && q.served.After(t) {
			return true
		}
	}
	return false
}
