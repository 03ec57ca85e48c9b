package gossip

import (
	"fmt"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// A switch with IGMP snooping forwards a group only to ports that have reported membership. Hosts
// report when they join and when a querier asks, and the switch expires the entry after a few
// minutes (260 s in RFC 2236). Without a querier, gossip therefore works at first, and then all
// peers disappear together while our own beats are still looped back.
const (
	minSnoopingTimeout = 100 * time.Second // after joining the group
	maxSnoopingTimeout = 600 * time.Second
	// rejoinInterval is how often the group is rejoined, which makes the kernel send a report
	// unless another local program has joined it too. This is only a workaround: beats may still be
	// lost.
	rejoinInterval = time.Minute
	// rejoinRecoveryBeats is how soon after a rejoin a peer must be heard for it to count as the
	// cause.
	rejoinRecoveryBeats = 3
	// rejoinWorkaroundDuration is how long rejoining continues after it has helped twice.
	rejoinWorkaroundDuration = time.Hour
)

// groupMembership summarizes the state of the joined multicast groups.
type groupMembership struct {
	joinedAt   time.Time // the latest join; zero if there is no group
	loopbackAt time.Time // when one of our own beats was last looped back
}

// snoopingDetector detects IGMP snooping without a querier. It does no locking and reads no clock.
type snoopingDetector struct {
	phase           snoopingPhase
	since           time.Time          // when snooping was first suspected
	lostBoots       map[node.ID]uint64 // boot numbers of the nodes that went silent together
	silentAfter     time.Duration      // time from the join to the silence
	workaroundUntil time.Time          // end of snoopingConfirmed

	rejoinedAt time.Time
}

type snoopingPhase uint8

const (
	snoopingNone      snoopingPhase = iota
	snoopingSuspected               // all peers went silent in the typical pattern
	snoopingRecovered               // a rejoin seems to have helped; waiting for a recurrence
	snoopingConfirmed               // the silence recurred; rejoining periodically
)

// update advances the state machine and reports whether the groups should be rejoined.
func (s *snoopingDetector) update(nodes []*node.Node, m groupMembership, now time.Time) (rejoin bool) {
	silent, last := silentTogether(nodes, now)
	matches := s.matchesPattern(silent, last, m)
	switch s.phase {
	case snoopingNone:
		if !matches {
			return false
		}
		s.since = now
		return s.recordSilence(snoopingSuspected, silent, last, m, now)
	case snoopingSuspected:
		if len(nodes) == 0 {
			*s = snoopingDetector{}
			return false
		}
		if len(silent) == 0 && !s.checkRecovery(nodes, now) {
			return false
		}
	case snoopingRecovered:
		switch {
		case matches:
			return s.recordSilence(snoopingConfirmed, silent, last, m, now)
		case now.Sub(m.joinedAt) > maxSnoopingTimeout:
			*s = snoopingDetector{}
		}
		return false
	case snoopingConfirmed:
		if len(silent) > 0 {
			s.workaroundUntil = now.Add(rejoinWorkaroundDuration)
		}
		if now.After(s.workaroundUntil) {
			s.phase = snoopingRecovered
			return false
		}
	}
	if s.phase == snoopingRecovered || now.Sub(s.rejoinedAt) < rejoinInterval {
		return false
	}
	s.rejoinedAt = now
	return true
}

// matchesPattern reports whether all peers went silent together, a typical snooping timeout after
// the join, while our own beats were still looped back.
func (s *snoopingDetector) matchesPattern(silent []*node.Node, last time.Time, m groupMembership) bool {
	after := last.Sub(m.joinedAt)
	return len(silent) > 0 && after >= minSnoopingTimeout && after <= maxSnoopingTimeout && m.loopbackAt.After(last)
}

// recordSilence enters phase p, records the silent nodes and requests an immediate rejoin.
func (s *snoopingDetector) recordSilence(p snoopingPhase, silent []*node.Node, last time.Time, m groupMembership, now time.Time) (rejoin bool) {
	s.phase = p
	s.silentAfter = last.Sub(m.joinedAt)
	s.rejoinedAt = now
	s.workaroundUntil = now.Add(rejoinWorkaroundDuration)
	s.lostBoots = make(map[node.ID]uint64, len(silent))
	for _, n := range silent {
		s.lostBoots[n.ID] = n.Boot
	}
	return true
}

// checkRecovery is called when a peer is heard again. It credits the rejoin if a lost node returned
// right after it without having restarted. Otherwise it resets the detector.
func (s *snoopingDetector) checkRecovery(nodes []*node.Node, now time.Time) bool {
	for _, n := range nodes {
		boot, lost := s.lostBoots[n.ID]
		after := n.Heard.Sub(s.rejoinedAt)
		if lost && boot == n.Boot && after >= 0 && after <= n.Beats(rejoinRecoveryBeats) {
			s.phase = snoopingRecovered
			return true
		}
	}
	*s = snoopingDetector{}
	return false
}

// shouldReport reports whether to raise a finding. A single silent peer may simply have died.
func (s *snoopingDetector) shouldReport() bool {
	return s.phase == snoopingConfirmed || (s.phase != snoopingNone && len(s.lostBoots) > 1)
}

// finding describes the problem for the given multicast destinations.
func (s *snoopingDetector) finding(to string) Finding {
	const format = "%s like a switch with IGMP snooping but no querier: %s went silent %v after " +
		"this host joined %s, although it receives its own beats; as a workaround, the agent rejoins " +
		"the group every minute"
	const remedy = "enable an IGMP querier on a router or switch in this VLAN, disable IGMP snooping, " +
		"or use unicast (gossip.peers or memberlist)"
	conclusion, peers := "this looks", fmt.Sprintf("all %d peers", len(s.lostBoots))
	if s.phase == snoopingConfirmed {
		conclusion = "the network has twice behaved"
	}
	if len(s.lostBoots) == 1 {
		peers = "the only peer"
	}
	problem := fmt.Sprintf(format, conclusion, peers, s.silentAfter.Round(time.Second), to)
	return newFinding(finding.IGMP, problem, remedy, s.since)
}
