package agent

import (
	"net/netip"
	"slices"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/cluster"
	"backhand/gossip/node"
	"backhand/status"
)

// listHosts returns the hosts for the commands that work on the whole cluster.
func (a *Agent) listHosts() []control.Host {
	cfg, now := a.config.Load(), time.Now()
	self := control.Host{
		ID: a.state.ID().String(), Name: cfg.Node.Name, Address: cfg.Node.Address.Addr(),
		IsSelf: true, IsFront: !a.opt.Announce && len(cfg.Route) > 0,
	}
	for _, s := range cfg.Serve {
		self.Farms = append(self.Farms, s.Farm)
	}
	if n := a.self.Load(); n != nil {
		self.IsOut, self.Visitors = isOut(n), float64(n.Stats.Dispatched)
	}
	_, info := a.statusInfo()
	self.HoldsAddress = slices.ContainsFunc(info.SharedAddresses, func(s status.SharedAddress) bool {
		return slices.Contains(s.Holders, self.Name)
	})
	all := []control.Host{self}
	for _, n := range a.gossip.Matching(func(n *node.Node) bool { return !n.Untrusted }) {
		h := control.Host{
			ID: n.ID.String(), Name: n.Name, Address: n.Addr.Addr(), IsFront: cluster.IsFront(n),
			IsSilent: !cluster.IsLive(n, now), IsOut: isOut(n), Visitors: float64(n.Stats.Dispatched),
		}
		for _, s := range n.Services {
			h.Farms = append(h.Farms, s.Farm)
		}
		all = append(all, h)
	}
	for _, id := range a.deployer.Remembered() { // deployments wait for these too
		if !slices.ContainsFunc(all, func(h control.Host) bool { return h.ID == id.ID }) {
			addr, _ := netip.ParseAddrPort(id.Addr)
			all = append(all, control.Host{ID: id.ID, Name: id.Name, Address: addr.Addr(), Farms: id.Farms, IsFront: id.Balancer, IsSilent: true})
		}
	}
	return all
}

func isOut(n *node.Node) bool {
	return n.State != node.Up || slices.ContainsFunc(n.Services, func(s node.Service) bool { return !s.Ready })
}
