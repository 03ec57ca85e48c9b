package doctor

import (
	"net/netip"
	"slices"

	"backhand/gossip"
	"backhand/gossip/node"
)

const natRemedy = "agents must reach each other at their own addresses: connect the hosts by a " +
	`private network or WireGuard (see "Hosts behind NAT" in cluster.md)`

// checkNAT names address translation as the cause of other failures. It reports nothing in a
// working cluster, because some networks route between private and public addresses.
func (f *Facts) checkNAT() outcome {
	for i := range f.Links {
		for _, s := range f.Links[i].Sources {
			for _, n := range s.Nodes {
				if node.IsPublicAddr(s.From) && isPrivateAddr(n.Addr.Addr()) && !f.isOnLocalNetwork(n.Addr.Addr()) &&
					!f.acceptsAnnouncedAddr(n) {
					return fail(natRemedy, "%v is probably behind NAT: its beats come from a public "+
						"address, but announce the private address %v", n, n.Addr.Addr())
				}
			}
		}
	}
	var public []string
	for _, p := range slices.Concat(f.PeerPlaces, f.SeedPlaces) {
		if !p.Self && slices.ContainsFunc(p.Addrs, func(a netip.AddrPort) bool { return node.IsPublicAddr(a.Addr()) }) {
			public = append(public, p.Name)
		}
	}
	if len(public) == 0 {
		return outcome{}
	}
	beats := f.checkPeersSendBeats().state
	lacksBeats := beats == Fail || beats == Skipped || f.checkMemberlist().state == Fail
	isListed := slices.ContainsFunc(f.Answers, func(a Answer) bool { return a.Lists })
	dropsAddress := f.Agent != nil && slices.ContainsFunc(f.Agent.Rejected, func(c Count) bool {
		return c.Name == gossip.DropAddress.String() && c.N > 0
	})
	switch {
	case isPrivateAddr(f.Address.Addr()) && !f.hasPublicAddr() && !isListed &&
		(lacksBeats || f.checkPeersReceiveBeats().state == Fail || (f.hasFailedQuery() && f.checkRequests().state == Fail)):
		return fail(natRemedy, "this host is probably behind NAT: it announces the private address "+
			"%v to peers with public addresses (%s)", f.Address.Addr(), formatList(public))
	case lacksBeats && dropsAddress:
		return fail(natRemedy, "a peer is probably behind NAT: its beats arrive, but announce "+
			"another address, which is outside gossip.accept")
	}
	return outcome{}
}

func isPrivateAddr(a netip.Addr) bool { return a.IsGlobalUnicast() && !node.IsPublicAddr(a) }

func (f *Facts) hasFailedQuery() bool {
	return slices.ContainsFunc(f.Answers, func(a Answer) bool { return a.Error != "" })
}

// hasPublicAddr reports whether an interface has a public address of node.address's IP version.
func (f *Facts) hasPublicAddr() bool {
	return f.hasInterfaceAddr(func(p netip.Prefix) bool {
		return node.IsPublicAddr(p.Addr()) && p.Addr().Is4() == f.Address.Addr().Is4()
	})
}

func (f *Facts) isOnLocalNetwork(a netip.Addr) bool {
	return f.hasInterfaceAddr(func(p netip.Prefix) bool { return p.Contains(a) })
}

func (f *Facts) hasInterfaceAddr(matches func(netip.Prefix) bool) bool {
	return slices.ContainsFunc(f.Interfaces, func(i Interface) bool { return slices.ContainsFunc(i.Addrs, matches) })
}
