package candidacy

import (
	"slices"

	"backhand/gossip/node"
)

func removeSelf() Spec {
	return Spec{
		Name: "removeSelf", Usage: "removeSelf",
		Doc: "Drops this host from the candidates. Use it on a host that should only forward " +
			"requests.",
		Source: sourceBuiltinsH, Example: "removeSelf",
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
		Source: sourceBuiltinsH, Example: "addSelf",
		Make: func(*Args) Step { return Step{Run: appendSelf, addsSelf: true} },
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
