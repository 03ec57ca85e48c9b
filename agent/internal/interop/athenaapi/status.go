package athenaapi

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/agent/athena"
	"backhand/agent/config"
	"backhand/agent/internal/health/dnsmembers"
	"backhand/gossip/node"
)

// Farms returns the status of all farms, in the order of farmNames.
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
		f := athena.Farm{Name: name, Chain: ChainFor(cfg, name).Text()}
		if info, ok := infoByName[name]; ok {
			f.FarmInfo = info
		}
		if in := snap.Farm(name); in != nil {
			f.Names = memberNames(in.Members)
			f.Members, f.Candidates = len(f.Names), len(memberNames(in.Candidates))
			for _, m := range in.Members {
				f.Chosen += m.Live.Chosen()
			}
		}
		out = append(out, f)
	}
	return out
}

// memberNames returns the names of members, listing a physical with several replicas once.
func memberNames(members []*node.Member) (names []string) {
	for i, m := range members {
		if i == 0 || !isSamePhysical(m, members[i-1]) {
			names = append(names, m.Name)
		}
	}
	return names
}

// isSamePhysical reports whether two members of a farm belong to one configured physical.
func isSamePhysical(a, b *node.Member) bool {
	return a.Physical != nil && b.Physical != nil && a.Name == b.Name
}

// farmNames returns the [[farm]] names in configuration order, then the other farms by name.
func farmNames(cfg *config.Config, snap *node.Snapshot) (names []string) {
	for _, f := range cfg.Farm {
		names = append(names, f.Name)
	}
	for _, f := range snap.Farms { // sorted by name
		if !slices.Contains(names[:len(cfg.Farm)], f.Name) {
			names = append(names, f.Name)
		}
	}
	return names
}

// Physes returns the members of all farms: for each, the physicals in configuration order and then
// the nodes by name.
func (e *Engine) Physes(now time.Time) []athena.Phys {
	a := e.agent
	cfg, listed, infos := a.Farms(now)
	snap := a.Snapshot()
	unfit := map[string]bool{}
	for _, i := range infos {
		unfit[i.Name] = !i.Standing.Fit()
	}
	expect := make([]time.Duration, 0, len(listed)) // parallel to listed
	for _, f := range cfg.Farm {
		for _, m := range f.Member {
			expect = append(expect, m.ExpectUpdate)
		}
	}
	out, next := make([]athena.Phys, 0, len(listed)), 0
	for _, name := range farmNames(cfg, snap) { // configured farms come first
		var members []*node.Member
		if f := snap.Farm(name); f != nil {
			members = f.Members
		}
		byName := map[string][]*node.Member{}
		for _, m := range members {
			if m.Node == nil {
				byName[m.Name] = append(byName[m.Name], m)
			}
		}
		for ; next < len(listed) && listed[next].Farm == name; next++ {
			p := &listed[next]
			out = append(out, physicalStatus(p, byName[p.Name], expect[next], !unfit[name]))
		}
		for _, m := range nodesSortedByName(members) {
			out = append(out, nodeStatus(m, !unfit[name], now))
		}
	}
	return out
}

// nodesSortedByName returns the members that are nodes, sorted by name.
func nodesSortedByName(members []*node.Member) (nodes []*node.Member) {
	for _, m := range members {
		if m.Node != nil {
			nodes = append(nodes, m)
		}
	}
	slices.SortStableFunc(nodes, func(a, b *node.Member) int { return strings.Compare(a.Name, b.Name) })
	return nodes
}

// physicalStatus returns the API status of p. members has its replicas, or its only member, and is
// empty if p is not in a snapshot yet.
func physicalStatus(p *node.Physical, members []*node.Member, expect time.Duration, farmFit bool) athena.Phys {
	standing := combineStandings(p, members)
	out := athena.Phys{
		Name: p.Name, Farm: p.Farm, URL: p.URL.String(), Standing: standing, Capacity: p.Capacity, Weight: cmp.Or(p.Weight, 1),
		Labels: p.Labels, Stats: p.Stats, Updated: p.Updated, Expect: expect,
		Fit: farmFit && standing.Fit(), Why: ineligibleReason(standing.Reason(), farmFit),
	}
	for _, m := range members {
		out.Chosen += m.Live.Chosen()
		out.Under += m.Live.Outstanding()
	}
	markIfUnreachable(&out.Standing, members...)
	return out
}

// markIfUnreachable reports a member as down if this agent's last contact with each of its usable
// replicas failed. The member stays eligible, because only requests can show some recoveries.
func markIfUnreachable(s *node.Standing, replicas ...*node.Member) {
	hasFailed := func(m *node.Member) bool { return m.Contact() == node.ContactFailed }
	isUp := func(m *node.Member) bool { return m.Unfit() == "" && !hasFailed(m) }
	if s.Fit() && slices.ContainsFunc(replicas, hasFailed) && !slices.ContainsFunc(replicas, isUp) {
		s.Down = true
		s.Why = "last connection attempt failed"
		s.Since = time.Time{}
	}
}

// combineStandings returns the standing of p, which is down if all its replicas are. The store has
// no health check results for replicas, and does not know that an SRV name has no records.
func combineStandings(p *node.Physical, members []*node.Member) node.Standing {
	s := p.Standing
	if s.Down || len(members) == 0 || (members[0].Replica().Addr == "" && !dnsmembers.IsSRV(p.URL)) {
		return s
	}
	if slices.ContainsFunc(members, func(m *node.Member) bool { return !m.Physical.Standing.Down && !dnsmembers.IsMissing(m) }) {
		return s
	}
	s.Down = true
	if !s.Off && !s.Drain {
		first := &members[0].Physical.Standing
		s.Why = first.Why
		s.Since = first.Since
		s.NoAnswer = first.NoAnswer
	}
	return s
}

// ineligibleReason returns the member's own reason for being ineligible, or else its farm's.
func ineligibleReason(own string, farmFit bool) string {
	if own == "" && !farmFit {
		return "its farm takes no requests" // API clients depend on this text
	}
	return own
}

// nodeStatus maps a node onto the states of a physical: a leaving node is off, one with a failed
// origin is down, and a silent one is out.
func nodeStatus(m *node.Member, farmFit bool, now time.Time) athena.Phys {
	n, s := m.Node, m.Service
	silent := m.IsSilent(now)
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
	markIfUnreachable(&out.Standing, m)
	return out
}

// memberURL returns the URL at which API clients reach m.
func memberURL(m *node.Member) string {
	switch {
	case m.Node == nil:
		u := *m.URL
		if target := m.Replica().Addr; strings.Contains(target, ".:") { // from an SRV record
			u.Host = strings.Replace(target, ".:", ":", 1)
		}
		return u.String()
	case m.Node.TLS:
		return "https://" + m.HostPort()
	}
	return "http://" + m.HostPort()
}

// Self returns the agent's own status. Package athena adds the request counters.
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
