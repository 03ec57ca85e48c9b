package agent

import (
	"fmt"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// checkLastFront returns an error if this host is the last that is ready to hold a shared address.
func (a *Agent) checkLastFront() error {
	stays := func(id node.ID) bool {
		n := a.nodeByID(id)
		if n == nil {
			return false
		}
		// Its claim follows its state only after a moment. A deployment leaves the front in service.
		beat := rollout.ParseBeat(n.Deployment)
		return !beat.WantsDrain && (n.State == node.Up || (beat.Step != rollout.Idle && !beat.Rebooting))
	}
	if addr := a.sharedAddrs.claims.FindUnbacked(stays, time.Now()); addr.IsValid() {
		return fmt.Errorf("the node is the last front that can hold the shared address %v: use --force "+
			"to drain it anyway, or first start or undrain another front", addr)
	}
	return nil
}
