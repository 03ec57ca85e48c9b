package pages

import (
	"sync"
	"time"
)

// One client's slow pages may only show that its account is large. So beats say whether several
// clients have had slow pages, and only then does a slow spell cause a message.

const (
	severalClients = 3
	// slowClientMemory is as long as a spell must last for a message.
	slowClientMemory = 5 * time.Minute
)

// slowClients holds the last few clients that have had a slow page. It is safe for concurrent use.
type slowClients struct {
	mu     sync.Mutex
	latest [severalClients]struct { // the newest first
		client key
		at     time.Time
	}
}

func (s *slowClients) add(client key, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := 0
	for i < severalClients-1 && s.latest[i].client != client {
		i++
	}
	copy(s.latest[1:], s.latest[:i])
	s.latest[0].client, s.latest[0].at = client, now
}

func (s *slowClients) areFew(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Sub(s.latest[severalClients-1].at) > slowClientMemory
}
