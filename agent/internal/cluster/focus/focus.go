package focus

import (
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/interop/athenaapi"
	"backhand/candidacy"
	"backhand/gossip"
	"backhand/gossip/node"
)

// subsetSpareFactor is how many times more members are tracked individually than a farm's chains
// consider, so that replacements are known when some fail.
const subsetSpareFactor = 2

// Select selects the nodes that gossip tracks individually. That is all of them if any chain
// considers every member or if a session cookie can name any node.
func Select(cfg *config.Config, s *node.Snapshot, self node.ID) gossip.Focus {
	f := gossip.Focus{Front: node.FrontOf(self), Farms: map[string]int{}}
	if s == nil || cfg.Cookie != nil {
		f.All = true
		return f
	}
	for _, c := range FarmChains(cfg, s) {
		farm := s.Farm(c.Farm)
		if farm == nil || !hasNodes(farm) {
			f.Farms[c.Farm] = max(f.Farms[c.Farm], 1) // no node serves it yet
			continue
		}
		k := c.chain.Subset(farm.Share, len(farm.Members)+farm.Others.Members)
		if k == 0 || farm.HasSessions() {
			f.All = true
			return f
		}
		f.Farms[c.Farm] = max(f.Farms[c.Farm], subsetSpareFactor*k)
	}
	return f
}

// hasNodes reports whether any member of f is a node.
func hasNodes(f *node.Farm) bool {
	return f.Others.Members > 0 || slices.ContainsFunc(f.Members, func(m *node.Member) bool { return m.Node != nil })
}

// PrecomputeChain prepares a route's chain for its farm and, while that leaves no candidates, for
// the farm's fallbacks. Other farms are evaluated per request: those reached only after a chosen
// member fails, from a session bound to an ineligible member, or through a cookie. Preparing every
// chain for all of them twenty times per second would cost more than those few requests do.
func PrecomputeChain(s *node.Snapshot, chain *candidacy.Chain, name string, now time.Time) {
	for range athenaapi.MaxForwards + 1 {
		f := s.Farm(name)
		if chain.Prepare(f, now) > 0 || f == nil {
			return
		}
		to, _ := f.Forward()
		name = to.Farm
	}
}

// ReachableFarms returns name and all farms reachable through the fallbacks of farms and physicals.
func ReachableFarms(s *node.Snapshot, name string) []string {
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
	Farm  string
}

// FarmChains returns the farms that this agent chooses from: those of its routes, all configured
// farms if the Athena API is enabled, and their fallbacks. Farms known only from peers are omitted.
func FarmChains(cfg *config.Config, s *node.Snapshot) (all []farmChain) {
	for r := range config.BalancedRoutes(cfg) {
		for _, name := range ReachableFarms(s, r.Farm) {
			all = append(all, farmChain{r.Chain, name})
		}
	}
	if cfg.Athena.On() {
		for _, name := range config.ConfiguredFarms(cfg) {
			for _, to := range ReachableFarms(s, name) {
				all = append(all, farmChain{athenaapi.ChainFor(cfg, to), to})
			}
		}
	}
	return all
}
