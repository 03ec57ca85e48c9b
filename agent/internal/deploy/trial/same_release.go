package trial

import (
	"slices"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// The hosts that a rollout has already reached can show that a page works with the release, or how
// often it fails by chance. They cannot excuse a page that has only failed since they got it.

// releaseID identifies what a member has installed within rollout.Probation. All releases with
// the same version count as one.
type releaseID struct{ farm, version string }

// findRelease returns the release of a node's member, or false if it has not been deployed lately.
func findRelease(f *node.Farm, n *node.Node, d rollout.Deployment) (releaseID, bool) {
	if f == nil || d.Verdict == rollout.NoVerdict {
		return releaseID{}, false
	}
	id := releaseID{farm: f.Name}
	if i := slices.IndexFunc(f.Members, func(m *node.Member) bool { return m.Node == n }); i >= 0 {
		id.version = f.Members[i].Version()
	}
	return id, true
}

// addForRelease counts a result of a member that runs a recent release.
func (p *tally) addForRelease(id releaseID, c Counts) {
	if p.byRelease == nil {
		p.byRelease = map[releaseID]Counts{}
	}
	p.byRelease[id] = p.byRelease[id].plus(c)
}

// countSame returns Page.Same for a release that first entered service at the given time.
func (p *tally) countSame(id releaseID, enteredAt time.Time) Counts {
	same := p.byRelease[id]
	switch {
	case p.earlierFailure.IsZero():
	case p.earlierFailure.Before(enteredAt):
		return Counts{} // the page has had a fault of its own
	default: // between two deployments of a slow rollout
		same.Failed++
	}
	return same
}

// hasBrokenWithRelease reports whether the page used to work, and has since only failed, and only on
// hosts that run the release.
func (p *Page) hasBrokenWithRelease() bool {
	return p.Served && p.Same.Failed > 0 && p.Same.answered() == 0 && p.reference().Failed <= p.Same.Failed
}

// withoutSameRelease returns the page without the failures of those hosts.
func (p Page) withoutSameRelease() Page {
	p.Before.Failed, p.Others.Failed = 0, 0
	p.HasFailed, p.WasFailing = false, false
	return p
}
