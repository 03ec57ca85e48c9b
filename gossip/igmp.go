package gossip

import (
	"fmt"
	"time"

	"backhand/gossip/node"
)

// A switch that snoops IGMP sends a group only to ports behind which somebody has reported that he listens. A host reports
// that when it joins and whenever a querier asks, and the switch forgets it some minutes after the last time: 260 s by RFC
// 2236. Where there is no querier nobody asks. So everything works at first, and then all peers are gone together, though
// our own beats still come back.
const (
	minSnoopingTimeout = 100 * time.Second // after the group was joined
	maxSnoopingTimeout = 600 * time.Second
	// rejoinInterval is how often the group is left and joined again while that lasts. That makes the kernel report, unless some
	// other program on this host has joined the group too. It is a crutch: each time beats may have been lost for a while.
	rejoinInterval = time.Minute
	// rejoinRecoveryBeats is how many beats after that a node must be heard, if it is because of it.
	rejoinRecoveryBeats = 3
	// rejoinWorkaroundDuration is how long the crutch stays in use, although peers are heard, once it was seen to help twice.
	rejoinWorkaroundDuration = time.Hour
)

// groupMembership is what is known of the groups that were joined.
type groupMembership struct {
	joinedAt   time.Time // when the last of them was; zero: there is none
	loopbackAt time.Time // when one of our own beats came back last
}

// snoopingDetector recognises such a switch. It has no lock and no clock.
type snoopingDetector struct {
	phase           snoopingPhase
	since           time.Time          // when it was first suspected
	lostBoots       map[node.ID]uint64 // boots of the nodes that fell silent together
	silentAfter     time.Duration      // from the join to the silence
	workaroundUntil time.Time          // of phase proven

	rejoinedAt time.Time
}

type snoopingPhase uint8

const (
	snoopingNone      snoopingPhase = iota
	snoopingSuspected               // all peers fell silent as if it were so
	snoopingRecovered               // joining again has helped, as it seems; if it is so, they will be silent once more
	snoopingConfirmed               // they were; and as long as we join again and again nobody is lost
)

// update takes the nodes that are listed, and says whether to leave the groups and to join them again.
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

// matchesPattern reports whether all peers fell silent together, at the time for it, and our own beats have come back since.
func (s *snoopingDetector) matchesPattern(silent []*node.Node, last time.Time, m groupMembership) bool {
	after := last.Sub(m.joinedAt)
	return len(silent) > 0 && after >= minSnoopingTimeout && after <= maxSnoopingTimeout && m.loopbackAt.After(last)
}

// recordSilence notes who recordSilence silent, and has the groups joined again at once.
func (s *snoopingDetector) recordSilence(p snoopingPhase, silent []*node.Node, last time.Time, m groupMembership, now time.Time) (rejoin bool) {
	s.phase, s.silentAfter, s.rejoinedAt, s.workaroundUntil = p, last.Sub(m.joinedAt), now, now.Add(rejoinWorkaroundDuration)
	s.lostBoots = make(map[node.ID]uint64, len(silent))
	for _, n := range silent {
		s.lostBoots[n.ID] = n.Boot
	}
	return true
}

// checkRecovery is asked when somebody is heard after all. If that is one of the lost, not started anew, and right after we have
// joined again, then that may be why. If not, then it was something else.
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

// shouldReport reports whether people should hear of it. A single peer may as well have died when it fell silent.
func (s *snoopingDetector) shouldReport() bool {
	return s.phase == snoopingConfirmed || s.phase != snoopingNone && len(s.lostBoots) > 1
}

// finding says what is wrong with the switch behind those destinations.
func (s *snoopingDetector) finding(to string) Finding {
	const format = "%s like a switch with IGMP snooping but no querier: %s went silent %v after " +
		"this host joined %s, although it receives its own beats; as a workaround, the agent rejoins " +
		"the group every minute"
	const remedy = "enable an IGMP querier on a router or switch in this VLAN, disable IGMP snooping, " +
		"or use unicast (gossip.peers or memberlist)"
	verdict, peers := "this looks", fmt.Sprintf("all %d peers", len(s.lostBoots))
	if s.phase == snoopingConfirmed {
		verdict = "the network has twice behaved"
	}
	if len(s.lostBoots) == 1 {
		peers = "the only peer"
	}
	problem := fmt.Sprintf(format, verdict, peers, s.silentAfter.Round(time.Second), to)
	return newFinding(FindingIGMP, problem, remedy, s.since)
}
