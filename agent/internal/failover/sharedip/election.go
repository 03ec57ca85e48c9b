package sharedip

import (
	"cmp"
	"net/netip"
	"slices"

	"backhand/gossip/node"
)

// allClaims returns every claim, this host's first.
func (n *ClusterView) allClaims() []Claim { return append([]Claim{n.Self}, n.Peers...) }

func (n *ClusterView) peerHolds(a netip.Addr) bool {
	return slices.ContainsFunc(n.Peers, func(c Claim) bool { return c.holds(a) })
}

func (n *ClusterView) peerWants(a netip.Addr) bool {
	return slices.ContainsFunc(n.Peers, func(c Claim) bool { return c.wants(a) })
}

// shouldChallenge reports whether this host could serve at a, while a peer that holds it cannot.
func (n *ClusterView) shouldChallenge(a netip.Addr) bool {
	return n.Self.wants(a) && !n.Self.CannotServe &&
		slices.ContainsFunc(n.Peers, func(c Claim) bool { return c.holds(a) && c.CannotServe })
}

// queuePositions returns, for each free address that this host wants, how many hosts precede it.
func (n *ClusterView) queuePositions() map[netip.Addr]int {
	positions, due := map[netip.Addr]int{}, map[node.ID]int{}
	for _, a := range slices.SortedFunc(slices.Values(n.Shared), netip.Addr.Compare) {
		queue := slices.DeleteFunc(n.allClaims(), func(c Claim) bool { return !c.wants(a) })
		if len(queue) == 0 || n.Self.holds(a) || n.peerHolds(a) {
			continue
		}
		slices.SortFunc(queue, func(x, y Claim) int {
			return cmp.Or(cmp.Compare(x.Will, y.Will), cmp.Compare(len(x.Holds)+due[x.ID], len(y.Holds)+due[y.ID]), byID(x, y))
		})
		due[queue[0].ID]++
		if i := slices.IndexFunc(queue, func(c Claim) bool { return c.ID == n.Self.ID }); i >= 0 {
			positions[a] = i
		}
	}
	return positions
}

// outranked reports whether a peer also holds a and has priority.
func (n *ClusterView) outranked(a netip.Addr) bool {
	return slices.ContainsFunc(n.Peers, func(p Claim) bool {
		return p.holds(a) && cmp.Or(cmp.Compare(p.Will, n.Self.Will), cmp.Compare(n.Self.Hears, p.Hears), byID(p, n.Self)) < 0
	})
}

// hasReadierPeer reports whether a peer with better readiness wants a.
func (n *ClusterView) hasReadierPeer(a netip.Addr) bool {
	return slices.ContainsFunc(n.Peers, func(p Claim) bool { return p.wants(a) && p.Will < n.Self.Will })
}

// isUnbalanced reports whether an equally ready peer wants a and holds at least two addresses fewer
// than this host.
func (n *ClusterView) isUnbalanced(a netip.Addr) bool {
	return slices.ContainsFunc(n.Peers, func(p Claim) bool {
		return p.wants(a) && p.Will == n.Self.Will && len(p.Holds)+2 <= len(n.Self.Holds)
	})
}
