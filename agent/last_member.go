package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/drainguard"
	"backhand/agent/internal/deploy"
	"backhand/gossip/node"
)

// findEmptiedFarms returns the farms that this host would leave with cfg, although it is their last
// available member, and another agent still sends clients there.
func (a *Agent) findEmptiedFarms(cfg *config.Config) []string {
	s, now := a.snapshot.Load(), time.Now()
	return slices.DeleteFunc(drainguard.LastMemberFarms(s, s.Self), func(farm string) bool {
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
