package hop

import (
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// maxTrackedNodes limits how many nodes with authentication failures are remembered.
const maxTrackedNodes = 64

// AuthFailures tracks the nodes with which authentication fails in one direction.
type AuthFailures struct {
	n            atomic.Int32 // len(firstFailure), readable without the lock
	mu           sync.Mutex
	firstFailure map[node.ID]time.Time // since the last success
	lastWarning  time.Time
}

// Record records a failure and reports whether to log a warning: at most once per minute, and only
// after failures for more than two of the node's beat intervals. A node that has just started needs
// a beat in each direction, and two may be lost.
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
			delete(d.firstFailure, id) // any entry; its node may be long gone
		}
		d.firstFailure[n.ID] = now
		d.n.Store(int32(len(d.firstFailure)))
		return false
	}
	if now.Sub(since) <= 2*n.Interval || (!d.lastWarning.IsZero() && now.Sub(d.lastWarning) < time.Minute) {
		return false
	}
	d.lastWarning = now
	return true
}

// Clear forgets a node's failures after a success.
func (d *AuthFailures) Clear(id node.ID) {
	if d.n.Load() == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.firstFailure, id)
	d.n.Store(int32(len(d.firstFailure)))
}
