package agent

import (
	"net"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/probes"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/wire"
)

// clearTextFindings checks the nodes to which this agent routes requests.
func (a *Agent) clearTextFindings(s *node.Snapshot, now time.Time) []finding.Finding {
	if !slices.ContainsFunc(s.Nodes, func(n *node.Node) bool { return node.IsPublicAddr(n.Addr.Addr()) }) {
		return nil
	}
	return findClearText(&a.config.Load().Gossip, probes.Nodes(s, now, a.routedFarmFilter(s)),
		sync.OnceValue(func() []net.Addr {
			local, _ := net.InterfaceAddrs() // after an error, no network counts as local
			return local
		}))
}

func findClearText(g *config.Gossip, members []*node.Member, localNetworks func() []net.Addr) (out []finding.Finding) {
	var agents, webServers []string
	for _, m := range members {
		n := m.Node
		containsNode := func(local net.Addr) bool {
			network, ok := local.(*net.IPNet)
			return ok && network.Contains(n.Addr.Addr().AsSlice())
		}
		switch {
		case g.ClearText, n.TLS, g.TLS && !n.Direct:
		case !node.IsPublicAddr(n.Addr.Addr()), slices.ContainsFunc(localNetworks(), containsNode):
		case n.Direct:
			webServers = append(webServers, n.Name+" at "+n.Addr.String())
		default:
			agents = append(agents, n.Name+" at "+n.Addr.String())
		}
	}
	report := func(names []string, remedy string) {
		if len(names) > 0 {
			slices.Sort(names)
			out = append(out, newFinding(finding.ClearText,
				"requests travel in clear text to public addresses ("+human.ListClauses(names)+")",
				remedy+"; if the network encrypts them, as IPsec does, set tls = false in [gossip]"))
		}
	}
	remedy := "set tls = true in [gossip] on all hosts"
	if g.KeyMode != wire.Enforce {
		remedy = "enforce gossip.keys, and " + remedy
	}
	report(agents, remedy)
	report(webServers, "these nodes only announce a web server, so give them an https:// node.address or a full agent")
	return out
}
