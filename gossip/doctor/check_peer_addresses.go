package doctor

import (
	"net/netip"
	"slices"

	"backhand/gossip/text/human"
)

func unresolvedHosts(places []Place) (bad []Place) {
	for _, p := range places {
		if p.Error != "" {
			bad = append(bad, p)
		}
	}
	return bad
}

func (f *Facts) checkPeerNames() outcome { return checkNamesResolve(f.PeerPlaces, "gossip.peers") }
func (f *Facts) checkSeedNames() outcome {
	return checkNamesResolve(f.SeedPlaces, "gossip.memberlist.join")
}

// checkNamesResolve checks that every host listed in a setting resolves to an address.
func checkNamesResolve(places []Place, setting string) outcome {
	bad := unresolvedHosts(places)
	switch {
	case len(places) == 0:
		return outcome{}
	case len(bad) > 0:
		return fail("correct the name in the configuration file or in DNS",
			"cannot resolve %s in %s: %s",
			formatListFunc(bad, func(p Place) string { return p.Name }), setting, bad[0].Error).partialIf(len(bad) < len(places))
	}
	return pass("%s in %s %s", human.Plural(len(places), "host"), setting, resolvesOrResolve(len(places)))
}

// checkPeersSendBeats checks that each host in gossip.peers sends beats from some address.
func (f *Facts) checkPeersSendBeats() outcome {
	var unreachable []string
	queried, heard := 0, 0
	for _, p := range f.PeerPlaces {
		if p.Self || len(p.Addrs) == 0 {
			continue
		}
		queried++
		switch {
		case slices.ContainsFunc(p.Addrs, func(a netip.AddrPort) bool { return f.hasLiveNodeAt(a.Addr()) }):
			heard++
		case !slices.ContainsFunc(p.Addrs, func(a netip.AddrPort) bool { return f.beatsArriveFrom(a.Addr()) }):
			unreachable = append(unreachable, p.Name)
		}
	}
	switch {
	case queried == 0:
		return outcome{}
	case heard == 0 && len(unreachable) == 0:
		return outcome{state: Skipped, text: "because beats from these peers arrive but are dropped"}
	case len(unreachable) > 0:
		remedy := "start an agent there with this host in its gossip.peers; if one is running, " +
			"allow UDP to its port in all firewalls on the path"
		if dropped := f.agentDropSummary(); dropped != "" {
			remedy = "the local agent dropped beats during the check, by reason: " + dropped
		}
		return fail(remedy, "no beats from %s", formatList(unreachable)).partialIf(heard > 0)
	}
	return pass("receiving beats from %s in gossip.peers", human.Plural(heard, "host"))
}

// agentDropSummary describes the beats that the local agent dropped during the check, if any.
func (f *Facts) agentDropSummary() string {
	if f.Agent == nil {
		return ""
	}
	return formatDropCounts(f.Agent.Rejected)
}

// hasLiveNodeAt reports whether the doctor or the local agent receives beats from a node at a.
func (f *Facts) hasLiveNodeAt(a netip.Addr) bool {
	for _, n := range f.acceptedPeers(f.Links) {
		if n.From == a || n.Addr.Addr() == a {
			return true
		}
	}
	return f.Agent != nil && slices.ContainsFunc(f.Agent.Nodes, func(k Known) bool {
		return k.Addr.Addr() == a && !k.Left && !k.isSilent()
	})
}

// beatsArriveFrom reports whether beats arrive from a, whether or not they are accepted.
func (f *Facts) beatsArriveFrom(a netip.Addr) bool {
	return slices.ContainsFunc(f.Links, func(l Link) bool {
		s := l.findSource(a)
		return (s != nil && s.clusterBeatCount() > 0) || slices.Contains(l.undeliveredSenders(), a)
	})
}

// checkSeedsReachable reports unreachable memberlist seeds. One reachable seed suffices to join.
func (f *Facts) checkSeedsReachable() outcome {
	var unreachable []string
	reason, open := "", 0
	for _, p := range f.SeedPlaces {
		if p.Self {
			continue
		}
		for _, a := range p.Addrs {
			err, queried := p.Doors[a.String()]
			switch {
			case !queried:
			case err == "":
				open++
			default:
				unreachable, reason = append(unreachable, a.String()), err
			}
		}
	}
	switch {
	case open == 0 && len(unreachable) == 0:
		return outcome{}
	case len(unreachable) > 0:
		return fail("start an agent there; if one is running, "+
			"allow incoming TCP and UDP on that port", "cannot connect to %s: %s", formatList(unreachable), reason).
			downgradeIf(open > 0)
	}
	return pass("%s %s connections", human.Plural(open, "memberlist seed"), acceptsOrAccept(open))
}

// checkMemberlist checks that memberlist has found another node. Only a running agent knows.
func (f *Facts) checkMemberlist() outcome {
	switch {
	case !f.Members:
		return outcome{}
	case f.Agent == nil:
		return notice("start the agent", "cannot check memberlist without a running agent on this host")
	case f.livePeerCount() == 0:
		return fail("add a running node to gossip.memberlist.join, and check the logs of both agents",
			"the agent receives no beats from other nodes")
	}
	return pass("the agent receives beats from %s", human.Plural(f.livePeerCount(), "other node"))
}
