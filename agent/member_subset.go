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

// subsetSpareFactor is how many times as many members as the chains of a farm look at are known one by one, so that there are
// others at hand when some fail.
const subsetSpareFactor = 2

// gossipFocus says which nodes are to be known one by one, by the chains that choose: all, if there is one that may look at any of
// them, or if a cookie may name any.
func gossipFocus(cfg *config.Config, s *node.Snapshot, self node.ID) gossip.Focus {
	f := gossip.Focus{Front: node.FrontOf(self), Farms: map[string]int{}}
	if s == nil || cfg.Cookie != nil {
		f.All = true
		return f
	}
	for _, c := range farmChains(cfg, s) {
		farm := s.Farm(c.farm)
		if farm == nil || !hasNodes(farm) {
			f.Farms[c.farm] = max(f.Farms[c.farm], 1) // until a node serves it
			continue
		}
		k := c.chain.Subset(farm.Share, len(farm.Members)+farm.Others.Members)
		if k == 0 {
			f.All = true
			return f
		}
		f.Farms[c.farm] = max(f.Farms[c.farm], subsetSpareFactor*k)
	}
	return f
}

// hasNodes reports whether a member of the farm is a node.
func hasNodes(f *node.Farm) bool {
	return f.Others.Members > 0 || slices.ContainsFunc(f.Members, func(m *node.Member) bool { return m.Node != nil })
}

// nodeByID returns the nodeByID with that id, whether it is known one by one or not; nil if we do not know it.
func (a *Agent) nodeByID(id node.ID) *node.Node {
	s := a.snapshot.Load()
	n := s.Node(id)
	if n != nil && time.Since(s.Taken) <= maxSnapshotDelay+maxSnapshotInterval {
		return n
	}
	// After this host stood still, gossip has read what waited before there is a new snapshot.
	if newer := a.gossip.Find(id, time.Now()); n == nil || newer != nil && newer.Heard.After(n.Heard) {
		return newer
	}
	return n
}

// precomputeChain has the chain of a route find out ahead of the requests what it can about its farm and, while it leaves nobody there,
// about those to which all requests go on then. Other farms are decided about without: those to which forwards lead only where
// a member failed that was chosen, or where a request belongs to one that is unfit, and those to which cookies move a request. To
// prepare the chains of all routes for all such farms, twenty times a second, costs more than the few requests do.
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

// reachableFarms returns the names of a farm and of those to which forwards may lead from there: its own, and those of its physicals.
func reachableFarms(s *node.Snapshot, name string) []string {
	all := []string{name}
	add := func(to node.Forward) {
		if to.Farm != "" && !slices.Contains(all, to.Farm) {
			all = append(all, to.Farm)
		}
	}
	for i := 0; i < len(all); i++ { // each is there once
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

// farmChain is a farm that may be chosen from, and the chain that does.
type farmChain struct {
	chain *candidacy.Chain
	farm  string
}

// farmChains returns what the file has chosen from: the farms of routes, with those to which forwards lead, and, if programs may ask,
// all that it names. What other nodes serve and nothing in the file speaks of is not among them.
func farmChains(cfg *config.Config, s *node.Snapshot) (all []farmChain) {
	for r := range farmRoutes(cfg) {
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

// configuredFarms returns the farms that the file names, each once.
func configuredFarms(cfg *config.Config) (names []string) {
	add := func(name string) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for i := range cfg.Farm {
		add(cfg.Farm[i].Name)
	}
	for i := range cfg.Serve {
		add(cfg.Serve[i].Farm)
	}
	for r := range farmRoutes(cfg) {
		add(r.Farm)
	}
	return names
}
