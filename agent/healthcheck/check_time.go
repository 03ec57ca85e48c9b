package healthcheck

import (
	"sync"
	"time"
)

// checkTimer adds up the time that an origin spends on health checks.
type checkTimer struct {
	mu        sync.Mutex
	total     time.Duration // since the last call of take, and until countedAt
	countedAt time.Time     // zero while no check runs
}

func (t *checkTimer) start(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.countedAt = now
}

func (t *checkTimer) stop(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total, t.countedAt = t.total+max(now.Sub(t.countedAt), 0), time.Time{}
}

// TakeCheckTime returns for how long health checks have been running since its last call.
func (o *Origin) TakeCheckTime(now time.Time) time.Duration {
	t := &o.checkTime
	t.mu.Lock()
	defer t.mu.Unlock()
	total := t.total
	if !t.countedAt.IsZero() {
		total, t.countedAt = total+max(now.Sub(t.countedAt), 0), now
	}
	t.total = 0
	return total
}
