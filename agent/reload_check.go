package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/filecheck"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/health"
	"backhand/agent/internal/health/probes"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// cutOffWarnings describes the web servers, nodes, routes and visitors that the agent would lose
// with cfg. A command cannot find out by itself, because it has another user and no sandbox.
func (a *Agent) cutOffWarnings(ctx context.Context, cfg *config.Config) []string {
	old := a.config.Load()
	if checkReloadable(old, cfg) != nil {
		return nil
	}
	warnings := health.TryChanges(ctx, old, cfg, a.dnsCache, a.trackCheckDials)
	if names := a.excludedNodes(old, cfg); len(names) > 0 {
		warnings = append(warnings, "gossip.accept excludes live nodes that share a farm with this host ("+
			human.ListClauses(names)+"): add their addresses, or stop their agents first")
	}
	for _, farm := range a.findEmptiedFarms(cfg) {
		warnings = append(warnings, fmt.Sprintf("this host would leave the farm %s, whose last available member it is: "+
			"restore its [[serve]], or first start another member or remove the fronts' routes", farm))
	}
	warnings = append(warnings, filecheck.DescribeHiddenRoutes(old, cfg)...)
	if route, setting := cfg.FindLockout(old); route != "" {
		warnings = append(warnings, fmt.Sprintf("visitors would get 403 from the route %s, because its %s admits a "+
			"trusted proxy, but judges the addresses of its visitors: remove it, and let the firewall admit "+
			"only the proxy and the other hosts", route, setting))
	}
	if cfg.Gossip.TLS {
		if text := a.tryAgentTLS(ctx); text != "" {
			warnings = append(warnings, text)
		}
	}
	for i, text := range warnings {
		warnings[i] = human.Printable(old.Hide(cfg.Hide(cfg.Path + ": " + text)))
	}
	return warnings
}

// tryAgentTLS describes the live agents that turning on gossip.tls would cut off, or returns "".
// Beats do not show whether an agent accepts TLS, so it attempts handshakes.
func (a *Agent) tryAgentTLS(ctx context.Context) string {
	const maxHandshakes = 64
	ring, now := a.keys.ring.Load(), time.Now()
	if ring == nil || a.opt.Announce || a.config.Load().Gossip.TLS {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	nodes := a.gossip.Matching(func(n *node.Node) bool { return cluster.IsLive(n, now) && !n.AnnounceOnly && !n.TLS })
	names, cfg := make([]string, min(len(nodes), maxHandshakes)), ring.ClientTLS()
	var wg sync.WaitGroup
	for i := range names {
		wg.Go(func() {
			if conn, err := a.dialAgentWith(ctx, nodes[i], cfg); err == nil {
				_ = conn.Close()
			} else if errors.Is(err, errRefusesTLS) {
				names[i] = human.Printable(nodes[i].Name)
			}
		})
	}
	wg.Wait()
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return "this host would be cut off from live nodes that do not accept TLS (" +
		human.ListClauses(names) + "): " + probes.AgentTLSRemedy
}

// excludedNodes names the live nodes that this host needs with cfg, and that only old accepts.
func (a *Agent) excludedNodes(old, cfg *config.Config) (names []string) {
	if cfg.Gossip.Alone() || slices.Equal(old.Gossip.Accept, cfg.Gossip.Accept) {
		return nil
	}
	isLost := func(addr netip.Addr) bool {
		contains := func(p netip.Prefix) bool { return p.Contains(addr.Unmap().WithZone("")) }
		return slices.ContainsFunc(old.Gossip.Accept, contains) && !slices.ContainsFunc(cfg.Gossip.Accept, contains)
	}
	farms, now := usedFarms(cfg), time.Now()
	for _, n := range a.gossip.Matching(func(n *node.Node) bool {
		return cluster.IsLive(n, now) && (isLost(n.From) || isLost(n.Addr.Addr()))
	}) {
		serves := slices.ContainsFunc(n.Services, func(s node.Service) bool { return farms[node.FarmHash(s.Farm)] })
		addr := n.From
		if !isLost(addr) {
			addr = n.Addr.Addr()
		}
		if serves || (balancesAny(n, farms) && !a.opt.Announce) { // an announcing agent gets no hops
			names = append(names, fmt.Sprintf("%s at %v", n.Name, addr))
		}
	}
	slices.Sort(names)
	return names
}

// balancesAny reports whether a node accepts clients for one of the farms, given by node.FarmHash.
func balancesAny(n *node.Node, farms map[uint32]bool) bool {
	return slices.ContainsFunc(n.Access, func(d node.AccessDigest) bool { return farms[d.Farm] }) ||
		slices.ContainsFunc(n.Traffic, func(t node.Traffic) bool { return farms[node.FarmHash(t.Farm)] })
}

// usedFarms returns the set of farms that cfg serves, balances or falls back to, by node.FarmHash.
func usedFarms(cfg *config.Config) map[uint32]bool {
	farms := map[uint32]bool{}
	add := func(names ...string) {
		for _, name := range names {
			farms[node.FarmHash(name)] = name != ""
		}
	}
	for r := range config.BalancedRoutes(cfg) {
		add(r.Farm)
	}
	for _, s := range cfg.Serve {
		add(s.Farm)
	}
	for _, f := range cfg.Farm {
		add(f.Name, f.Forwards.Off.Farm, f.Forwards.Down.Farm)
	}
	return farms
}
