package sharedip

import (
	"net/netip"
	"slices"
)

const (
	solicitRounds = 3               // between requests to witnesses
	silenceRounds = 9               // without a reply, after which a link is silent
	cutOffRounds  = roundsPerSecond // of silence while a peer is connected
	// Requests that find out whether a new witness responds to pings.
	pingAttempts  = 4
	maxPeersAsked = 2 // per link
	maxWitnesses  = 8 // per link, and per list in a claim
)

// Reply is a neighbor's response to [Network.Solicit].
type Reply uint8

// Replies, in ascending order of strength.
const (
	NoReply       Reply = iota
	NeighborReply       // by ARP or neighbor discovery
	PingReply
)

// Link describes an interface that has shared addresses.
type Link struct {
	Name     string
	Prefixes []netip.Prefix // this host's own addresses on it
	// Witnesses are the default gateways on the link or, without any, a few recent neighbors and
	// hosts that looked up a shared address.
	Witnesses []netip.Addr
}

// sourceFor returns this host's address in the subnet of a, if it has one and a is another host.
func (l Link) sourceFor(a netip.Addr) (source netip.Addr, ok bool) {
	for _, p := range l.Prefixes {
		if p.Addr() == a {
			return netip.Addr{}, false
		}
		if !ok && p.Contains(a) {
			source, ok = p.Addr(), true
		}
	}
	return source, ok
}

// linkMonitor detects a host that is cut off from the clients' network although it has a carrier.
//
// Hosts that share addresses ask for each other by ARP or neighbor discovery. If that fails, either
// may be at fault, so both ask the witnesses of both. Silence alone proves nothing, since the
// network may be empty: a host is cut off only if a peer gets replies at the same time.
//
// An ARP reply may come from a proxy, such as a virtual switch, that cannot deliver packets. So a
// witness that responded to pings while the peers were in sight must do so again to count.
type linkMonitor struct {
	links          []*linkState
	isolatedRounds int // for which a link has been silent while a peer was connected
	connected      bool
	cutOff         string // name of the link; stays set until that link has a reply again
}

type linkState struct {
	Link
	asked        []netip.Addr // in the last request, peers first
	peersAsked   int
	peerReplied  bool                        // to the last request
	seesPeers    bool                        // a peer replied to the request before that
	witnesses    map[netip.Addr]witnessState // of this host's own witnesses
	hasReplies   bool
	silentRounds int
}

type witnessState struct {
	attempts     int
	answersPings bool
}

// setLinks replaces the links, keeping the state of those that remain.
func (m *linkMonitor) setLinks(links []Link) {
	var next []*linkState
	for _, l := range links {
		s := &linkState{}
		if i := slices.IndexFunc(m.links, func(o *linkState) bool { return o.Name == l.Name }); i >= 0 {
			s = m.links[i]
		}
		witnesses := map[netip.Addr]witnessState{}
		for _, a := range l.Witnesses {
			witnesses[a] = s.witnesses[a]
		}
		s.witnesses = witnesses
		s.Link, next = l, append(next, s)
	}
	m.links = next
}

// step collects replies, sends the requests that are due, and updates the conclusion. peers are the
// hosts with which this one shares addresses.
func (m *linkMonitor) step(network Network, round int, peers []Claim) {
	silent, cutLinkSilent := "", false
	m.connected = len(m.links) > 0
	for _, l := range m.links {
		l.readReplies(network)
		if round%solicitRounds == 0 {
			l.solicit(network, peers)
		}
		m.connected = m.connected && l.hasReplies
		if l.silentRounds > silenceRounds {
			silent, cutLinkSilent = l.Name, cutLinkSilent || l.Name == m.cutOff
		}
	}
	if !cutLinkSilent {
		m.cutOff = ""
	}
	if silent == "" || !slices.ContainsFunc(peers, func(p Claim) bool { return p.Connected }) {
		m.isolatedRounds = 0
	} else {
		m.isolatedRounds++
		if m.isolatedRounds >= cutOffRounds {
			m.cutOff = silent
		}
	}
}

func (l *linkState) readReplies(network Network) {
	if len(l.asked) == 0 {
		l.silentRounds, l.hasReplies = 0, false
		return
	}
	l.silentRounds++
	for i, a := range l.asked {
		reply, isPeer := network.Replied(l.Name, a), i < l.peersAsked
		if w, own := l.witnesses[a]; own && reply == PingReply && l.seesPeers {
			l.witnesses[a] = witnessState{w.attempts, true}
		}
		if reply == PingReply || (reply == NeighborReply && (isPeer || !l.witnesses[a].answersPings)) {
			l.silentRounds = 0
			l.hasReplies = true
			l.peerReplied = l.peerReplied || isPeer
		}
	}
	l.hasReplies = l.hasReplies && l.silentRounds <= silenceRounds
}

// solicit asks for the peers and, unless one of them replied last time, for the witnesses. It
// also tries out new witnesses.
func (l *linkState) solicit(network Network, peers []Claim) {
	l.asked = nil
	ask := func(limit int, ping bool, all ...netip.Addr) {
		for _, a := range all {
			if from, ok := l.sourceFor(a); ok && len(l.asked) < limit && !slices.Contains(l.asked, a) {
				l.asked = append(l.asked, a)
				_ = network.Solicit(l.Name, from, a, ping) // an error counts as silence
			}
		}
	}
	for _, p := range peers {
		ask(maxPeersAsked, false, p.OwnAddrs...)
	}
	l.peersAsked = len(l.asked)
	if !l.peerReplied && len(peers) > 0 {
		ask(maxWitnesses, true, l.Witnesses...)
		for _, p := range peers {
			ask(maxWitnesses, false, p.Witnesses...)
		}
	}
	for a, w := range l.witnesses {
		if l.peerReplied && !w.answersPings && w.attempts < pingAttempts {
			l.witnesses[a] = witnessState{attempts: w.attempts + 1}
			ask(maxWitnesses, true, a)
		}
	}
	l.seesPeers, l.peerReplied = l.peerReplied, false
}

// addToReport adds the conclusion, and the addresses for which peers should ask. Link-local
// addresses are omitted because they do not identify their link.
func (m *linkMonitor) addToReport(r *Report) {
	r.Connected, r.CutOff = m.connected, m.cutOff != ""
	for _, l := range m.links {
		for _, p := range l.Prefixes {
			if p.Addr().IsGlobalUnicast() {
				r.OwnAddrs = append(r.OwnAddrs, p.Addr())
				break
			}
		}
		for _, a := range l.Witnesses {
			if a.IsGlobalUnicast() {
				r.Witnesses = append(r.Witnesses, a)
			}
		}
	}
}
