package candidacy_test

import (
	"slices"

	"backhand/candidacy"
	"backhand/gossip/node"
)

func byWriter() candidacy.Spec {
	return candidacy.Spec{
		Name: "byWriter", Usage: "byWriter [CPUS]", Example: "byWriter 8",
		Doc: "Sends write requests to hosts with at least CPUS processors (default 4).",
		Make: func(a *candidacy.Args) candidacy.Step {
			cpus := a.Int("CPUS", 4, 1)
			return candidacy.Step{
				Why: "too few CPUs for writes",
				Run: func(req *candidacy.Request, in []*node.Member) []*node.Member {
					if req.Method == "GET" || req.Method == "HEAD" {
						return in
					}
					return slices.DeleteFunc(in, func(m *node.Member) bool {
						return m.Stats().CPUs < cpus
					})
				},
			}
		},
	}
}
