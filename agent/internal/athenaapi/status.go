package athenaapi

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/status/athena"
)

// Farms returns those of the file, in its order, then the others by name.
func (e *Engine) Farms(now time.Time) []athena.Farm {
	a := e.agent
	cfg, _, infos := a.Farms(now)
	snap := a.Snapshot()
	infoByName := map[string]node.FarmInfo{}
	for _, i := range infos {
		infoByName[i.Name] = i
	}
	var out []athena.Farm
	for _, name := range farmNames(cfg, snap) {
		f := athena.Farm{FarmInfo: node.FarmInfo{Name: name}, Chain: ChainFor(cfg, name).Text()}
		if info, ok := infoByName[name]; ok {
			f.FarmInfo = info
		}
		if in := snap.Farm(name); in != nil {
			f.Members, f.Candidates = len(in.Members), len(in.Candidates)
			for _, m := range in.Members {
				f.Names = append(f.Names, m.Name)
				f.Chosen += m.Live.Chosen()
			}
		}
		out = append(out, f)
	}
	return out
}

// farmNames returns the names of all farms: those to which the file gives a [[farm]] in its order, then the others by name.
func farmNames(cfg *config.Config, snap *node.Snapshot) (names []string) {
	for _, f := range cfg.Farm {
		names = append(names, f.Name)
	}
	for _, f := range snap.Farms { // by name
		if !slices.Contains(names[:len(cfg.Farm)], f.Name) {
			names = append(names, f.Name)
		}
	}
	return names
}

// Physes returns the members of all farms: of each first those of the file, in its order, then the nodes by name.
func (e *Engine) Physes(now time.Time) []athena.Phys {
	a := e.agent
	cfg, listed, infos := a.Farms(now)
	snap := a.Snapshot()
	unfit := map[string]bool{}
	for _, i := range infos {
		unfit[i.Name] = !i.Standing.Fit()
	}
	expect := make([]time.Duration, 0, len(listed)) // in the same order
	for _, f := range cfg.Farm {
		for _, m := range f.Member {
			expect = append(expect, m.ExpectUpdate)
		}
	}
	out, next := make([]athena.Phys, 0, len(listed)), 0
	for _, name := range farmNames(cfg, snap) { // those of the file first
		var members []*node.Member
		if f := snap.Farm(name); f != nil {
			members = f.Members
		}
		lives := map[string]*node.Live{}
		for _, m := range members {
			if m.Node == nil {
				lives[m.Name] = m.Live
			}
		}
		for ; next < len(listed) && listed[next].Farm == name; next++ {
			p := &listed[next]
			out = append(out, physicalStatus(p, lives[p.Name], expect[next], !unfit[name]))
		}
		for _, m := range nodesSortedByName(members) {
			out = append(out, nodeStatus(m, !unfit[name], now))
		}
	}
	return out
}

// nodesSortedByName returns the nodes among the members, by name.
func nodesSortedByName(members []*node.Member) (nodes []*node.Member) {
	for _, m := range members {
		if m.Node != nil {
			nodes = append(nodes, m)
		}
	}
	slices.SortStableFunc(nodes, func(a, b *node.Member) int { return strings.Compare(a.Name, b.Name) })
	return nodes
}

// physicalStatus returns a physical as it stands now. live knows what requests have made of it; nil: it is in no snapshot yet.
func physicalStatus(p *node.Physical, live *node.Live, expect time.Duration, farmFit bool) athena.Phys {
	out := athena.Phys{
		Name: p.Name, Farm: p.Farm, URL: p.URL.String(), Standing: p.Standing, Capacity: p.Capacity, Weight: cmp.Or(p.Weight, 1),
		Labels: p.Labels, Stats: p.Stats, Updated: p.Updated, Expect: expect,
		Fit: farmFit && p.Standing.Fit(), Why: ineligibleReason(p.Standing.Reason(), farmFit),
	}
	if live != nil {
		out.Chosen, out.Under = live.Chosen(), live.Outstanding()
	}
	return out
}

// ineligibleReason returns why a member may not be chosen: its own reason, or else its farm's.
func ineligibleReason(own string, farmFit bool) string {
	if own == "" && !farmFit {
		return "its farm takes no requests" // fixed: programs read this value from the Athena API
	}
	return own
}

// nodeStatus returns a node in the words for physicals: one that leaves is off, one whose origin does not answer is down, and
// one that is silent is out.
func nodeStatus(m *node.Member, farmFit bool, now time.Time) athena.Phys {
	n, s := m.Node, m.Service
	silent := !m.Self && m.Age(now) > n.Beats(node.SilentBeats)
	out := athena.Phys{
		Name: m.Name, Farm: m.Farm, URL: memberURL(m), Node: true, Capacity: s.Slots, Weight: 1, Labels: n.Labels, Stats: s.Pushed,
		Updated: n.Heard, Chosen: m.Live.Chosen(), Under: m.Live.Outstanding(),
		Standing: node.Standing{
			Off: n.State != node.Up && n.State != node.Draining, Drain: n.State == node.Draining, Down: !s.Ready, Out: silent,
		},
	}
	switch {
	case out.Standing.Off || out.Standing.Drain:
		out.Standing.Why = n.State.String()
	case out.Standing.Down:
		out.Standing.Why = cmp.Or(s.Why, "origin down")
	}
	out.Fit = farmFit && m.Unfit() == "" && !silent
	out.Why = ineligibleReason(cmp.Or(m.Unfit(), out.Standing.Reason()), farmFit)
	return out
}

// memberURL returns where the member is reached, for programs.
func memberURL(m *node.Member) string {
	switch {
	case m.Node == nil:
		return m.URL.String()
	case m.Node.TLS:
		return "https://" + m.HostPort()
	}
	return "http://" + m.HostPort()
}

// Self returns what the agent knows of itself. What was asked and told, the interface counts.
func (e *Engine) Self(now time.Time) athena.Self {
	a := e.agent
	cfg, snap := a.Config(), a.Snapshot()
	names := map[string]bool{}
	for _, f := range cfg.Farm {
		for _, m := range f.Member {
			names[m.Name] = true
		}
	}
	return athena.Self{
		Name: cfg.Node.Name, ID: a.ID.String(), Version: a.Version, Started: a.Started,
		Farms: len(farmNames(cfg, snap)), Physicals: len(names), Nodes: len(snap.Nodes), Mirrors: a.MirrorSummaries(now),
	}
}
