package gossip

import (
	"errors"
	"hash/crc32"
	"net/netip"
	"slices"
	"time"
)

// Unicast stands in for the groups, so it must reach no host that they would not: two clusters may
// share a name and a key. A direct copy of a beat therefore names its sender's groups, and has
// their TTL. Neither limit applies between a host and one that it lists in gossip.peers.

// groupSet describes the groups to which a node sends. It is immutable.
type groupSet struct {
	marks []uint32 // as in node.Node.Groups
	ttl   int      // the highest of any group
}

var errOtherGroup = errors.New("beat is for another group")

// SystemTTL stands for the TTL that the kernel gives to unicast by default.
const SystemTTL = -1

// SetGroups names the multicast and broadcast destinations of the transports. The unicast that
// replaces them then reaches only hosts that share one of them, within their TTL.
func (g *Gossiper) SetGroups(all []Destination) { g.groups.Store(newGroupSet(all)) }

func newGroupSet(all []Destination) *groupSet {
	s := &groupSet{ttl: SystemTTL}
	for _, d := range all {
		s.marks = append(s.marks, crc32.ChecksumIEEE([]byte(d.Addr.String())))
		s.ttl = max(s.ttl, d.reach())
	}
	return s
}

// reach returns the TTL with which unicast travels as far as a datagram for d.
func (d Destination) reach() int {
	switch a := d.Addr.Addr(); {
	case !d.Multicast():
		return 1
	case a.Is6() && multicastScope(a) == 1:
		return 0
	case a.IsLinkLocalMulticast(): // routers never forward it
		return min(d.TTL, 1)
	}
	return d.TTL
}

// excludes reports whether a direct copy that names the given groups is from another cluster. One
// that names none is from a host that lists this one.
func (s *groupSet) excludes(named []uint32) bool {
	isOurs := func(mark uint32) bool { return slices.Contains(s.marks, mark) }
	return len(named) > 0 && !slices.ContainsFunc(named, isOurs)
}

// isListed reports whether a is in gossip.peers.
func isListed(links []*link, a netip.Addr) bool {
	return slices.ContainsFunc(links, func(l *link) bool {
		u, ok := l.Transport.(*Unicast)
		return ok && u.lists(a)
	})
}

// isFromOtherGroup reports whether the current beat is a direct copy from another cluster. If its
// sender has just moved there, it is removed at once, because a silent member may still be used.
func (r *receiver) isFromOtherGroup(from netip.Addr) bool {
	g, n := r.g, &r.beat.Node
	if !g.groups.Load().excludes(n.Groups) {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if isListed(g.links, from) {
		return false
	}
	if e := g.table.nodes[n.ID]; e != nil && e.from == from && e.startsNewSequence(n, time.Now()) {
		g.table.remove(n.ID)
	}
	return true
}

// beatPath returns the path of the current beat. The socket of gossip.peers also receives the
// direct copies if it has the port of a group.
func (r *receiver) beatPath() arrivalPath {
	if named := r.beat.Node.Groups; len(named) > 0 && !r.g.groups.Load().excludes(named) {
		return pathDirect
	}
	return r.path
}
