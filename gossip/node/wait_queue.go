package node

import (
	"container/list"
	"time"
)

const (
	// staleAfter is the wait after which a request yields to newer ones, whose clients are more
	// likely to still be there.
	staleAfter = 1800 * time.Millisecond
	// lifoAfter is how long the queue must be non-empty for the newest request to go first.
	lifoAfter = 4 * time.Second
	// starveAfter is the wait after which a stale request goes first, unless clients give up.
	starveAfter = 8 * time.Second
)

// waitQueue holds the requests beyond the limiter's limit.
type waitQueue struct {
	fresh, stale    list.List // of *waiter, oldest first
	nonEmptySince   time.Duration
	lastAbandonedAt time.Duration // when a client last gave up; 0 if never
}

// waiter is a request in a waitQueue.
type waiter struct {
	elem         *list.Element // nil once it has left the queue
	since        time.Duration // when it entered the queue, or was admitted
	concurrency  int           // active requests when it was admitted
	endedAtStart uint64        // turnover.ended when it was admitted
	wake         func()
}

func (q *waitQueue) Len() int { return q.fresh.Len() + q.stale.Len() }

func (q *waitQueue) add(now time.Duration) *waiter {
	if q.Len() == 0 {
		q.nonEmptySince = now
	}
	w := &waiter{since: now}
	w.elem = q.fresh.PushBack(w)
	return w
}

func (q *waitQueue) remove(w *waiter) {
	q.fresh.Remove(w.elem) // a list ignores elements of another
	q.stale.Remove(w.elem)
	w.elem = nil
}

// next returns the request to admit. The queue must not be empty.
func (q *waitQueue) next(now time.Duration) *waiter {
	of := func(e *list.Element) *waiter { return e.Value.(*waiter) }
	for q.fresh.Len() > 0 && now-of(q.fresh.Front()).since > staleAfter {
		w := of(q.fresh.Front())
		q.remove(w)
		w.elem = q.stale.PushBack(w)
	}
	patient := q.lastAbandonedAt == 0 || now-q.lastAbandonedAt > starveAfter
	switch {
	case patient && q.stale.Len() > 0 && now-of(q.stale.Front()).since > starveAfter:
		return of(q.stale.Front())
	case q.fresh.Len() == 0:
		return of(q.stale.Back())
	case !patient && now-q.nonEmptySince > lifoAfter:
		return of(q.fresh.Back())
	}
	return of(q.fresh.Front())
}
