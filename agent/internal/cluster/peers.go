// Package cluster lets an agent ask its peers, and share tables of operator decisions with them.
//
// These invariants hold:
//
//   - [Ask] yields exactly one reply for each peer, within its timeout.
//   - The reason for a missing answer is a typed error. Callers word it, and never match its text.
//   - A silent peer is asked too, but only briefly, because only its beats may be lost.
//   - Calls need enforced keys. Without them, commands and tables apply to one host.
package cluster

import (
	"cmp"
	"slices"
	"time"

	"backhand/agent/internal/cluster/channel"
	"backhand/gossip/node"
)

// Peers gives access to the other agents. All fields are required.
type Peers struct {
	Channel *channel.Channel
	// Matching returns the known peers for which match is true.
	Matching func(match func(*node.Node) bool) []*node.Node
}

// Callable returns the peers that accept calls, the busiest fronts first.
func (p Peers) Callable() []*node.Node {
	all := p.Matching(IsCallable)
	slices.SortFunc(all, func(a, b *node.Node) int { return cmp.Compare(b.Stats.Dispatched, a.Stats.Dispatched) })
	return all
}

// Handle registers the answer to a type of [Question] that any authenticated peer may ask.
func Handle[In, Out any](p Peers, messageType string, answer func(In) (Out, error)) {
	channel.Handle(p.Channel, messageType, func(*node.Node) error { return nil },
		func(_ *node.Node, in In) (Out, error) { return answer(in) })
}

// IsLive reports whether a peer is neither silent nor leaving.
func IsLive(n *node.Node, now time.Time) bool {
	return !n.IsSilent(now) && n.State != node.Leaving
}

// IsCallable reports whether an agent listens on the node's address.
func IsCallable(n *node.Node) bool { return !n.AnnounceOnly && !n.Untrusted }

// MayBeLoadBalancer reports whether a node serves no farm itself, or passes requests to others.
func MayBeLoadBalancer(n *node.Node) bool {
	isOtherFarm := func(d node.AccessDigest) bool {
		return !slices.ContainsFunc(n.Services, func(s node.Service) bool { return node.FarmHash(s.Farm) == d.Farm })
	}
	return len(n.Services) == 0 || n.Stats.Dispatched > 0 || slices.ContainsFunc(n.Access, isOtherFarm)
}

// IsFront reports whether a node has routes for clients, as far as its beats tell.
func IsFront(n *node.Node) bool {
	return IsCallable(n) && (len(n.RouteDigests) > 0 || MayBeLoadBalancer(n))
}
