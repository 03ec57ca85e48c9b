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

	"backhand/agent/internal/rollout"
	"backhand/gossip/node"
)

// WithdrawnReason is the Service.Why of a healthy origin that a deployment announces as down.
const WithdrawnReason = "withdrawn by backhand deploy"

const (
	// minFailures is the number of errors from which a member counts as failing.
	minFailures = 3
	// failureMemory is how long errors count against a member that gets no further requests.
	failureMemory = 2 * time.Minute
	// probationTime is how long after its deployment a failing member stops other deployments.
	probationTime = 10 * time.Minute
	// After a deployment, one error delays the next deployment for up to suspicionTime, and repeated
	// errors for longer. Balancing avoids a member after each error, so evidence comes slowly.
	suspicionTime         = 30 * time.Second
	repeatedSuspicionTime = 2 * time.Minute
)

// Guard holds one agent's evidence. It is safe for concurrent use.
type Guard struct {
	probe  func(context.Context, *node.Member) error
	probes sync.WaitGroup

	mu         sync.Mutex
	deployedAt map[node.ID]time.Time // when each node was last seen installing a release
	contacts   map[string]*contact   // by Member.Key
	isClosed   bool
}

// New returns a Guard that tests connections to members with probe.
func New(probe func(context.Context, *node.Member) error) *Guard {
	return &Guard{probe: probe, deployedAt: map[node.ID]time.Time{}, contacts: map[string]*contact{}}
}

// Observe records the deployments in a snapshot, and discards old evidence.
func (g *Guard) Observe(s *node.Snapshot, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, n := range s.Nodes {
		if rollout.ParseBeat(n.Deployment).Step.IsInstalling() {
			g.deployedAt[n.ID] = now
		}
	}
	maps.DeleteFunc(g.deployedAt, func(_ node.ID, at time.Time) bool { return now.Sub(at) > probationTime })
	maps.DeleteFunc(g.contacts, func(_ string, c *contact) bool { return now.Sub(c.probedAt) > failedProbeTTL })
}

// Judge returns the report about a node that has announced b. isRouted selects the farms to which
// this agent sends requests. It may start probes, which end with ctx.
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
		if host == nil {
			continue
		}
		if n.Direct && n.ID != s.Self && b.Step == rollout.Finishing {
			r.Tunnels += uint32(max(host.Live.Streams(), 0))
		}
		if isOriginDown(host) || !f.Standing.Fit() {
			continue // its clients have nothing to lose
		}
		var objection rollout.Objection
		if !b.WantsDrain {
			var failing *node.Node
			if objection, failing = g.judgeRelease(f, host, now); failing != nil {
				r.Member = rollout.HashID(failing.ID.String())
			}
		}
		if isRouted(f.Name) && f.Others.Candidates == 0 {
			objection = max(objection, g.judgeRemoval(ctx, f, host, b, now))
		}
		if objection > r.Objection {
			r.Objection, r.Farm = objection, uint8(i)
		}
	}
	return r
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

// judgeRelease looks for a member that was just deployed, and fails where host does not.
func (g *Guard) judgeRelease(f *node.Farm, host *node.Member, now time.Time) (o rollout.Objection, failing *node.Node) {
	for _, m := range f.Members {
		if m == host || m.Node == nil || hasLeft(m) || isSilent(m, now) {
			continue
		}
		since, wasDeployed := g.deployedAt[m.Node.ID]
		if !wasDeployed || readBeat(m).Step.IsInstalling() {
			continue
		}
		switch _, excess := m.Live.Failures(host.Live, since); {
		case FailsHomePage(host, m): // host needs a repair more
		case isOriginDown(m) || FailsHomePage(m, host) || excess >= minFailures:
			return rollout.BadRelease, m.Node
		case (excess > 0 || readBeat(m).HomePages.Pending) && now.Sub(since) < suspicionTime,
			excess > 1 && now.Sub(since) < repeatedSuspicionTime:
			o = rollout.Undecided
		}
	}
	return o, nil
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
		case !g.seemsWorking(m, host, now):
		case other.WantsDrain && !b.Step.Drains(): // otherwise that drain has to allow for host
		case other.Step.IsQueued() && b.WantsDrain:
			queued = append(queued, m)
		case other.Step.IsQueued() && b.Step.IsQueued() && other.MayPrecede(m.Node.ID.String(), b, host.Node.ID.String()):
		default:
			staying = append(staying, m)
		}
	}
	if isSole {
		return rollout.SoleMember
	}
	if readBeat(host).HomePages.Pending {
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
		return !isRemoved(m) || m.Unfit() != ""
	})
	if len(removed) == 0 || !f.Standing.Fit() || f.Others.Candidates > 0 {
		return false
	}
	g.mu.Lock()
	staying := slices.DeleteFunc(slices.Clone(f.Members), func(m *node.Member) bool {
		return isRemoved(m) || slices.ContainsFunc(removed, func(r *node.Member) bool {
			return !g.seemsWorking(m, r, time.Now())
		})
	})
	g.mu.Unlock()
	return !g.reachesAny(ctx, staying) && g.reachesAny(ctx, removed)
}

// seemsWorking reports whether beats and requests suggest that m can replace the other member. If
// both fail in the same way, it can, so that a broken farm can be repaired.
func (g *Guard) seemsWorking(m, other *node.Member, now time.Time) bool {
	return m.Unfit() == "" && !isSilent(m, now) && !FailsHomePage(m, other) &&
		(!g.failsPages(m, now) || g.failsPages(other, now))
}

// FailsHomePage reports whether the home page fails at m but not at the other member. Some
// applications have none.
func FailsHomePage(m, other *node.Member) bool {
	fails := func(m *node.Member) bool {
		bits := readBeat(m).HomePages.Failing
		return bits != 0 &&
			bits>>uint(slices.IndexFunc(m.Node.Services, func(s node.Service) bool { return s.Farm == m.Farm }))&1 != 0
	}
	return fails(m) && !fails(other) && !readBeat(other).HomePages.Pending
}

// readBeat returns the zero value for a static server.
func readBeat(m *node.Member) rollout.Beat {
	if m.Node == nil {
		return rollout.Beat{}
	}
	return rollout.ParseBeat(m.Node.Deployment)
}

func (g *Guard) failsPages(m *node.Member, now time.Time) bool {
	since := now.Add(-failureMemory)
	if m.Node != nil && g.deployedAt[m.Node.ID].After(since) {
		since = g.deployedAt[m.Node.ID]
	}
	pages, _ := m.Live.Failures(m.Live, since)
	return pages >= minFailures
}

func isOriginDown(m *node.Member) bool { return !m.Service.Ready && m.Service.Why != WithdrawnReason }

func hasLeft(m *node.Member) bool { return m.Node != nil && m.Node.State == node.Leaving }

func isSilent(m *node.Member, now time.Time) bool {
	return m.Node != nil && m.Age(now) > m.Node.Beats(node.SilentBeats)
}
