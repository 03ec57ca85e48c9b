package agent

import (
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/athenaapi"
	"backhand/candidacy"
	"backhand/gossip"
	"backhand/gossip/node"
)

// subsetSpareFactor is how many times more members are tracked individually than a farm's chains
// consider, so that replacements are known when some fail.
const subsetSpareFactor = 2

// gossipFocus selects the nodes that gossip tracks individually. That is all of them if any chain
// considers every member or if a session cookie can name any node.
func gossipFocus(cfg *config.Config, s *node.Snapshot, self node.ID) gossip.Focus {
	f := gossip.Focus{Front: node.FrontOf(self), Farms: map[string]int{}}
	if s == nil || cfg.Cookie != nil {
		f.All = true
		return f
	}
	for _, c := range farmChains(cfg, s) {
		farm := s.Farm(c.farm)
		if farm == nil || !hasNodes(farm) {
			f.Farms[c.farm] = max(f.Farms[c.farm], 1) // no node serves it yet
			continue
		}
		k := c.chain.Subset(farm.Share, len(farm.Members)+farm.Others.Members)
		if k == 0 || farm.HasSessions() {
			f.All = true
			return f
		}
		f.Farms[c.farm] = max(f.Farms[c.farm], subsetSpareFactor*k)
	}
	return f
}

// hasNodes reports whether any member of f is a node.
func hasNodes(f *node.Farm) bool {
	return f.Others.Members > 0 || slices.ContainsFunc(f.Members, func(m *node.Member) bool { return m.Node != nil })
}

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

// precomputeChain prepares a route's chain for its farm and, while that leaves no candidates, for
// the farm's fallbacks. Other farms are evaluated per request: those reached only after a chosen
// member fails, from a session bound to an ineligible member, or through a cookie. Preparing every
// chain for all of them twenty times per second would cost more than those few requests do.
func precomputeChain(s *node.Snapshot, chain *candidacy.Chain, name string, now time.Time) {
	for range athenaapi.MaxForwards + 1 {
		f := s.Farm(name)
		if chain.Prepare(f, now) > 0 || f == nil {
			return
		}
		to, _ := f.Forward()
		name = to.Farm
	}
}

// reachableFarms returns name and all farms reachable through the fallbacks of farms and physicals.
func reachableFarms(s *node.Snapshot, name string) []string {
	all := []string{name}
	add := func(to node.Forward) {
		if to.Farm != "" && !slices.Contains(all, to.Farm) {
			all = append(all, to.Farm)
		}
	}
	for i := 0; i < len(all); i++ { // all grows, without duplicates
		f := s.Farm(all[i])
		if f == nil {
			continue
		}
		add(f.Forwards.Off)
		add(f.Forwards.Down)
		for _, m := range f.Members {
			if m.Physical != nil {
				add(m.Physical.Forwards.Off)
				add(m.Physical.Forwards.Down)
			}
		}
	}
	return all
}

// farmChain pairs a farm with a chain that chooses from it.
type farmChain struct {
	chain *candidacy.Chain
	farm  string
}

// farmChains returns the farms that this agent chooses from: those of its routes, all configured
// farms if the Athena API is enabled, and their fallbacks. Farms known only from peers are omitted.
func farmChains(cfg *config.Config, s *node.Snapshot) (all []farmChain) {
	for r := range balancedRoutes(cfg) {
		for _, name := range reachableFarms(s, r.Farm) {
			all = append(all, farmChain{r.Chain, name})
		}
	}
	if cfg.Athena.On() {
		for _, name := range configuredFarms(cfg) {
			for _, to := range reachableFarms(s, name) {
				all = append(all, farmChain{athenaapi.ChainFor(cfg, to), to})
			}
		}
	}
	return all
}

// configuredFarms returns the distinct farm names in cfg, beginning with those of cfg.Farm.
func configuredFarms(cfg *config.Config) (names []string) {
	seen := map[string]bool{}
	add := func(name string) {
		if !seen[name] {
			seen[name], names = true, append(names, name)
		}
	}
	for i := range cfg.Farm {
		add(cfg.Farm[i].Name)
	}
	for i := range cfg.Serve {
		add(cfg.Serve[i].Farm)
	}
	for r := range balancedRoutes(cfg) {
		add(r.Farm)
	}
	return names
}
