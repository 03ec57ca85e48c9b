package htpasswd

import (
	"sync"
	"time"
)

// Bounds of the waiting for a turn.
const (
	mostOfClient = 500 // twice the streams of a connection
	mostWaiting  = 4096
	longestWait  = 10 * time.Second
)

// Turns bounds the hashing. Each client queues by itself first, so that one who guesses holds others up by one hash.
type Turns struct {
	slots chan struct{}

	mu      sync.Mutex
	queues  map[uint64]*queue // by client
	waiting int
}

type queue struct {
	head    chan struct{}
	waiting int
}

// NewTurns returns turns for so many hashes at once.
func NewTurns(atOnce int) *Turns {
	return &Turns{slots: make(chan struct{}, atOnce), queues: map[uint64]*queue{}}
}

// do calls hash when it is the client's turn; not at all if too many wait, or for too long, or if settled says
// that one who stood before it has done the work: a browser asks for many things at once.
func (t *Turns) do(client uint64, settled func() bool, hash func()) {
	q := t.join(client)
	if q == nil {
		return
	}
	defer t.leave(client, q)
	late := time.NewTimer(longestWait)
	defer late.Stop()
	for _, place := range [...]chan struct{}{q.head, t.slots} {
		select {
		case place <- struct{}{}:
			defer func() { <-place }()
		case <-late.C:
			return
		}
		if settled() {
			return
		}
	}
	hash()
}

// full reports whether as many of the client's wait as may.
func (t *Turns) full(client uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[client]
	return q != nil && q.waiting >= mostOfClient
}

func (t *Turns) join(client uint64) *queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[client]
	if t.waiting >= mostWaiting || q != nil && q.waiting >= mostOfClient {
		return nil
	}
	if q == nil {
		q = &queue{head: make(chan struct{}, 1)}
		t.queues[client] = q
	}
	q.waiting++
	t.waiting++
	return q
}

func (t *Turns) leave(client uint64, q *queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiting--
	if q.waiting--; q.waiting == 0 {
		delete(t.queues, client)
	}
}
