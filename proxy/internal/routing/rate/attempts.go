package rate

import (
	"sync"
	"time"
)

// Attempts tracks requests that count only if they fail, such as logins. It lets no more of them
// run at once than the client's limit would allow to fail. The zero value is usable and safe for
// concurrent use.
type Attempts struct {
	mu      sync.Mutex
	running map[attemptKey]*runningAttempts

	logins recentLogins
}

type attemptKey struct {
	limiter uint64
	client  Client
}

type runningAttempts struct {
	count int
	ended chan struct{} // nil if no request waits
}

// BeginAttempt starts an attempt, for which the caller must call EndAttempt, unless q.Wait is set
// or retry is not nil. In the latter case, the decision depends on running attempts, and the caller
// should try again after receiving from retry.
func (l *Limiter) BeginAttempt(c Client, now time.Time) (q Quota, retry <-chan struct{}) {
	a, key := &l.table.Attempts, attemptKey{l.id, c}
	a.mu.Lock()
	defer a.mu.Unlock()
	q = l.Peek(c, now)
	switch r := a.running[key]; {
	case q.Wait > 0:
	case r == nil:
		if a.running == nil {
			a.running = map[attemptKey]*runningAttempts{}
		}
		a.running[key] = &runningAttempts{count: 1}
	case r.count < l.Remaining(q):
		r.count++
	default:
		if r.ended == nil {
			r.ended = make(chan struct{})
		}
		return q, r.ended
	}
	return q, nil
}

// EndAttempt ends an attempt. If it has failed, the caller must have counted it.
func (l *Limiter) EndAttempt(c Client) {
	a, key := &l.table.Attempts, attemptKey{l.id, c}
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.running[key]
	r.count--
	if r.count == 0 {
		delete(a.running, key)
	}
	if r.ended != nil {
		close(r.ended)
		r.ended = nil
	}
}
