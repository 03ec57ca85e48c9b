package agent

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/status"
)

// maxShownAddresses limits the shared addresses that a host shows only because others hold them.
const maxShownAddresses = 64

// listHolders returns the configured addresses and those that any node holds, in order.
func (s *sharedAddresses) listHolders(now time.Time) (list []status.SharedAddress) {
	holders := s.claims.Holders(now)
	addrs := slices.SortedFunc(maps.Keys(holders), netip.Addr.Compare)
	addrs = append(addrs[:min(len(addrs), maxShownAddresses)], s.agent.config.Load().Addresses.Shared...)
	slices.SortFunc(addrs, netip.Addr.Compare)
	for _, addr := range slices.Compact(addrs) {
		list = append(list, status.SharedAddress{Address: addr.String(), Holders: s.nodeNames(holders[addr])})
	}
	return list
}

func (s *sharedAddresses) nodeNames(ids []node.ID) []string {
	nodes, names := s.agent.snapshot.Load().Nodes, make([]string, len(ids))
	for i, id := range ids {
		names[i] = id.Short()
		if at := slices.IndexFunc(nodes, func(n *node.Node) bool { return n.ID == id }); at >= 0 {
			names[i] = nodes[at].Name
		}
	}
	slices.Sort(names)
	return names
}

func (s *sharedAddresses) AddStatus(info *status.Info, now time.Time) {
	info.SharedAddresses = s.listHolders(now)
}

// recordMoves adds an event for each configured address that has a new sole holder.
func (s *sharedAddresses) recordMoves(now time.Time) {
	holders, last := s.claims.Holders(now), map[netip.Addr][]node.ID{}
	for _, addr := range s.agent.config.Load().Addresses.Shared {
		from, to := s.lastHolders[addr], holders[addr]
		last[addr] = from
		if len(to) != 1 {
			continue
		}
		last[addr] = to
		if from != nil && from[0] != to[0] {
			s.agent.metrics.History().Add(status.Event{
				Member: s.nodeNames(to)[0], State: "address",
				Why: "took over " + addr.String() + " from " + s.nodeNames(from)[0],
			})
		}
	}
	s.lastHolders = last
}
