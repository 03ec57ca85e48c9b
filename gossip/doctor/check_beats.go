package doctor

import (
	"fmt"
	"net/netip"
	"slices"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

func (l *Link) sendersMatching(match func(*Source) bool) (all []netip.Addr) {
	for i := range l.Sources {
		if match(&l.Sources[i]) {
			all = append(all, l.Sources[i].From)
		}
	}
	return all
}

func (l *Link) sendersOfKind(k datagramKind) []netip.Addr {
	return l.sendersMatching(func(s *Source) bool { return s.Count[k] > 0 })
}

// checkVersion reports datagrams that have an unsupported version or are not beats.
func (f *Facts) checkVersion(l *Link) outcome {
	heard := len(f.acceptedPeers([]Link{*l})) > 0
	if other := l.sendersOfKind(kindOtherVersion); len(other) > 0 {
		return fail("install the same version on all hosts",
			"beats from %s use a protocol version outside %d to %d",
			formatAddrs(other), wire.VersionMin, wire.VersionMax).
			downgradeIf(heard).partialIf(len(l.sendersMatching(func(s *Source) bool { return s.clusterBeatCount() > 0 })) > 0)
	}
	if nonBeatSenders := l.sendersMatching(func(s *Source) bool { return s.Count[kindNotBeat]+s.Count[kindMalformed] > 0 }); len(nonBeatSenders) > 0 {
		return notice("to avoid them, use a different port in gossip.send on all hosts",
			"datagrams from %s are not beats (harmless)",
			formatAddrs(nonBeatSenders))
	}
	return outcome{}
}

// checkCluster reports beats from other clusters on the same network.
func (f *Facts) checkCluster(l *Link) outcome {
	others := l.sendersOfKind(kindOtherCluster)
	ours := l.sendersMatching(func(s *Source) bool { return s.clusterBeatCount() > 0 })
	switch {
	case len(others) == 0 && len(ours) == 0:
		return outcome{}
	case len(others) == 0:
		return pass("receiving beats of cluster %q from %s", f.Cluster, formatAddrs(ours))
	case len(ours) > 0:
		return notice("",
			"receiving beats of cluster %q from %s, and of another cluster from %s (harmless)",
			f.Cluster, formatAddrs(ours),
			formatAddrs(others))
	}
	return fail("set exactly the same cluster name on all hosts",
		"beats from %s belong to another cluster, and none belong to the configured cluster %q",
		formatAddrs(others), f.Cluster)
}

// checkAccept reports senders whose beats are dropped because of gossip.accept.
func (f *Facts) checkAccept(l *Link) outcome {
	ours := l.sendersMatching(func(s *Source) bool { return s.clusterBeatCount() > 0 })
	outside := slices.DeleteFunc(slices.Clone(ours), f.acceptsAddr)
	switch {
	case len(ours) == 0:
		return outcome{}
	case len(outside) == 0:
		return pass("gossip.accept allows all senders of these beats")
	}
	acceptText := "is empty"
	if len(f.Accept) > 0 {
		acceptText = "allows only " + formatListFunc(f.Accept, netip.Prefix.String)
	}
	return fail("add "+f.suggestCIDRs(outside)+" to gossip.accept",
		"beats from %s are dropped because gossip.accept %s", formatAddrs(outside), acceptText).
		downgradeIf(len(f.acceptedPeers([]Link{*l})) > 0 && !slices.ContainsFunc(outside, f.isConfiguredPeer)).partialIf(len(outside) < len(ours))
}

// isConfiguredPeer reports whether a host in gossip.peers has the address a.
func (f *Facts) isConfiguredPeer(a netip.Addr) bool {
	return slices.ContainsFunc(f.PeerPlaces, func(p Place) bool {
		return slices.ContainsFunc(p.Addrs, func(ap netip.AddrPort) bool { return ap.Addr() == a })
	})
}

// checkKeys checks that this host and its peers can decrypt each other's beats.
func (f *Facts) checkKeys(l *Link) outcome {
	acceptedSenders := func(k datagramKind) (first *Source, all []netip.Addr) {
		for i := range l.Sources {
			if s := &l.Sources[i]; s.Count[k] > 0 && f.acceptsAddr(s.From) {
				if first == nil {
					first = s
				}
				all = append(all, s.From)
			}
		}
		return first, all
	}
	peers := f.acceptedPeers([]Link{*l})
	hasPeers := len(peers) > 0
	if s, all := acceptedSenders(kindKeyMismatch); s != nil {
		return fail(ifSameCluster+"copy the key file from one host to all others"+ifOtherCluster,
			"beats from %s are encrypted with a key %d that differs from this host's", formatAddrs(all),
			s.KeyID).partialIf(hasPeers)
	}
	if s, all := acceptedSenders(kindUnknownKey); s != nil {
		return fail(ifSameCluster+"copy the key file from the sender and set gossip.keys to its path"+ifOtherCluster,
			"beats from %s are encrypted with key %d, but this host has %s", formatAddrs(all), s.KeyID,
			f.formatHeldKeys()).partialIf(hasPeers)
	}
	if _, all := acceptedSenders(kindUnencrypted); all != nil {
		return fail(ifSameCluster+"copy the key file to them, and until then "+
			`set gossip.key_mode = "permissive" on this host`+ifOtherCluster,
			"beats from %s are dropped because they are not encrypted", formatAddrs(all)).partialIf(hasPeers)
	}
	if missingKey := f.peersWithoutOurKey(peers); len(missingKey) > 0 {
		return fail("copy the key file to those hosts; until then, "+
			`add "receive-only" after that key on this host`,
			"%s cannot decrypt this host's beats without key %d",
			formatListFunc(missingKey, Heard.String), f.Sealing).partialIf(true)
	}
	if !hasPeers || len(f.Held) == 0 {
		return outcome{}
	}
	return pass("beats from peers can be decrypted with %s", f.formatHeldKeys())
}

func (f *Facts) formatHeldKeys() string {
	if len(f.Held) == 0 {
		return "no keys"
	}
	return "key " + formatListFunc(f.Held, func(k node.KeyMark) string { return fmt.Sprint(k.ID) })
}

// peersWithoutOurKey returns the peers that advertise a key list without our encryption key.
func (f *Facts) peersWithoutOurKey(peers []Heard) (missingKey []Heard) {
	i := slices.IndexFunc(f.Held, func(k node.KeyMark) bool { return k.ID == f.Sealing })
	if f.Sealing == 0 || i < 0 {
		return nil
	}
	for _, p := range peers {
		if len(p.Keys) > 0 && !slices.Contains(p.Keys, f.Held[i]) {
			missingKey = append(missingKey, p)
		}
	}
	return missingKey
}

// checkAnnouncedAddr reports accepted senders that announce an address outside gossip.accept.
func (f *Facts) checkAnnouncedAddr(l *Link) outcome {
	for _, s := range l.Sources {
		for _, n := range s.Nodes {
			if f.acceptsAddr(s.From) && !f.acceptsAnnouncedAddr(n) {
				return fail("add "+f.suggestCIDRs([]netip.Addr{n.Addr.Addr()})+" to gossip.accept, "+
					"or correct node.address on that node",
					"beats from %s are dropped because they announce %v, "+
						"which is outside gossip.accept", formatNode(n.Name, s.From), n.Addr).
					partialIf(len(f.acceptedPeers([]Link{*l})) > 0)
			}
		}
	}
	return outcome{}
}

// acceptsAnnouncedAddr reports whether an agent would accept the address that n announces.
func (f *Facts) acceptsAnnouncedAddr(n Heard) bool {
	return n.Addr.Addr() == n.From || f.acceptsAddr(n.Addr.Addr())
}

// acceptedPeers returns the distinct nodes whose beats are accepted. Nodes that are leaving, such as
// other doctors, count too: their beats show just as well that the network works.
func (f *Facts) acceptedPeers(links []Link) (all []Heard) {
	seen := map[node.ID]bool{}
	for _, l := range links {
		for _, s := range l.Sources {
			for _, n := range s.Nodes {
				if f.acceptsAddr(s.From) && f.acceptsAnnouncedAddr(n) && !seen[n.ID] {
					seen[n.ID] = true
					all = append(all, n)
				}
			}
		}
	}
	return all
}

// suggestCIDRs formats the CIDRs to add to gossip.accept to allow the addresses: the local network
// that contains each address, or else the single address.
func (f *Facts) suggestCIDRs(all []netip.Addr) string {
	var out []netip.Prefix
	for _, a := range all {
		p := netip.PrefixFrom(a, a.BitLen())
		for _, h := range f.Interfaces {
			for _, n := range h.Addrs {
				if n.Contains(a) {
					p = n.Masked()
				}
			}
		}
		if !slices.Contains(out, p) {
			out = append(out, p)
		}
	}
	return formatListFunc(out, func(p netip.Prefix) string { return fmt.Sprintf("%q", p) })
}

// Beats that the keys reject may come from another cluster of the same name, such as a staging
// site. With the same keys, the two would merge and serve each other's visitors.
const (
	ifSameCluster  = "only if those hosts belong to this cluster, "
	ifOtherCluster = "; if they are another cluster of the same name, keep the keys apart and change " +
		"the setting cluster in one of the two"
)
