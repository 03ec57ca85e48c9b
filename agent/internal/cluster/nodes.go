package cluster

import (
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// IsAlive reports whether n is live, or is the node that has taken s.
func IsAlive(s *node.Snapshot, n *node.Node, now time.Time) bool {
	return n.ID == s.Self || IsLive(n, now)
}

// FindLiveNode returns the name of the live node that has addr, or "".
func FindLiveNode(s *node.Snapshot, addr netip.Addr) string {
	for _, n := range s.Nodes {
		if HasAddress(n, addr) && IsAlive(s, n, time.Now()) {
			return n.Name
		}
	}
	return ""
}

// HasAddress reports whether n announces addr, or sends its beats from there.
func HasAddress(n *node.Node, addr netip.Addr) bool {
	return n.Addr.Addr() == addr || n.From.Unmap() == addr
}

// IsDeliberatelyOut reports whether an unavailable member was taken out of service on purpose. The
// farm's state takes precedence over the member's.
func IsDeliberatelyOut(f *node.Farm, m *node.Member) bool {
	switch {
	case f.Standing.Reason() != "":
		return f.Standing.Off || f.Standing.Drain
	case m.Node != nil:
		return m.IsDraining() || m.Node.State == node.Leaving
	}
	return m.Physical != nil && (m.Physical.Standing.Off || m.Physical.Standing.Drain)
}
