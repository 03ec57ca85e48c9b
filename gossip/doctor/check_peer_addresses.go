package doctor

import (
	"net/netip"
	"slices"
)

// unresolved returns the places that have no address.
func unresolved(places []Place) (bad []Place) {
	for _, p := range places {
		if p.Error != "" {
			bad = append(bad, p)
		}
	}
	return bad
}

func (f *Facts) peerNames() finding { return names(f.PeerPlaces, "gossip.peers") }
func (f *Facts) seedNames() finding { return names(f.SeedPlaces, "gossip.memberlist.join") }

// names is about places that have no address.
func names(places []Place, where string) finding {
	bad := unresolved(places)
	switch {
	case len(places) == 0:
		return finding{}
	case len(bad) > 0:
		return fail("correct the name in the configuration file or in DNS",
			"cannot resolve %s in %s: %s",
			each(bad, func(p Place) string { return p.Name }), where, bad[0].Error).within(len(bad) < len(places))
	}
	return ok("%s in %s %s", count(len(places), "host"), where, hasAddress(len(places)))
}

// peerAnswers is about a node at each place of gossip.peers. Any one of its addresses will do.
func (f *Facts) peerAnswers() finding {
	var mute []string
	asked, heard := 0, 0
	for _, p := range f.PeerPlaces {
		if p.Self || len(p.Addrs) == 0 {
			continue
		}
		asked++
		switch {
		case slices.ContainsFunc(p.Addrs, func(a netip.AddrPort) bool { return f.heardAt(a.Addr()) }):
			heard++
		case !slices.ContainsFunc(p.Addrs, func(a netip.AddrPort) bool { return f.comesFrom(a.Addr()) }):
			mute = append(mute, p.Name)
		}
	}
	switch {
	case asked == 0:
		return finding{}
	case heard == 0 && len(mute) == 0:
		return finding{state: Skipped, text: "because beats from these peers arrive but are dropped"}
	case len(mute) > 0:
		do := "start an agent there with this host in its gossip.peers; if one is running, " +
			"allow UDP to its port in all firewalls on the path"
		if dropped := f.droppedByAgent(); dropped != "" {
			do = "the local agent dropped beats during the check, by reason: " + dropped
		}
		return fail(do, "no beats from %s", list(mute)).within(heard > 0)
	}
	return ok("receiving beats from %s in gossip.peers", count(heard, "host"))
}

// droppedByAgent says which beats the agent of this host has not taken while the doctor listened; "" if there were none.
func (f *Facts) droppedByAgent() string {
	if f.Agent == nil {
		return ""
	}
	return dropped(f.Agent.Rejected)
}

// heardAt reports whether a node is heard that is at that address, by the doctor or by the agent of this host.
func (f *Facts) heardAt(a netip.Addr) bool {
	for _, n := range f.peersOf(f.Links) {
		if n.From == a || n.Addr.Addr() == a {
			return true
		}
	}
	return f.Agent != nil && slices.ContainsFunc(f.Agent.Nodes, func(k Known) bool {
		return k.Addr.Addr() == a && !k.Left && !k.silent()
	})
}

// comesFrom reports whether beats come from that address, be they taken or not.
func (f *Facts) comesFrom(a netip.Addr) bool {
	return slices.ContainsFunc(f.Links, func(l Link) bool {
		s := l.source(a)
		return s != nil && s.ours() > 0 || slices.Contains(l.lost(), a)
	})
}

// seedAnswers is about seeds at which nothing listens. One that answers is enough to join by.
func (f *Facts) seedAnswers() finding {
	var mute []string
	why, open := "", 0
	for _, p := range f.SeedPlaces {
		if p.Self {
			continue
		}
		for _, a := range p.Addrs {
			err, asked := p.Doors[a.String()]
			switch {
			case !asked:
			case err == "":
				open++
			default:
				mute, why = append(mute, a.String()), err
			}
		}
	}
	switch {
	case open == 0 && len(mute) == 0:
		return finding{}
	case len(mute) > 0:
		return fail("start an agent there; if one is running, "+
			"allow incoming TCP and UDP on that port", "cannot connect to %s: %s", list(mute), why).
			orNote(open > 0)
	}
	return ok("%s %s connections", count(open, "memberlist seed"), answers(open))
}

// members is about whether memberlist has found anybody, which only the agent knows.
func (f *Facts) members() finding {
	switch {
	case !f.Members:
		return finding{}
	case f.Agent == nil:
		return note("start the agent", "cannot check memberlist without a running agent on this host")
	case f.others() == 0:
		return fail("add a running node to gossip.memberlist.join, and check the logs of both agents",
			"the agent receives no beats from other nodes")
	}
	return ok("the agent receives beats from %s", count(f.others(), "other node"))
}
