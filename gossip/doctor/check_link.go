package doctor

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/text/human"
)

func (l Link) isMulticast() bool { return !l.Unicast && l.Addr.Addr().IsMulticast() }

// hasTraffic reports whether any datagram from another host was received or captured.
func (l Link) hasTraffic() bool { return len(l.Sources)+len(l.Wire) > 0 }

// findSource returns the record of datagrams received from an address, or nil.
func (l *Link) findSource(from netip.Addr) *Source {
	for i := range l.Sources {
		if l.Sources[i].From == from {
			return &l.Sources[i]
		}
	}
	return nil
}

// checkPort checks that the UDP port for incoming beats can be bound.
func (f *Facts) checkPort(l *Link) outcome {
	port := l.Addr.Port()
	switch {
	case l.ByAgent:
		return notice("run backhand doctor as root so that it can query the agent",
			"UDP port %d is in use by an agent on this host", port)
	case l.Taken && len(l.Holders) == 0:
		return fail("stop that process (find it with 'ss -lunp' as root), "+
			"or use a different port on all hosts",
			"UDP port %d is in exclusive use by another process", port)
	case l.Taken:
		return fail("stop that process, or use a different port on all hosts",
			"UDP port %d is in exclusive use by %s", port, formatList(l.Holders))
	case l.Refused != "":
		return fail("", "%s", l.Refused)
	case len(l.Holders) > 0:
		return pass("UDP port %d is shared with %s", port, formatList(l.Holders))
	}
	return pass("UDP port %d is free", port)
}

// checkSending checks that the agent or the doctor could send beats.
func (f *Facts) checkSending(l *Link) outcome {
	switch a := f.Agent; {
	case l.Refused != "":
		return outcome{}
	case a != nil && a.Sent == 0 && f.Took <= f.Interval*5/4:
		return notice("use --for to listen longer", "no beat was due within %v",
			f.Took.Round(time.Millisecond))
	case a != nil && a.Sent == 0:
		return fail("check the agent's log", "the agent sent no beat in %v",
			f.Took.Round(time.Millisecond))
	case a != nil:
		return pass("the agent sent %s in %v", human.Plural(int(a.Sent), "datagram"), f.Took.Round(time.Millisecond))
	case l.Sent == 0 && l.SendError == "":
		return outcome{} // there were no destinations
	case l.Sent == 0:
		return fail("check the route to that address with 'ip route get'",
			"cannot send beats to %s: %s",
			l.To, l.SendError)
	case l.SendError != "":
		return notice("", "sent %s to %s, but others failed: %s", human.Plural(l.Sent, "beat"), l.To,
			l.SendError)
	}
	return pass("sent %s to %s", human.Plural(l.Sent, "beat"), l.To)
}

// checkTTLOrBroadcast checks that the multicast TTL or broadcast address can reach the peers.
func (f *Facts) checkTTLOrBroadcast(l *Link) outcome {
	h := f.beatInterface()
	switch {
	case h == nil || l.Unicast || l.Refused != "":
		return outcome{}
	case l.isMulticast():
		return f.checkTTL(l, h)
	}
	networks := h.broadcastAddrs()
	if a := l.Addr.Addr(); a != netip.AddrFrom4([4]byte{255, 255, 255, 255}) && !slices.Contains(networks, a) {
		return fail("use "+formatListFunc(networks,
			func(a netip.Addr) string { return netip.AddrPortFrom(a, l.Addr.Port()).String() })+
			" in gossip.send", "%v is not the broadcast address of any network on %s", a, h.Name)
	}
	return pass("%v is a broadcast address of %s", l.Addr.Addr(), h.Name)
}

func (f *Facts) checkTTL(l *Link, h *Interface) outcome {
	switch {
	case h.isLoopback():
		return pass("%d; %s reaches only this host", l.TTL, h.Name)
	case l.TTL == 0:
		return fail(fmt.Sprintf("use %v,1 in gossip.send", l.Addr),
			"beats to %s have TTL 0 and never leave this host", l.To)
	case l.TTL > 1:
		return pass("%d: beats can cross %s", l.TTL, human.Plural(l.TTL-1, "router"))
	}
	remedy := fmt.Sprintf("use %v,TTL in gossip.send, where TTL is the number of routers plus 1", l.Addr)
	if offLink := f.offLinkPeers(l, h); len(offLink) > 0 {
		return fail(remedy, "%s %s outside the network of %s, and beats with TTL 1 do not cross routers",
			formatListFunc(offLink, Heard.String), isOrAre(len(offLink)), h.Name).downgradeIf(len(f.peersMissingOurBeats()) == 0).partialIf(true)
	}
	offLink, all := f.offLinkAcceptPrefixes(h)
	if len(offLink) == 0 {
		return pass("1: beats stay within the network of %s", h.Name)
	}
	// This cause is only a guess, so it must not mask a failure that was actually observed.
	harmless := !all || l.Own == 0 || len(l.sendersMatching(func(s *Source) bool { return s.clusterBeatCount() > 0 })) > 0 || len(l.undeliveredSenders()) > 0
	return fail(remedy,
		"%s in gossip.accept %s outside the network of %s, and beats with TTL 1 do not cross routers",
		formatList(offLink), isOrAre(len(offLink)), h.Name).downgradeIf(harmless)
}

// offLinkPeers returns the peers whose beats come from outside the interface's networks.
func (f *Facts) offLinkPeers(l *Link, h *Interface) (offLink []Heard) {
	for _, n := range f.acceptedPeers([]Link{*l}) {
		if !h.isOnLink(n.From) && !f.isLocalAddr(n.From) {
			offLink = append(offLink, n)
		}
	}
	return offLink
}

// offLinkAcceptPrefixes returns the networks in gossip.accept that overlap none of the interface's
// networks, and reports whether that is true of all of them.
func (f *Facts) offLinkAcceptPrefixes(h *Interface) (offLink []string, all bool) {
	all = true
	for _, p := range f.Accept {
		switch {
		case p.Addr().Is4() != f.Source.Is4() || p.Addr().IsLoopback():
		case h.overlaps(p):
			all = false
		default:
			offLink = append(offLink, p.String())
		}
	}
	return offLink, all
}

// checkLoopback checks that this host receives its own beats, as it should on any network.
func (f *Facts) checkLoopback(l *Link) outcome {
	switch {
	case l.Unicast || l.Refused != "":
		return outcome{}
	case l.Own > 0:
		return pass("this host receives its own beats")
	case f.Agent != nil && f.Agent.Sent == 0:
		return outcome{}
	}
	remedy := fmt.Sprintf("allow incoming UDP to port %d (list the rules with 'nft list ruleset' or "+
		"'iptables -S')", l.Addr.Port())
	if lost := l.undeliveredSenders(); len(lost) > 0 {
		return fail(remedy,
			"a local firewall drops incoming UDP on port %d: "+
				"this host does not receive its own beats, and beats from %s arrive on %s but are "+
				"not delivered", l.Addr.Port(), formatAddrs(lost), f.beatInterfaceName())
	}
	return fail(remedy,
		"this host sends beats but does not receive them back, "+
			"so a local firewall probably drops incoming UDP on port %d", l.Addr.Port())
}

// checkOtherInterfaces reports beats that arrive on an interface other than the configured one.
func (f *Facts) checkOtherInterfaces(l *Link) outcome {
	if len(l.Elsewhere) == 0 {
		return outcome{}
	}
	e := l.Elsewhere[0]
	return fail(fmt.Sprintf("set gossip.interface = %q, or set node.address to the address of %s",
		e.Interface, e.Interface),
		"beats of this cluster arrive on %s (from %v), but the configured interface is %s",
		e.Interface, e.From, f.beatInterfaceName()).downgradeIf(len(f.acceptedPeers(f.Links)) > 0)
}

// undeliveredSenders returns the senders whose datagrams were captured but reached no socket.
func (l *Link) undeliveredSenders() (lost []netip.Addr) {
	if l.Crowded {
		return nil // a sender may be missing only because maxSources was reached
	}
	for _, w := range l.Wire {
		if l.findSource(w.From) == nil {
			lost = append(lost, w.From)
		}
	}
	return lost
}
