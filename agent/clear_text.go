package agent

import (
	"net"
	"slices"
	"sync"
	"time"

	"backhand/agent/internal/health/probes"
	"backhand/agent/internal/report/diagnose"
	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// clearTextFindings checks the nodes to which this agent routes requests.
func (a *Agent) clearTextFindings(s *node.Snapshot, now time.Time) []finding.Finding {
	if !slices.ContainsFunc(s.Nodes, func(n *node.Node) bool { return node.IsPublicAddr(n.Addr.Addr()) }) {
		return nil
	}
	return diagnose.ClearText(&a.config.Load().Gossip, probes.Nodes(s, now, a.routedFarmFilter(s)),
		sync.OnceValue(func() []net.Addr {
			local, _ := net.InterfaceAddrs() // after an error, no network counts as local
			return local
		}))
}
