package pages

import (
	"slices"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/health"
	"backhand/gossip/node"
)

// noMembers stands for a farm that is not in the snapshot.
var noMembers = new(node.Farm)

// membership is the part of a farm's state whose change calls for a check.
type membership struct {
	ownState
	otherMembers
	homePage health.PageResult // a redirect or an empty page passes the health check
}

type ownState struct{ isReady, isDrained, isInstalling bool }

// otherMembers counts those in service, and those that wait for their turn to deploy or have it.
type otherMembers struct{ others, queued, deploying int }

// watchMembers asks for the checks that a change in the members of a farm calls for. This host
// serves the farm from origin.
func (f *farm) watchMembers(s *node.Snapshot, members *node.Farm, origin *health.Origin, now time.Time) {
	self, before := members.Self, f.members
	f.members = membership{
		homePage: origin.HomePage(),
		isReady:  self.Service.Ready, isDrained: self.IsDraining(),
		isInstalling: rollout.ParseBeat(self.Node.Deployment).Step.IsInstalling(),
	}
	if f.members.ownState != before.ownState || f.members.homePage != before.homePage {
		f.isUrgent = true
		if self.Service.Ready {
			f.hasRecovered.CompareAndSwap(false, !before.isReady)
			origin.GiveUpPage()
		}
	}
	for _, m := range members.Members {
		if m.Node == nil || m.IsSilent(now) {
			continue
		}
		if !m.Self && m.Service.Ready && !m.IsDraining() {
			f.members.others++
		}
		switch step := rollout.ParseBeat(m.Node.Deployment).Step; {
		case step == rollout.Checking: // its verdict depends on whether the others fail too
			f.isInDoubt.Store(true)
			f.members.deploying++
		case step.HasTurn():
			f.members.deploying++
		case step.IsQueued():
			f.members.queued++
		}
	}
	fails := func(t node.Traffic) bool { return t.Errors+t.Abandoned+t.Hanging > 0 }
	if self.Node.AnnounceOnly && hasTraffic(s, members.Name, now, fails) { // it sees no requests itself
		f.isInDoubt.Store(true)
		origin.Health.CheckSoon()
	} else if f.members.otherMembers != before.otherMembers {
		origin.Health.CheckSoon()
	}
	// As a last resort, the origin gets its visitors although its check hangs. Otherwise it must
	// not wait long for the next one. Other fronts have no last resort.
	isTurnedAway := func(t node.Traffic) bool { return t.Reason == "empty" || t.Reason == "hold" }
	checkHangs := origin.CheckHangs()
	if checkHangs && (self.Node.AnnounceOnly || !standsForFarm(members, now) || hasTraffic(s, members.Name, now, isTurnedAway)) {
		origin.HurryCheck()
	}
	f.isWaiting.Store(checkHangs || origin.PageHangs())
}

// hasTraffic reports whether any front announces such requests for the farm.
func hasTraffic(s *node.Snapshot, farm string, now time.Time, matches func(node.Traffic) bool) bool {
	return slices.ContainsFunc(s.Nodes, func(n *node.Node) bool {
		return !n.IsSilent(now) && slices.ContainsFunc(n.Traffic, func(t node.Traffic) bool { return t.Farm == farm && matches(t) })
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
