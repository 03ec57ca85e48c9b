package node

import (
	"container/list"
	"time"
)

// waitQueue holds the requests beyond the limiter's limit, in order of arrival.
type waitQueue struct {
	list.List // of *waiter

	// Recent means over the delayed requests:
	gaveUp   float64       // the share whose clients gave up
	timeout  time.Duration // how long those clients waited
	atOrigin time.Duration // how long the others took once they were admitted
}

// waiter is a request in a waitQueue.
type waiter struct {
	requestStart               // when it entered the queue, or was admitted
	elem         *list.Element // nil once it has left the queue
	wake         func()
}

func (q *waitQueue) add(s requestStart) *waiter {
	w := &waiter{requestStart: s}
	w.elem = q.PushBack(w)
	return w
}

func (q *waitQueue) remove(w *waiter) {
	q.Remove(w.elem)
	w.elem = nil
}

// recordEnd records the end of a delayed request that began, or was admitted, so long ago.
func (q *waitQueue) recordEnd(gaveUp bool, sinceStart, sinceAdmission time.Duration) {
	const memory = 32 // requests
	if q.gaveUp -= q.gaveUp / memory; gaveUp {
		q.gaveUp += 1.0 / memory
		q.timeout += time.Duration(float64(sinceStart-q.timeout) / (q.gaveUp * memory))
	} else {
		q.atOrigin += (sinceAdmission - q.atOrigin) / (memory / 2)
	}
}

// next returns the oldest request. While clients are giving up, it passes over the requests that
// would time out at the origin, which would otherwise work only for clients that leave. A request
// that outlasts the timeout gets its place back. The queue must not be empty.
func (q *waitQueue) next(now time.Duration) *waiter {
	const minShare = 0.05
	from, to := max(q.timeout-2*q.atOrigin, q.timeout/2), q.timeout*6/5
	for e := q.Front(); ; e = e.Next() {
		w := e.Value.(*waiter)
		if q.gaveUp < minShare || now-w.startedAt < from || now-w.startedAt > to || e.Next() == nil {
			return w
		}
	}
}
