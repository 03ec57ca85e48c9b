package htpasswd

import (
	"sync"
	"time"
)

// Bounds of the waiting for a turn.
const (
	maxWaitingPerClient = 500 // twice the streams of a connection
	maxWaiting          = 4096
	waitTimeout         = 10 * time.Second
)

// Turns bounds the hashing. Each client queues by itself first, so that one who guesses holds others up by one hash.
type Turns struct {
	slots chan struct{}

	mu      sync.Mutex
	queues  map[uint64]*clientQueue // by client
	waiting int
}

type clientQueue struct {
	slot    chan struct{}
	waiting int
}

// NewTurns returns turns for so many hashes at once.
func NewTurns(concurrency int) *Turns {
	return &Turns{slots: make(chan struct{}, concurrency), queues: map[uint64]*clientQueue{}}
}

// do calls hash when it is the client's turn; not at all if too many wait, or for too long, or if settled says
// that one who stood before it has done the work: a browser asks for many things at once.
func (t *Turns) do(client uint64, done func() bool, hash func()) {
	q := t.enqueue(client)
	if q == nil {
		return
	}
	defer t.dequeue(client, q)
	timeout := time.NewTimer(waitTimeout)
	defer timeout.Stop()
	for _, sem := range [...]chan struct{}{q.slot, t.slots} {
		select {
		case sem <- struct{}{}:
			defer func() { <-sem }()
		case <-timeout.C:
			return
		}
		if done() {
			return
		}
	}
	hash()
}

// isQueueFull reports whether as many of the client's wait as may.
func (t *Turns) isQueueFull(client uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[client]
	return q != nil && q.waiting >= maxWaitingPerClient
}

func (t *Turns) enqueue(client uint64) *clientQueue {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[client]
	if t.waiting >= maxWaiting || q != nil && q.waiting >= maxWaitingPerClient {
		return nil
	}
	if q == nil {
		q = &clientQueue{slot: make(chan struct{}, 1)}
		t.queues[client] = q
	}
	q.waiting++
	t.waiting++
	return q
}

func (t *Turns) dequeue(client uint64, q *clientQueue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiting--
	if q.waiting--; q.waiting == 0 {
		delete(t.queues, client)
	}
}
