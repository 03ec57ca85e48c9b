package diagnose

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/wire"
)

// NoPeers reports that gossip has a destination besides this host, but no other agent is
// known. That is no fault if this host can be the whole site, and nothing says that there are
// others. remembersPeers means that it has heard some before.
func NoPeers(cfg *config.Config, s *node.Snapshot, running time.Duration, remembersPeers bool) []finding.Finding {
	g := &cfg.Gossip
	self := netip.AddrPortFrom(cfg.Node.Address.Addr(), g.Listen.Port())
	isOtherHost := func(p gossip.Peer) bool { return p.String() != self.String() }
	namesPeers := g.Memberlist != nil || slices.ContainsFunc(g.Peers, isOtherHost)
	if len(g.Send) == 0 && !namesPeers {
		return nil
	}
	if running < node.Beats(g.Interval, 3) || s.Others != nil || slices.ContainsFunc(s.Nodes, func(n *node.Node) bool { return n.ID != s.Self }) {
		return nil
	}
	where := "cluster, gossip.accept and gossip.keys"
	if g.Memberlist != nil {
		where = "join of [gossip.memberlist], " + where
	}
	steps := "compare " + where + " on both hosts, and run backhand doctor"
	expectsPeers := namesPeers || remembersPeers || len(cfg.Addresses.Shared) > 0
	if !expectsPeers && len(cfg.Route) > 0 && len(cfg.Serve) > 0 {
		return []finding.Finding{newFinding(finding.OnlyHost, "this is the only host", "if another has an agent, "+steps)}
	}
	return []finding.Finding{newFinding(finding.Nobody, "no beats from other agents are received", "if one is running, "+steps)}
}

// DuplicateNames reports live nodes that share a name, which makes the name ambiguous.
func DuplicateNames(s *node.Snapshot, now time.Time) (out []finding.Finding) {
	byName := map[string][]string{}
	for _, n := range s.Nodes {
		if cluster.IsAlive(s, n, now) {
			byName[n.Name] = append(byName[n.Name], n.Addr.String())
		}
	}
	for name, at := range byName {
		if len(at) > 1 {
			slices.Sort(at)
			problem := fmt.Sprintf("%d nodes have the name %q (%s), so cookies, logs and commands cannot "+
				"tell them apart", len(at), name, strings.Join(at[:min(len(at), 8)], ", "))
			out = append(out, newFinding(finding.Name, problem, "give each a unique node.name or host name"))
		}
	}
	slices.SortFunc(out, func(a, b finding.Finding) int { return strings.Compare(a.Text, b.Text) })
	return out
}

// StaleMetrics reports peers that announce outdated host metrics.
func StaleMetrics(s *node.Snapshot, now time.Time) []finding.Finding {
	var names []string
	for _, n := range s.Nodes {
		if n.ID != s.Self && cluster.IsAlive(s, n, now) && n.Stats.Stale > n.Beats(node.SilentBeats) {
			names = append(names, fmt.Sprintf("%s for %v", n.Name, n.Stats.Stale.Round(time.Second)))
		}
	}
	if names == nil {
		return nil
	}
	problem := fmt.Sprintf("some hosts announce stale load metrics (%s)", human.ListClauses(names))
	return []finding.Finding{newFinding(finding.Figures, problem, "run backhand status on them to see why")}
}

func ClearText(g *config.Gossip, members []*node.Member, localNetworks func() []net.Addr) (out []finding.Finding) {
	var agents, webServers []string
	for _, m := range members {
		n := m.Node
		containsNode := func(local net.Addr) bool {
			network, ok := local.(*net.IPNet)
			return ok && network.Contains(n.Addr.Addr().AsSlice())
		}
		switch {
		case g.ClearText, n.TLS, g.TLS && !n.AnnounceOnly:
		case !node.IsPublicAddr(n.Addr.Addr()), slices.ContainsFunc(localNetworks(), containsNode):
		case n.AnnounceOnly:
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
