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
			"and this host has no zone. Set `zone` in `[node]`. Static servers have no zone.",
		Source: sourceBackhand, Example: "byZone",
		Make: makeByZone,
	}
}

func makeByZone(a *Args) Step {
	zoneArg := a.Word("")
	if len(zoneArg) > node.MaxZone {
		a.Fail("ZONE is %q, want at most %d bytes", zoneArg, node.MaxZone)
	}
	wanted := func(req *Request) string {
		if zoneArg == "" && req.Farm != nil {
			return req.Farm.Zone
		}
		return zoneArg
	}
	return Step{
		Ahead: Once, isPreference: true,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			zone := wanted(req)
			if zone == "" {
				return in
			}
			return filterOrKeepAll(in, func(m *node.Member) bool { return m.Node != nil && m.Node.Zone == zone })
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
