package status

import (
	"time"

	"backhand/gossip/node"
)

const (
	// Pages are slow once the slow ones outnumber the others by minSlowLead, and no longer once the
	// others outnumber twice the slow ones by minTimelyLead. Both must take minLeadTime.
	minSlowLead, minTimelyLead = 5, 3
	minLeadTime                = 10 * time.Second
	// minQuickSlowLead applies to quick pages, whose cache misses can reach minSlowLead by chance.
	minQuickSlowLead = 10
	// speedMemory is how long a judgement lasts without a page.
	speedMemory = 15 * time.Minute
)

// lead is a sum of evidence that never falls below zero (CUSUM). It needs no window, and so works
// at any rate of requests.
type lead struct {
	sum         float64
	first, last time.Time // of the gains since it was zero
}

// add adds the evidence of a period.
func (l *lead) add(gain float64, from, until time.Time) {
	if gain > 0 && l.sum == 0 {
		l.first = from
	}
	if gain > 0 {
		l.last = until
	}
	l.sum = max(l.sum+gain, 0)
}

func (l *lead) reaches(sum float64) bool { return l.sum >= sum && l.last.Sub(l.first) >= minLeadTime }

// pageSpeed judges whether most pages of a site, or of a member, are slower than usual.
type pageSpeed struct {
	isSlow          bool
	onset, recovery lead
	pages           node.PageTally // since the onset

	comparedAt, slowAt time.Time // the last samples with such pages
	timelyAt           time.Time // the last one with mostly timely pages, and no onset
}

// add adds the pages of a sample.
func (s *pageSpeed) add(t node.PageTally, areQuick bool, now time.Time) {
	if t.Compared == 0 {
		return
	}
	s.comparedAt = now
	if t.Slow > 0 {
		s.slowAt = now
	}
	s.pages.Add(t)
	compared, slow := float64(t.Compared), float64(t.Slow)
	if s.isSlow {
		s.recovery.add(compared-3*slow, now, now)
		if s.recovery.reaches(minTimelyLead) {
			*s = pageSpeed{comparedAt: now, slowAt: s.recovery.first, timelyAt: now}
		}
		return
	}
	took, _ := t.SlowTime()
	s.onset.add(2*slow-compared, now.Add(-took), now)
	s.isSlow = s.onset.reaches(minQuickSlowLead) || (!areQuick && s.onset.reaches(minSlowLead))
	if s.onset.sum == 0 {
		s.pages, s.timelyAt = node.PageTally{}, now
	}
}

// lastSlowTime returns the time until which the pages are known to have been slow.
func (s *pageSpeed) lastSlowTime() time.Time {
	if s.recovery.sum > 0 {
		return s.recovery.first
	}
	return s.slowAt
}
