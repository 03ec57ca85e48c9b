package hop

import (
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// maxDoubts is of how many nodes is remembered that there are doubts.
const maxDoubts = 64

// AuthFailures remembers between which nodes and us there is no trust, in one direction, and since when.
type AuthFailures struct {
	n      atomic.Int32 // as len(since), to be read without the lock
	mu     sync.Mutex
	since  map[node.ID]time.Time // the first time since all was well
	warned time.Time
}

// Record notes a message that was not believed. It reports whether to warn of it: if none was for more than two of the node's
// intervals, and no warning was given for a minute. A node that has just started hears of us only by our next beat, and we
// of it by its own, and two may be lost.
func (d *AuthFailures) Record(n *node.Node, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	since, known := d.since[n.ID]
	if !known {
		if d.since == nil {
			d.since = map[node.ID]time.Time{}
		}
		for id := range d.since {
			if len(d.since) < maxDoubts {
				break
			}
			delete(d.since, id) // any: it may be gone for long
		}
		d.since[n.ID] = now
		d.n.Store(int32(len(d.since)))
		return false
	}
	if now.Sub(since) <= 2*n.Interval || !d.warned.IsZero() && now.Sub(d.warned) < time.Minute {
		return false
	}
	d.warned = now
	return true
}

// Clear notes that a message was believed.
func (d *AuthFailures) Clear(id node.ID) {
	if d.n.Load() == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.since, id)
	d.n.Store(int32(len(d.since)))
}
