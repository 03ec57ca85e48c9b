package node

import (
	"math"
	"slices"
	"time"
)

// Other work takes a share of a member's capacity. That is only what beats say, so it holds only for
// the classes of requests that the less affected members serve well. In the others the member gets
// its chance: it is balanced like any other, and so the usual comparisons apply to it.

const (
	// maxWeightedLoss is the share of a weighted farm that other work can move, so that no member
	// gets more than three times the share of its weight.
	maxWeightedLoss = 2.0 / 3
	// avoidedSkips is the number of requests after which an avoided member gets one. Otherwise an old
	// response time could deny it a chance for good.
	avoidedSkips = 100
	// minClassTimes is the number of recent response times from which a class speaks for itself.
	minClassTimes = 3
	// unprovenTime is how long a member that has just returned may be cold without responses to show it.
	unprovenTime = 5 * time.Second
)

// OtherShare is what other work takes from a member in balancing. The zero value means nothing.
type OtherShare struct {
	Share   float64 // of its capacity, from 0 to 1, beyond what all hosts of the farm lose
	Avoided bool    // even a single page would run slower there
}

// Turns returns the part of its turns that the member keeps while it has room.
func (o OtherShare) Turns() float64 {
	if o.Avoided {
		return 0
	}
	return 1 - o.Share
}

// OtherShareFor returns m.Other for the next request of a class, or zero if the member has its chance.
func (m *Member) OtherShareFor(c Class) OtherShare {
	if m.Other.Share == 0 || m.chances&(1<<c) != 0 || (m.Other.Avoided && m.Live.Skipped(c) >= avoidedSkips) {
		return OtherShare{}
	}
	return m.Other
}

// setOtherShares sets Other for the live candidates. It counts only what a member loses beyond the
// member that loses least, so nothing changes if all hosts are alike. A physical may be just as busy
// without saying so, and is left out.
func (f *Farm) setOtherShares(alive []*Member) {
	least := [numLosses]loss{{share: 1, level: 1}, {share: 1, level: 1}, {share: 1, level: 1}}
	for _, m := range alive {
		for i, l := range m.losses() {
			least[i].share, least[i].level = min(least[i].share, l.share), min(least[i].level, l.level)
		}
	}
	var all, kept float64
	for _, m := range alive {
		for i, l := range m.losses() {
			if excess := l.share - least[i].share; excess >= otherWorkEnd && l.level > least[i].level+levelMargin {
				m.Other = OtherShare{max(m.Other.Share, excess), m.Other.Avoided || l.delaysPages}
			}
		}
		all, kept = all+m.WeightedCapacity(), kept+m.WeightedCapacity()*m.Other.Turns()
	}
	if f.Weighted && kept < (1-maxWeightedLoss)*all {
		for _, m := range alive {
			m.Other = OtherShare{Share: min(m.Other.Share, maxWeightedLoss)}
		}
	}
}

// grantChances gives a member with other work its chance in a class, if at least half of the less
// affected members serve that class worse than it last did. measured has the members with a history.
func grantChances(c Class, members []*Member, measured []classMember, now time.Time) {
	for _, m := range members {
		if m.Other.Share == 0 {
			continue
		}
		if c == allPages {
			m.grantUnknownClasses(members, now)
			continue
		}
		own := &noHistory
		if i := slices.IndexFunc(measured, func(o classMember) bool { return o.Member == m }); i >= 0 {
			own = measured[i].classHistory
		}
		preferred, worse := 0, 0
		for _, o := range measured {
			if o.Other.Turns() > m.Other.Turns() {
				preferred++
				if o.isWorseThan(own, now) {
					worse++
				}
			}
		}
		if worse > 0 && 2*worse >= preferred {
			m.chances |= 1 << c
		}
	}
}

// grantUnknownClasses gives the member its chance in the classes of which it has served too little for
// a comparison, if at least half of the less affected members have just returned or have slower pages.
// That is most classes on a quiet site, and a session that begins in one of them stays.
func (m *Member) grantUnknownClasses(members []*Member, now time.Time) {
	ownTime, _ := m.meanPageTime()
	preferred, doubtful := 0, 0
	for _, o := range members {
		if o.Other.Turns() <= m.Other.Turns() {
			continue
		}
		preferred++
		// All members are new to an agent that has just started, and one class says nothing about others.
		since := o.Live.Since()
		isUnproven := now.Sub(since) < unprovenTime && since.Sub(m.Live.Since()) > unprovenTime
		if logTime, classes := o.meanPageTime(); isUnproven || (classes > 1 && logTime-ownTime > math.Log(slowTolerance)) {
			doubtful++
		}
	}
	if doubtful == 0 || 2*doubtful < preferred {
		return
	}
	histories := m.Live.classes.Load()
	for c := range allPages {
		if histories == nil || histories[c].count < minClassTimes {
			m.chances |= 1 << c
		}
	}
}

// meanPageTime returns the mean logarithm of the member's recent response times for pages, or NaN if
// there are none, and the number of classes that they come from.
func (m *Member) meanPageTime() (logTime float64, classes int) {
	var sum, count float64
	histories := m.Live.classes.Load()
	for c := 0; histories != nil && c < pageClasses; c++ {
		if h := &histories[c]; h.count > 0 {
			sum, count, classes = sum+h.sum, count+h.count, classes+1
		}
	}
	return sum / count, classes
}

var noHistory classHistory // never written

// isWorseThan reports whether requests fail, are rejected, hang or are slow here, unlike in other.
func (h *classHistory) isWorseThan(other *classHistory, now time.Time) bool {
	mix, otherMix := h.health.StatusMix(), other.health.StatusMix()
	hungAt := h.failures.overdueAt.Load()
	return isFarAbove(mix.Failed, otherMix.Failed) || isFarAbove(mix.Rejected, otherMix.Rejected) ||
		(hungAt > other.failures.overdueAt.Load() && Nanos(now)-hungAt < int64(maxProbeInterval)) ||
		h.sum/h.count-other.sum/other.count > math.Log(slowTolerance) // false without samples
}
