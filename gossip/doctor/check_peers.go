package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// snoopingRemedy is the fix for a switch that snoops IGMP without a querier. Such a switch forwards
// a group only to hosts that joined recently, and nothing prompts them to rejoin.
const snoopingRemedy = "enable a querier on a router or switch, disable snooping for that VLAN, " +
	"or list the hosts in gossip.peers"

// checkPeers checks that beats from at least one other node are received.
func (f *Facts) checkPeers(l *Link) outcome {
	heard := f.acceptedPeers([]Link{*l})
	if len(heard) > 0 {
		return pass("receiving beats from %s", formatListFunc(heard, Heard.String))
	}
	h := f.beatInterface()
	switch {
	case h == nil || l.Refused != "":
		return outcome{}
	case l.Unicast:
		return outcome{} // covered by checkPeersSendBeats
	case l.isMulticast() && !h.isLoopback():
		return f.diagnoseSnooping(l, h)
	}
	where := "another host"
	if h.isLoopback() {
		where = "this host"
	}
	return fail(fmt.Sprintf("start a second agent on %s with the same gossip.send; "+
		"if one is running, a firewall drops UDP to port %d", where,
		l.Addr.Port()), "this host receives only its own beats")
}

// diagnoseSnooping explains why only our own beats arrive in a multicast group. The kernel reveals
// a querier only for IPv4, and only if the querier uses an older IGMP version than the kernel.
func (f *Facts) diagnoseSnooping(l *Link, h *Interface) outcome {
	symptom := "this host receives only its own beats"
	if l.WireKnown {
		symptom += ", no other datagrams arrive on " + h.Name
	}
	protocol, querierText := "MLD", ""
	if l.Addr.Addr().Is4() {
		protocol, querierText = "IGMP", ", and no IGMP querier is detected on "+h.Name
	}
	const remedyPrefix = "start an agent on another host with the same gossip.send; if one is running, "
	version, silent := f.Kernel.IGMP[h.Name], f.silentNodes()
	switch {
	case protocol == "IGMP" && (version == "V1" || version == "V2"):
		return fail(remedyPrefix+"check its firewall and whether routers in between forward multicast",
			"%s; snooping is not the cause, because %s has an IGMP querier (%s)", symptom, h.Name,
			version)
	case len(silent) > 0:
		last := slices.MinFunc(silent, func(a, b Known) int { return cmp.Compare(a.Age, b.Age) })
		return fail(snoopingRemedy,
			"%s; %s went silent %v ago, so a switch probably uses %s snooping without a querier",
			symptom, human.Plural(len(silent), "node"), last.Age.Round(time.Second), protocol)
	}
	return fail(remedyPrefix+"a switch probably uses "+protocol+" snooping without a querier: "+snoopingRemedy,
		"%s%s", symptom, querierText)
}

// peersMissingOurBeats returns the responses of peers that do not receive this host's beats.
func (f *Facts) peersMissingOurBeats() (notReceiving []Answer) {
	for _, a := range f.Answers {
		if a.Error == "" && (!a.Lists || a.Age > node.Beats(f.Interval, node.SilentBeats)) {
			notReceiving = append(notReceiving, a)
		}
	}
	return notReceiving
}

// checkPeersReceiveBeats checks the reverse direction, using the peers' status pages.
func (f *Facts) checkPeersReceiveBeats() outcome {
	notReceiving, unknown := f.peersMissingOurBeats(), 0
	for _, a := range f.Answers {
		if a.Error != "" {
			unknown++
		}
	}
	switch {
	case len(f.Answers) == 0 && len(f.Links) == 0:
		return outcome{}
	case len(f.Answers) == 0:
		return outcome{state: Skipped, text: "because no peer was found to query"}
	case len(notReceiving) > 0:
		return fail("check the peer's firewall, gossip.accept and gossip.keys"+peerDropHint(notReceiving[0]),
			"one-way traffic: this host receives beats from %s, "+
				"which %s not receive this host's beats", formatListFunc(notReceiving, formatAnswerPeer), doesOrDo(len(notReceiving)))
	case unknown == len(f.Answers):
		return notice("add this host to status.allow on the peers",
			"cannot tell whether peers receive this host's beats: %s: %s",
			formatAnswerPeer(f.Answers[0]), f.Answers[0].Error)
	}
	known := slices.DeleteFunc(slices.Clone(f.Answers), func(a Answer) bool { return a.Error != "" })
	text := fmt.Sprintf("%s %s this host's beats", formatListFunc(known, formatAnswerPeer), receivesOrReceive(len(known)))
	if unknown > 0 {
		text += fmt.Sprintf("; unknown for %d more", unknown)
	}
	return pass("%s", text)
}

// peerDropHint describes the beats that a peer has dropped, which may include ours.
func peerDropHint(a Answer) string {
	if text := formatDropCounts(a.Rejected); text != "" {
		return "; beats it has dropped since it started, by reason: " + text
	}
	return "; it has dropped no beats, so they do not reach it"
}

// formatDropCounts formats counts of dropped beats: "cidr 3, forged 1". It omits "replay", which
// counts beats that arrived by two paths, and "stranger" and "flood", which count notes.
func formatDropCounts(counts []Count) string {
	const limit = 8
	var all []string
	for _, c := range counts {
		if c.N > 0 && c.Name != "replay" && c.Name != "stranger" && c.Name != "flood" && len(all) < limit {
			all = append(all, fmt.Sprintf("%s %d", c.Name, c.N))
		}
	}
	return strings.Join(all, ", ")
}

// minReportedClockSkew is the smallest clock skew reported; less could be network latency.
const minReportedClockSkew = 2 * time.Second

// checkClockSkew reports wall clock skew, which is harmless: ages use the receiver's clock.
func (f *Facts) checkClockSkew() outcome {
	for _, a := range f.Answers {
		if a.Error != "" || a.Ahead.Abs() < minReportedClockSkew {
			continue
		}
		word := "ahead of"
		if a.Ahead < 0 {
			word = "behind"
		}
		return notice("", "the clock of %s is %v %s this host's, which does not affect beats", formatAnswerPeer(a),
			a.Ahead.Abs().Round(time.Second), word)
	}
	return outcome{}
}

// livePeerCount returns the number of peers that the doctor or local agent receives beats from.
func (f *Facts) livePeerCount() int {
	heard := len(f.acceptedPeers(f.Links))
	if f.Agent == nil {
		return heard
	}
	fresh := 0
	for i := range f.Agent.Nodes {
		if k := &f.Agent.Nodes[i]; !k.Left && !k.isSilent() {
			fresh++
		}
	}
	return max(heard, fresh)
}

// successSummary returns the clause of the verdict that describes what works.
func (f *Facts) successSummary() string {
	n := f.livePeerCount()
	text := "this host receives beats from " + human.Plural(n, "peer")
	known := 0
	for _, a := range f.Answers {
		if a.Error == "" {
			known++
		}
	}
	switch {
	case known == 0:
		return text + "; the reverse direction could not be checked"
	case known < n:
		return fmt.Sprintf("%s, and the %d that could be queried %s its beats", text, known,
			receivesOrReceive(known))
	case n == 1:
		return text + ", which also receives its beats"
	}
	return text + ", which also receive its beats"
}
