package pace

import (
	"sync"
	"time"
)

// Throttle limits how often something is logged, so that remote senders cannot flood the log. The
// zero value is ready to use, and safe for concurrent use.
type Throttle struct {
	mu             sync.Mutex
	start          time.Time // of the current period
	count, dropped int
}

// Allow reports whether a message may be logged now, at a rate of burst per period. If so, dropped
// is the number of messages that were not allowed since the last one that was.
func (t *Throttle) Allow(now time.Time, burst int, period time.Duration) (ok bool, dropped int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.start) >= period {
		t.start, t.count = now, 0
	}
	if t.count >= burst {
		t.dropped++
		return false, 0
	}
	t.count++
	dropped, t.dropped = t.dropped, 0
	return true, dropped
}
