package deploy

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/internal/deploy/farmguard"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/health"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// buildView updates the roster, and returns the input for package rollout and the nodes of the
// gossip table. Without all, it may omit nodes that no deployment concerns. d.mu must be held.
func (d *Deployer) buildView(now time.Time, all bool) (*rollout.View, []*node.Node) {
	cfg := d.opt.Config()
	v := &rollout.View{
		Now: now, Keys: d.opt.EnforcesKeys(),
		Silence: node.Beats(cfg.Gossip.Interval, node.SilentBeats),
		Name:    cfg.Node.Name, Alone: cfg.Gossip.Alone(),
	}
	v.Starting = !v.Alone && now.Sub(d.opt.Started) < v.Silence
	v.Farms, v.Unhealthy = d.listFarms("")
	v.AllFarms = v.Farms
	wasDeploying := map[node.ID]bool{} // for recordEvents
	for key := range d.steps {
		wasDeploying[key.node] = true
	}
	nodes := d.opt.Gossip.Matching(func(n *node.Node) bool {
		return all || len(v.Farms) > 0 || len(n.Deployment) > 0 || wasDeploying[n.ID] || d.roster.Has(n.ID.String())
	})
	slices.SortFunc(nodes, func(a, b *node.Node) int { return slices.Compare(a.ID[:], b.ID[:]) })
	for _, n := range nodes {
		v.Peers = append(v.Peers, newDeployPeer(n, v.Farms, now))
	}
	if v.Keys { // otherwise any sender could invent members that are remembered
		v.Peers = d.roster.Update(v.Peers)
	} else {
		v.Peers = new(rollout.Roster).Update(v.Peers)
	}
	return v, nodes
}

// listFarms returns the farms that this host serves, and those whose origin is down. Unless only is
// "", it omits all other farms.
func (d *Deployer) listFarms(only string) (farms, unhealthy []string) {
	for _, o := range d.opt.Origins.List() {
		if only != "" && only != o.Config.Farm {
			continue
		}
		farms = append(farms, o.Config.Farm)
		if ready, _ := o.Health.Ready(); !ready {
			unhealthy = append(unhealthy, o.Config.Farm)
		}
	}
	return farms, unhealthy
}

// listUnavailableFarms returns the farms that are locked, or may be in maintenance.
func (d *Deployer) listUnavailableFarms() (farms []string) {
	for _, o := range d.opt.Origins.List() {
		if o.IsUnavailable() {
			farms = append(farms, o.Config.Farm)
		}
	}
	return farms
}

// narrowView returns the result of buildView as it applies to one deployment. d.mu must be held.
func (d *Deployer) narrowView(v rollout.View, h *deployment, s *node.Snapshot) *rollout.View {
	v.Farms, v.Unhealthy = d.listFarms(h.farm)
	v.Unavailable = d.listUnavailableFarms()
	v.Hung = !slices.ContainsFunc(d.opt.Origins.List(), func(o *health.Origin) bool {
		_, reason := o.Health.Ready()
		return h.covers(o.Config.Farm) && !node.NoAnswer(reason)
	})
	hasRelease := map[string]bool{}
	for _, farm := range v.Farms {
		for i := 0; s.Farm(farm) != nil && i < len(s.Farm(farm).Members); i++ {
			m := s.Farm(farm).Members[i]
			switch version, _ := m.Label(versionLabel); {
			case m.Self:
				v.Version = version
			case m.Node != nil && h.Release != "" && version == h.Release:
				hasRelease[m.Node.ID.String()] = true
			}
		}
	}
	v.Peers = slices.DeleteFunc(slices.Clone(v.Peers), func(p rollout.Peer) bool {
		return p.Silent && slices.Contains(strings.Fields(h.Request.Absent), p.ID)
	})
	for i, p := range v.Peers {
		p.HasRelease = hasRelease[p.ID]
		v.Peers[i] = p.For(v.Farms)
	}
	if !h.SettlingSince().IsZero() {
		v.Older = d.countOlderRequests(h, s)
	}
	if self := d.opt.Self(); h.Step == rollout.Finishing && self != nil {
		d.measureIdleness(h, *self, s, &v)
	} else {
		h.finishingSince = time.Time{}
	}
	return &v
}

// countOlderRequests returns the value for View.Older.
func (d *Deployer) countOlderRequests(h *deployment, s *node.Snapshot) (older int) {
	for _, o := range d.opt.Origins.List() {
		f := s.Farm(o.Config.Farm)
		if !h.covers(o.Config.Farm) || f == nil || f.Self == nil {
			continue
		}
		if !h.markedFor.Equal(h.SettlingSince()) {
			o.Meter.Mark()
		}
		older += max(o.Meter.Marked()-int(f.Self.Live.IdleEventStreams()), 0)
	}
	h.markedFor = h.SettlingSince()
	return older
}

// measureIdleness sets v.IdleAt and v.Connections from this host's last beat. Requests that keep
// arriving, as on the only host, delay the program for v.Silence. That lets another front
// notice the drain.
func (d *Deployer) measureIdleness(h *deployment, self node.Node, s *node.Snapshot, v *rollout.View) {
	older := map[string]int{}
	for _, o := range d.opt.Origins.List() {
		if h.finishingSince.IsZero() && h.covers(o.Config.Farm) {
			o.Meter.Mark()
		}
		older[o.Config.Farm] = o.Meter.Marked()
	}
	h.finishingSince = cmp.Or(h.finishingSince, v.Now)
	if !h.measuredAt.Equal(self.Heard) { // once per beat, because counting connections is expensive
		h.measuredAt = self.Heard
		self.Services = slices.DeleteFunc(slices.Clone(self.Services), func(s node.Service) bool { return !h.covers(s.Farm) })
		if v.Now.Sub(h.finishingSince) > v.Silence {
			for i, service := range self.Services {
				self.Services[i].InFlight, self.Services[i].Arrivals = older[service.Farm], 0
			}
		}
		h.work = d.opt.MeasureWork(&self)
		for _, service := range self.Services {
			if f := s.Farm(service.Farm); f != nil && f.Self != nil {
				h.work.Requests -= int(f.Self.Live.IdleEventStreams())
			}
		}
	}
	if h.work.Connections {
		v.IdleAt, v.Connections = self.Heard, h.work.Requests
	} else if h.work.Requests <= 0 && h.work.Arrivals == 0 {
		v.IdleAt = self.Heard
	}
}

// newDeployPeer describes n for a host that serves the given farms.
func newDeployPeer(n *node.Node, farms []string, now time.Time) rollout.Peer {
	p := rollout.Peer{
		ID: n.ID.String(), Name: human.Printable(n.Name), Addr: n.Addr.String(),
		HasOddName: !human.IsPlainName(n.Name), Left: n.State == node.Leaving,
		Beat: rollout.ParseBeat(n.Deployment), Heard: n.Heard, Silent: n.IsSilent(now),
		Proxies: !n.AnnounceOnly, Drained: n.State != node.Up,
		IsDown: slices.ContainsFunc(n.Services, func(s node.Service) bool { return !s.Ready }),
	}
	p.Rebooting = p.Beat.Rebooting
	for _, farm := range farms {
		if i := slices.IndexFunc(n.Services, func(s node.Service) bool { return s.Farm == farm }); i >= 0 {
			p.Farms = append(p.Farms, farm)
			if !n.Services[i].Ready {
				p.Unhealthy = append(p.Unhealthy, farm)
			}
		}
		hash := node.FarmHash(farm)
		p.Balancer = p.Balancer ||
			slices.ContainsFunc(n.Access, func(d node.AccessDigest) bool { return d.Farm == hash }) ||
			slices.ContainsFunc(n.Traffic, func(t node.Traffic) bool { return t.Farm == farm })
	}
	slices.Sort(p.Farms)
	return p
}

// judgeFunc returns this agent's report about a node that has announced a beat, for the
// Deployment at its beginning.
type judgeFunc func(*node.Node, rollout.Beat) rollout.Report

func (d *Deployer) newJudge(ctx context.Context, s *node.Snapshot) judgeFunc {
	routed := sync.OnceValue(func() []string { return d.opt.RoutedFarms(s) })
	isRouted := func(farm string) bool { return slices.Contains(routed(), farm) }
	return func(n *node.Node, b rollout.Beat) rollout.Report { return d.guard.Judge(ctx, s, n, b, isRouted) }
}

// replyToTokens replies to the tokens of the nodes. It acknowledges the steps that are in effect
// for this agent's requests, which read the snapshot s.
func replyToTokens(s *node.Snapshot, nodes []*node.Node, judge judgeFunc, now time.Time) (all []rollout.Reply) {
	for _, n := range nodes {
		if len(n.Deployment) == 0 || n.IsSilent(now) {
			continue
		}
		beat := rollout.ParseBeat(cmp.Or(s.Node(n.ID), n).Deployment)
		if s.Node(n.ID) == nil && s.Others == nil { // not in the snapshot yet
			continue
		}
		for _, beat.Deployment = range beat.Deployments() {
			if beat.Token != 0 {
				all = append(all, rollout.Reply{
					Report: judge(n, beat), Acked: isStepInEffect(s, n, beat.Deployment, now), Queued: beat.Step.IsQueued(),
				})
			}
		}
	}
	return all
}

// isStepInEffect reports whether this agent has no requests left at a node that is finishing them,
// apart from idle event streams, and no longer avoids a node that is returning.
func isStepInEffect(s *node.Snapshot, n *node.Node, d rollout.Deployment, now time.Time) bool {
	for _, svc := range n.Services {
		m := farmguard.FindMember(s.Farm(svc.Farm), n.ID)
		switch {
		case m == nil || !d.Covers(svc.Farm):
		case d.Step == rollout.Finishing && m.Live.Outstanding() > m.Live.IdleEventStreams(),
			d.Step == rollout.Returning && m.Live.Unreachable(now):
			return false
		}
	}
	return true
}

// Forget removes the matching nodes from the roster, unless the gossip table lists them, and
// describes them. The nodes have only an ID, a name and an address.
func (d *Deployer) Forget(matches func(*node.Node) bool) (forgotten []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	removed := d.roster.Forget(func(peer rollout.Identity) bool {
		id, _ := node.ParseID(peer.ID) // an invalid value matches nothing
		addr, _ := netip.ParseAddrPort(peer.Addr)
		return matches(&node.Node{ID: id, Name: peer.Name, Addr: addr}) &&
			d.opt.Gossip.Find(id, time.Now()) == nil
	})
	for _, peer := range removed {
		forgotten = append(forgotten, fmt.Sprintf("%s (%s)", peer.Name, peer.Addr))
	}
	if len(removed) > 0 {
		d.savedRoster = formatJSON(d.roster.List())
		d.opt.Dir.Save(RosterFile, d.savedRoster)
	}
	return forgotten
}

// Remembered returns the members and fronts of this host's farms, including those that have long been
// silent.
func (d *Deployer) Remembered() []rollout.Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.roster.List()
}
