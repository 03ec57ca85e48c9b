package hop

import (
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// maxTrackedNodes is of how many nodes is remembered that there are doubts.
const maxTrackedNodes = 64

// AuthFailures remembers between which nodes and us there is no trust, in one direction, and since when.
type AuthFailures struct {
	n            atomic.Int32 // as len(since), to be read without the lock
	mu           sync.Mutex
	firstFailure map[node.ID]time.Time // the first time since all was well
	lastWarning  time.Time
}

// Record notes a message that was not believed. It reports whether to warn of it: if none was for more than two of the node's
// intervals, and no warning was given for a minute. A node that has just started hears of us only by our next beat, and we
// of it by its own, and two may be lost.
func (d *AuthFailures) Record(n *node.Node, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	since, known := d.firstFailure[n.ID]
	if !known {
		if d.firstFailure == nil {
			d.firstFailure = map[node.ID]time.Time{}
		}
		for id := range d.firstFailure {
			if len(d.firstFailure) < maxTrackedNodes {
				break
			}
			delete(d.firstFailure, id) // any: it may be gone for long
		}
		d.firstFailure[n.ID] = now
		d.n.Store(int32(len(d.firstFailure)))
		return false
	}
	if now.Sub(since) <= 2*n.Interval || !d.lastWarning.IsZero() && now.Sub(d.lastWarning) < time.Minute {
		return false
	}
	d.lastWarning = now
	return true
}

// Clear notes that a message was believed.
func (d *AuthFailures) Clear(id node.ID) {
	if d.n.Load() == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.firstFailure, id)
	d.n.Store(int32(len(d.firstFailure)))
}
