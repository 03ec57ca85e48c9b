package candidacy

import (
	"slices"

	"backhand/gossip/node"
)

// off returns backhand_off, under the name that the book on Apache gives it.
func off() Spec {
	return Spec{
		Name: "off", Usage: "off",
		Doc: "Disables load balancing by keeping only this host. If this host is not a " +
			"candidate, no member is left and the route's `when_empty` applies. By default, that " +
			"still sends the request to the local origin if it is up.",
		Source: builtinsH + " (backhand_off)", Example: "off",
		Make: func(*Args) Step { return Step{Run: keepSelf, Why: "not this host"} },
	}
}

// keepSelf takes self from the candidates rather than from the farm, so that a further attempt does not try it again.
func keepSelf(_ *Request, in []*node.Member) []*node.Member {
	return slices.DeleteFunc(in, func(m *node.Member) bool { return !m.Self })
}

func removeSelf() Spec {
	return Spec{
		Name: "removeSelf", Usage: "removeSelf",
		Doc: "Drops this host from the candidates. Use it on a host that should only forward " +
			"requests.",
		Source: builtinsH, Example: "removeSelf",
		Make: func(*Args) Step { return Step{Ahead: Once, Sifts: true, Run: dropSelf, Why: "is this host"} },
	}
}

func dropSelf(_ *Request, in []*node.Member) []*node.Member {
	return slices.DeleteFunc(in, func(m *node.Member) bool { return m.Self })
}

func addSelf() Spec {
	return Spec{
		Name: "addSelf", Usage: "addSelf",
		Doc: "Appends this host to the candidates if an earlier step dropped it. This host must " +
			"serve the farm, have a healthy origin and not be draining. The farm must not be off " +
			"or down.",
		Source: builtinsH, Example: "addSelf",
		Make: func(*Args) Step { return Step{Run: appendSelf} },
	}
}

func appendSelf(req *Request, in []*node.Member) []*node.Member {
	if req.Farm == nil || req.Farm.Self == nil {
		return in
	}
	self := req.Farm.Self
	isSelf := func(m *node.Member) bool { return m.Self }
	if self.Unfit() != "" || !req.Farm.Standing.Fit() || wasTried(self, req.tried) || slices.ContainsFunc(in, isSelf) {
		return in
	}
	return append(in, self)
}
