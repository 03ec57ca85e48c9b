package gossip

import (
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

const (
	// Unicast is reported after this many beats, so that a few lost ones raise no finding.
	unicastBeatsToReport = 10
	maxNamedPeers        = 3

	// rejoinInterval is how often the groups are rejoined while they deliver too little. That makes
	// the kernel report its membership, which a switch with IGMP snooping forgets after a few
	// minutes unless a querier asks for it.
	rejoinInterval = time.Minute
)

// unicastOnlySince returns since when the peer's beats have arrived only directly, or false.
func (p *directPeer) unicastOnlySince(now time.Time) (time.Time, bool) {
	since := p.groupAt
	if since.IsZero() {
		since = p.addedAt
	}
	// A dead peer's last beat came through the group, so it is not heard later than since.
	isHeard := p.heardAt.Sub(since) > node.Beats(p.interval, quietAfterBeats) && !p.isSilent(now)
	return since, isHeard
}

// finding reports the peers whose beats this host gets only by unicast, and those that keep asking
// for its own.
func (d *directPeers) finding(now time.Time) (f finding.Finding, ok bool) {
	var heard, asking []string
	first := now
	for _, p := range d.byID {
		add := func(names *[]string, since, last time.Time) {
			if last.Sub(since) < node.Beats(p.interval, unicastBeatsToReport) {
				return
			}
			*names = append(*names, human.Printable(p.name))
			if since.Before(first) {
				first = since
			}
		}
		if since, ok := p.unicastOnlySince(now); ok {
			add(&heard, since, p.heardAt)
		}
		if p.isAsking(now) {
			add(&asking, p.asksSince, p.askedAt)
		}
	}
	var problems []string
	if heard != nil {
		problems = append(problems, listNames(heard, "is", "are")+" heard only by unicast on this host")
	}
	if asking != nil {
		problems = append(problems, listNames(asking, "does", "do")+" not receive this host's multicast or broadcast")
	}
	const remedy = "enable an IGMP querier in this VLAN or disable IGMP snooping, let the firewalls " +
		"pass the address in gossip.send, and run backhand doctor"
	return finding.New(finding.IGMP, strings.Join(problems, ", and "), remedy, first), problems != nil
}

// listNames returns the first few names, followed by the matching form of a verb.
func listNames(names []string, singular, plural string) string {
	slices.Sort(names)
	if len(names) == 1 {
		return names[0] + " " + singular
	}
	return human.List(names, maxNamedPeers) + " " + plural
}

// needsRejoin reports whether the group fails to deliver the beats of a live peer, or of all peers.
// The latter covers agents that are too old to answer directly.
func (g *Gossiper) needsRejoin(now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.direct.byID {
		if _, ok := p.unicastOnlySince(now); ok {
			return true
		}
	}
	quiet, _ := g.table.countIfAllQuiet(now)
	return quiet > 0
}
