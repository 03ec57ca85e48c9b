package pages

import (
	"slices"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// noMembers stands for a farm that is not in the snapshot.
var noMembers = new(node.Farm)

// membership is the part of a farm's state whose change calls for a check.
type membership struct {
	ownState
	otherMembers
}

type ownState struct{ isKnown, isReady, isDrained, isInstalling bool }

// otherMembers counts those in service, and those that wait for their turn to deploy or have it.
type otherMembers struct{ others, queued, deploying int }

// watchMembers reports whether the state of a farm that this host serves calls for a health check.
// It requests a round of checks if this host's own state has changed.
func (f *farm) watchMembers(s *node.Snapshot, members *node.Farm, now time.Time) (needsCheck bool) {
	self, before := members.Self, f.members
	f.members = membership{ownState: ownState{
		isReady: self.Service.Ready, isDrained: self.IsDraining(), isKnown: true,
		isInstalling: rollout.ParseBeat(self.Node.Deployment).Step.IsInstalling(),
	}}
	f.isUrgent = f.isUrgent || (before.isKnown && f.members.ownState != before.ownState)
	for _, m := range members.Members {
		if m.Node == nil || m.IsSilent(now) {
			continue
		}
		if !m.Self && m.Service.Ready && !m.IsDraining() {
			f.members.others++
		}
		switch step := rollout.ParseBeat(m.Node.Deployment).Step; {
		case step.HasTurn():
			f.members.deploying++
		case step.IsQueued():
			f.members.queued++
		}
	}
	if self.Node.Direct && hasFailedRequests(s, members.Name, now) { // it sees no requests itself
		f.isInDoubt.Store(true)
		return true
	}
	return f.members.otherMembers != before.otherMembers
}

// hasFailedRequests reports whether any load balancer announces errors or hangs for the farm.
func hasFailedRequests(s *node.Snapshot, farm string, now time.Time) bool {
	fails := func(t node.Traffic) bool { return t.Farm == farm && t.Errors+t.Abandoned+t.Hanging > 0 }
	return slices.ContainsFunc(s.Nodes, func(n *node.Node) bool {
		return !n.IsSilent(now) && slices.ContainsFunc(n.Traffic, fails)
	})
}

// shareChecks passes the results of all agents' checks to the health of their members. It returns
// the most pages that any of them passes.
func (f *farm) shareChecks(members *node.Farm, now time.Time) (mostPassed int) {
	for _, m := range members.Members {
		if m.Node == nil {
			continue
		}
		r := f.peers[m.Node.ID]
		if m.Self {
			r = f.own
		}
		if r.Passed+r.Failed > 0 {
			m.Live.SetPageChecks(now, r.Passed, r.Failed)
		}
		mostPassed = max(mostPassed, r.Passed)
	}
	return mostPassed
}

// standsForFarm reports whether this host's failures are those of the site, and not just its own.
func standsForFarm(members *node.Farm, now time.Time) bool {
	if members.Self.Service.Ready {
		return !members.Self.Health(now).FailsAlone
	}
	fallback, _ := members.Forward()
	return fallback.IsZero() && !slices.ContainsFunc(members.Candidates, func(m *node.Member) bool { return !m.IsSilent(now) })
}
