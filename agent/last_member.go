package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/deploy"
	"backhand/agent/internal/deploy/farmguard"
	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// checkDrain returns an error if c would remove the last working member of a farm. last is the
// result of findLastMemberFarms.
func checkDrain(c Command, last []string, q rollout.Inquiry) error {
	if c.Force { // q is empty unless OnlyIfSole is set
		q.SoleMember = rollout.Delay{}
		last = slices.DeleteFunc(slices.Clone(last), func(f string) bool { return !slices.Contains(q.SharedFarms, f) })
	}
	switch objection := cmp.Or(q.LastMember, q.SoleMember); {
	case len(last) > 0 && q.Uncertain:
		return fmt.Errorf("the node receives no beats from another available member of %s: "+
			"run 'backhand doctor' there", strings.Join(last, " and "))
	case len(last) > 0:
		return newLastMemberError(last)
	case objection.IsSet():
		return fmt.Errorf("%s: see 'backhand status' there and repair one, or use --force to drain "+
			"the node anyway", objection.Cause)
	}
	return nil
}

func newLastMemberError(farms []string) error {
	return fmt.Errorf("the node is the last available member of %s: use --force to drain it anyway, "+
		"or first undrain or repair another member", strings.Join(farms, " and "))
}

// findLastMemberFarms returns the farms in which only the given node is available to this agent.
func findLastMemberFarms(s *node.Snapshot, id node.ID) (farms []string) {
	for _, f := range s.Farms {
		host := farmguard.FindMember(f, id)
		replacesHost := func(m *node.Member) bool {
			isLeaving := m.Node != nil && rollout.ParseBeat(m.Node.Deployment).WantsDrain
			h := m.Health(s.Taken)
			mayServe := farmguard.IsAvailable(f, m, s.Taken) || (h.LastResort && h.State == node.HealthUnknown)
			return m != host && !isLeaving && mayServe && !farmguard.FailsOwnRequests(m, host, s.Taken)
		}
		if host != nil && farmguard.IsAvailable(f, host, s.Taken) && f.Others.Candidates == 0 &&
			!slices.ContainsFunc(f.Members, replacesHost) {
			farms = append(farms, human.Printable(f.Name))
		}
	}
	return farms
}

// findEmptiedFarms returns the farms that this host would leave with cfg, although it is their last
// available member, and another agent still sends clients there.
func (a *Agent) findEmptiedFarms(cfg *config.Config) []string {
	s, now := a.snapshot.Load(), time.Now()
	return slices.DeleteFunc(findLastMemberFarms(s, s.Self), func(farm string) bool {
		if slices.ContainsFunc(cfg.Serve, func(s config.Serve) bool { return s.Farm == farm }) {
			return true
		}
		peers := a.gossip.Matching(func(n *node.Node) bool { return cluster.IsLive(n, now) })
		return !slices.ContainsFunc(peers, func(n *node.Node) bool { return balancesAny(n, map[uint32]bool{node.FarmHash(farm): true}) })
	})
}

// checkStaticUpdates returns an error if the updates would take the last working members of a farm
// out of service.
func (a *Agent) checkStaticUpdates(ctx context.Context, updates []node.Update) error {
	ctx, cancel := context.WithTimeout(ctx, deploy.InquiryTimeout)
	defer cancel()
	removed := map[string]bool{}
	for _, u := range updates {
		off, drain, _ := u.OnOff()
		removed[u.Name] = off || drain || (u.Down != nil && *u.Down)
	}
	isRemoved := func(m *node.Member) bool { return m.Node == nil && removed[m.Name] }
	for _, f := range a.snapshot.Load().Farms {
		if a.deployer.WouldEmpty(ctx, f, isRemoved) {
			return fmt.Errorf("farm %s would have no working member left", f.Name)
		}
	}
	return nil
}

func hasAvailableMember(s *node.Snapshot, farm string) bool {
	f := s.Farm(farm)
	return f != nil && (f.Others.Candidates > 0 ||
		slices.ContainsFunc(f.Members, func(m *node.Member) bool { return farmguard.IsAvailable(f, m, s.Taken) }))
}
