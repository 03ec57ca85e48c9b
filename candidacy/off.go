package candidacy

import (
	"slices"

	"backhand/gossip/node"
)

// off is mod_backhand's backhand_off, under the name used in "Apache: The Definitive Guide".
func off() Spec {
	return Spec{
		Name: "off", Usage: "off",
		Doc: "Disables load balancing by keeping only this host. If this host is not a " +
			"candidate, no member is left and the route's `when_empty` applies. By default, that " +
			"still sends the request to the local origin if it is up.",
		Source: sourceBuiltinsH + " (backhand_off)", Example: "off",
		Make: func(*Args) Step { return Step{Run: keepSelf, Why: "not this host", staysLocal: true} },
	}
}

// keepSelf filters the candidates instead of using Farm.Self, so that a retry skips this host.
func keepSelf(_ *Request, in []*node.Member) []*node.Member {
	return slices.DeleteFunc(in, func(m *node.Member) bool { return !m.Self })
}
