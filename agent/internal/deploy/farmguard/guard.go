// Package farmguard decides whether a member may leave its farm, from the point of view of one
// agent: by the beats that it receives, the connections that it can open, and the results of its
// requests. Package rollout carries the decision to the member.
package farmguard

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// IsDown reports whether the origin fails its health check.
func IsDown(s *node.Service) bool {
	return !s.Ready && s.Why != node.ReasonDrained && s.Why != node.ReasonWithdrawn && s.Why != node.ReasonFailedDeployment
}

// Guard holds one agent's evidence. It is safe for concurrent use.
type Guard struct {
	probe  func(context.Context, *node.Member) error
	probes sync.WaitGroup

	mu          sync.Mutex
	deployments map[string]deployment // by Member.Key
	contacts    map[string]*contact   // by Member.Key
	isClosed    bool
}

// New returns a Guard that tests connections to members with probe.
func New(probe func(context.Context, *node.Member) error) *Guard {
	return &Guard{probe: probe, deployments: map[string]deployment{}, contacts: map[string]*contact{}}
}

// Observe records the deployments in a snapshot, and discards old evidence.
func (g *Guard) Observe(s *node.Snapshot, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.recordDeployments(s, now)
	maps.DeleteFunc(g.contacts, func(_ string, c *contact) bool { return now.Sub(c.probedAt) > failedProbeTTL })
}

// Judge returns the report about b.Deployment, which n has announced. isRouted selects the farms to
// which this agent sends requests. It may start probes, which end with ctx.
func (g *Guard) Judge(
	ctx context.Context, s *node.Snapshot, n *node.Node, b rollout.Beat, isRouted func(farm string) bool,
) rollout.Report {
	g.mu.Lock()
	defer g.mu.Unlock()
	r, now := rollout.Report{Token: b.Token}, time.Now()
	if !b.IsAboutToLeave() {
		return r
	}
	for i, svc := range n.Services {
		f := s.Farm(svc.Farm)
		host := FindMember(f, n.ID)
		if host == nil || !b.Covers(svc.Farm) {
			continue
		}
		if n.AnnounceOnly && n.ID != s.Self && b.Step == rollout.Finishing {
			r.Tunnels += uint32(max(host.Live.Streams(), 0))
		}
		if (isOriginDown(host) && !IsAvailable(f, host, now)) || !f.Standing.Fit() {
			continue // its clients have nothing to lose
		}
		if !b.WantsDrain && !isOriginDown(host) && b.Verdict != rollout.Bad {
			if objection, m := g.judgeReleases(f, host, b.Step, now); objection > r.Objection {
				r.Objection = objection
				r.Farm = uint8(i)
				r.Member = rollout.HashID(m.Node.ID.String())
			}
		}
		if isRouted(f.Name) && f.Others.Candidates == 0 && (b.WantsDrain || !b.InPlace) {
			if objection := g.judgeRemoval(ctx, f, host, b, now); objection > r.Objection {
				r.Objection = objection
				r.Farm = uint8(i)
				r.Member = 0
			}
		}
	}
	if r.Objection == rollout.NoObjection {
		r.Objection = judgeOutage(s, n, b.Deployment, now)
	}
	return r
}

// judgeOutage tells a node whose origins are all down whether its farms still serve clients.
func judgeOutage(s *node.Snapshot, n *node.Node, d rollout.Deployment, now time.Time) rollout.Objection {
	services := slices.DeleteFunc(slices.Clone(n.Services), func(svc node.Service) bool { return !d.Covers(svc.Farm) })
	for _, svc := range services {
		if host := FindMember(s.Farm(svc.Farm), n.ID); host == nil || !isOriginDown(host) {
			return rollout.NoObjection
		}
	}
	result := rollout.FarmDown
	for _, svc := range services {
		f := s.Farm(svc.Farm)
		for _, m := range f.Members {
			h := m.Health(now)
			switch isDraining := m.IsDraining() || hasLeft(m); {
			case IsAvailable(f, m, now) || f.Others.Candidates > 0:
				return rollout.FarmServes
			case isDraining && m.Node.ID == n.ID && !h.AllPages, !isDraining && h.State == node.HealthUnknown:
				result = rollout.NoObjection
			}
		}
	}
	return result
}

// IsAvailable reports whether m is in service and this agent can send it requests. A last resort
// must have served some.
func IsAvailable(f *node.Farm, m *node.Member, now time.Time) bool {
	h := m.Health(now)
	if h.LastResort {
		return h.State == node.HealthWorking
	}
	return f.Standing.Fit() && m.Unfit() == "" && !h.Has(node.FaultSilent|node.FaultUnreachable)
}

// FindMember returns the node's member in f, or nil. f may be nil.
func FindMember(f *node.Farm, id node.ID) *node.Member {
	for i := 0; f != nil && i < len(f.Members); i++ {
		if m := f.Members[i]; m.Node != nil && m.Node.ID == id {
			return m
		}
	}
	return nil
}

// judgeRemoval objects if host works, and no other working member stays in service.
func (g *Guard) judgeRemoval(
	ctx context.Context, f *node.Farm, host *node.Member, b rollout.Beat, now time.Time,
) rollout.Objection {
	var staying, queued []*node.Member
	isSole := true
	for _, m := range f.Members {
		if m == host || hasLeft(m) {
			continue
		}
		other := readBeat(m)
		isSole = isSole && m.Node == nil && !b.WantsDrain // a deployment counts only agents
		switch {
		case !g.canReplace(m, host, !b.WantsDrain, now):
		case other.WantsDrain && !b.Step.Drains(): // otherwise that drain has to allow for host
		case other.InPlace:
			staying = append(staying, m)
		case other.Step.IsQueued() && b.WantsDrain:
			queued = append(queued, m)
		case other.Step.IsQueued() && b.Step.IsQueued() && other.MayPrecede(m.Node.ID.String(), b.Deployment, host.Node.ID.String()):
		default:
			staying = append(staying, m)
		}
	}
	switch {
	case isSole && isOriginDown(host) && !b.WantsDrain: // there is no other way to repair it
		return rollout.NoObjection
	case isSole:
		return rollout.SoleMember
	case readBeat(host).HomePages.Pending:
		return rollout.Undecided
	}
	// Of two members that wait for their turns, one stays in service.
	switch max(g.reach(ctx, staying, 1, now), g.reach(ctx, queued, 2, now)) {
	case reachable:
		return rollout.NoObjection
	case unknown:
		return rollout.Undecided
	}
	switch g.reach(ctx, []*node.Member{host}, 1, now) {
	case reachable:
		return rollout.LastMember
	case unknown:
		return rollout.Undecided
	}
	return rollout.NoObjection
}

// WouldEmpty reports whether some of the members that isRemoved selects work, and no other member
// of the farm does. It waits for probes.
func (g *Guard) WouldEmpty(ctx context.Context, f *node.Farm, isRemoved func(*node.Member) bool) bool {
	removed := slices.DeleteFunc(slices.Clone(f.Members), func(m *node.Member) bool {
		return !isRemoved(m) || (m.Unfit() != "" && !IsAvailable(f, m, time.Now()))
	})
	if len(removed) == 0 || !f.Standing.Fit() || f.Others.Candidates > 0 {
		return false
	}
	g.mu.Lock()
	staying := slices.DeleteFunc(slices.Clone(f.Members), func(m *node.Member) bool {
		return isRemoved(m) || slices.ContainsFunc(removed, func(r *node.Member) bool {
			return !g.canReplace(m, r, false, time.Now())
		})
	})
	g.mu.Unlock()
	return !g.reachesAny(ctx, staying) && g.reachesAny(ctx, removed)
}

// canReplace reports whether m works at least as well as host, apart from its reachability. If both
// fail alike, it does, so that a broken farm can be repaired.
func (g *Guard) canReplace(m, host *node.Member, isDeployment bool, now time.Time) bool {
	isQueued := isDeployment && readBeat(m).Step.IsQueued()
	switch h := m.Health(now); {
	case h.LastResort:
		return h.State != node.HealthFailing && host.Health(now).LastResort
	case m.Unfit() != "" || h.Has(node.FaultSilent) || FailsOwnRequests(m, host, now):
		return false
	case isQueued && g.hasRelease(host, m):
		return true // fronts may disagree about which of them needs the rollback more
	case h.AllPages && !isQueued && !(isDeployment && g.isOnProbation(m, now)):
		return host.Health(now).AllPages // m is no part of a rollout that this could block
	}
	return rankDamage(m, host, isDeployment, now) <= rankDamage(host, m, isDeployment, now)
}

// rankDamage returns 0 if m serves all requests that the other member serves, 1 if it fails some of
// them, and 2 if it fails all pages.
func rankDamage(m, other *node.Member, isDeployment bool, now time.Time) int {
	h := m.Health(now)
	_, excess := m.Live.Failures(other.Live, now.Add(-rollout.Probation))
	fails, rejects := h.Has(node.FaultErrors|node.FaultHangs) && excess > 0, h.Has(node.FaultRejections)
	switch {
	case h.AllPages && (fails || rejects):
		return 2
	case fails && excess >= minFailures, rejects && !isDeployment: // releases add and remove pages
		return 1
	}
	return 0
}

// FailsOwnRequests reports whether m fails the requests of its own agent, for the home page or for
// most of check_pages, and the other member does not.
func FailsOwnRequests(m, other *node.Member, now time.Time) bool {
	failsChecks := func(h node.Health) bool { return h.FailsMostChecks && h.FailsAlone }
	return failsHomePage(m, other) || (failsChecks(m.Health(now)) && !failsChecks(other.Health(now)))
}

// failsHomePage reports whether the home page fails at m but not at the other member. Some
// applications have none.
func failsHomePage(m, other *node.Member) bool {
	fails := func(m *node.Member) bool {
		bits := readBeat(m).HomePages.Failing
		return bits != 0 &&
			bits>>uint(slices.IndexFunc(m.Node.Services, func(s node.Service) bool { return s.Farm == m.Farm }))&1 != 0
	}
	return fails(m) && !fails(other) && !readBeat(other).HomePages.Pending
}

// readBeat returns the member's beat for its farm, or the zero value for a static server.
func readBeat(m *node.Member) rollout.Beat {
	if m.Node == nil {
		return rollout.Beat{}
	}
	return rollout.ParseBeat(m.Node.Deployment).For(m.Farm)
}

func isOriginDown(m *node.Member) bool { return IsDown(m.Service) }

func hasLeft(m *node.Member) bool { return m.Node != nil && m.Node.State == node.Leaving }
