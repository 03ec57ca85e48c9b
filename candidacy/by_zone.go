package candidacy

import (
	"fmt"

	"backhand/gossip/node"
)

func byZone() Spec {
	return Spec{
		Name: "byZone", Usage: "byZone [ZONE]",
		Doc: "Prefers the members in ZONE, by default this host's zone. If any candidate is in " +
			"the zone, the others are dropped. All are kept if none is, or if ZONE is omitted " +
			"and this host has no zone. Set `zone` in `[node]`. Physicals have no zone.",
		Source: ours, Example: "byZone",
		Make: makeByZone,
	}
}

func makeByZone(a *Args) Step {
	named := a.Word("")
	if len(named) > node.MaxZone {
		a.Fail("ZONE is %q, want at most %d bytes", named, node.MaxZone)
	}
	wanted := func(req *Request) string {
		if named == "" && req.Farm != nil {
			return req.Farm.Zone
		}
		return named
	}
	return Step{
		Ahead: Once, prefers: true,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			zone := wanted(req)
			if zone == "" {
				return in
			}
			return prefer(in, func(m *node.Member) bool { return m.Node != nil && m.Node.Zone == zone })
		},
		Note: func(_ *Request, m *node.Member) string {
			if m.Node == nil || m.Node.Zone == "" {
				return "no zone"
			}
			return fmt.Sprintf("zone %q", m.Node.Zone)
		},
		Why: "in another zone",
	}
}
