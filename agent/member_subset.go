package agent

import (
	"time"

	"backhand/gossip"
	"backhand/gossip/node"
)

// nodeByID returns the node with the given ID, even if it is outside the snapshot's subset, or nil.
func (a *Agent) nodeByID(id node.ID) *node.Node {
	s := a.snapshot.Load()
	n := s.Node(id)
	isCurrent := time.Since(s.Taken) <= maxSnapshotDelay+maxSnapshotInterval
	if n != nil && isCurrent && s.Taken.Sub(n.Heard) < gossip.Shown/2 {
		return n
	}
	// After a pause, gossip may have newer beats than the snapshot. The lookup also keeps a silent
	// node from expiring while requests pass between it and this one.
	if newer := a.gossip.Find(id, time.Now()); n == nil || (newer != nil && newer.Heard.After(n.Heard)) {
		return newer
	}
	return n
}
