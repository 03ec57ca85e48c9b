package htpasswd

import (
	"sync"
	"time"
)

const (
	maxWaitingPerClient = 500 // twice the default HTTP/2 stream limit
	maxWaiting          = 4096
	waitTimeout         = 10 * time.Second
)

// HashLimiter limits concurrent hash computations. Each client first waits in its own queue, so one
// that guesses passwords delays others by at most one hash.
type HashLimiter struct {
	slots chan struct{}

	mu      sync.Mutex
	queues  map[uint64]*clientQueue // by client
	waiting int
}

type clientQueue struct {
	slot    chan struct{}
	waiting int
}

// NewHashLimiter returns a limiter that allows the given number of concurrent hash computations.
func NewHashLimiter(concurrency int) *HashLimiter {
	return &HashLimiter{slots: make(chan struct{}, concurrency), queues: map[uint64]*clientQueue{}}
}

// do calls hash once the client gets a slot. It skips hash if the queue is full, the wait times
// out, or done reports that an earlier request did the work, as with a browser's parallel requests.
func (t *HashLimiter) do(client uint64, done func() bool, hash func()) {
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

func (t *HashLimiter) isQueueFull(client uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[client]
	return q != nil && q.waiting >= maxWaitingPerClient
}

func (t *HashLimiter) enqueue(client uint64) *clientQueue {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[client]
	if t.waiting >= maxWaiting || (q != nil && q.waiting >= maxWaitingPerClient) {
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

func (t *HashLimiter) dequeue(client uint64, q *clientQueue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiting--
	q.waiting--
	if q.waiting == 0 {
		delete(t.queues, client)
	}
}
