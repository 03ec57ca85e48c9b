package status

import (
	"math"
	"time"

	"backhand/gossip/node"
)

const (
	// Pages are slow once the slow ones outnumber the others by minSlowLead, and no longer once the
	// others outnumber twice the slow ones by minTimelyLead. Both must take minLeadTime.
	minSlowLead, minTimelyLead = 5, 3
	minLeadTime                = 10 * time.Second
	// Where erraticShare of the pages are slow anyway, as cache misses are, they can reach
	// minSlowLead by chance, and need twice that.
	erraticShare = 0.05

	// A minority is slow once it has minorityExcess more pages that take minorityWait than
	// erraticShare and twice their usual share allow. That must take minorityTime, and needs
	// minUsualPages from before.
	minorityExcess, minUsualPages = 20, 100
	minorityWait, minorityTime    = time.Second, 30 * time.Second

	// speedMemory is how long a judgement lasts without a page.
	speedMemory = 15 * time.Minute
	// usualShareMemory is the time constant of the usual share of slow pages.
	usualShareMemory = time.Hour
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

func (l *lead) reaches(sum float64, d time.Duration) bool {
	return l.sum >= sum && l.last.Sub(l.first) >= d
}

// pageSpeed judges whether the pages of a site, a member or a farm are slower than usual.
type pageSpeed struct {
	isSlow          bool
	onset, recovery lead
	pages           node.PageTally // since the onset

	comparedAt, slowAt time.Time // the last samples with such pages
	timelyAt           time.Time // the last one with mostly timely pages, and no onset

	usual UsualPages // before the onset
}

// UsualPages counts the recent pages outside slow spells. The counts fade with time.
type UsualPages struct {
	Compared float64 `json:"compared"`
	Slow     float64 `json:"slow"`
}

func (u UsualPages) slowShare() float64 { return FiniteOrZero(u.Slow / u.Compared) }

// slownessRule says when pages count as slow.
type slownessRule struct {
	share  float64       // of slow pages that is still no evidence
	excess float64       // how many slow pages beyond that share begin a spell
	lasts  time.Duration // at least
}

// add adds the pages of a sample, and judges whether most are slow.
func (s *pageSpeed) add(t node.PageTally, now time.Time) {
	rule := slownessRule{0.5, minSlowLead / 2.0, minLeadTime}
	if s.usual.slowShare() >= erraticShare {
		rule.excess *= 2
	}
	s.judge(t, rule, now)
}

// addToMinority is like add, but judges whether far more pages are slow than usual.
func (s *pageSpeed) addToMinority(t node.PageTally, now time.Time) {
	if took, _ := t.SlowTime(); took < minorityWait {
		t.Slow, t.SlowLevels, t.UsualLevels = 0, 0, 0
	}
	rule := slownessRule{min(erraticShare+2*s.usual.slowShare(), 1), minorityExcess, minorityTime}
	if s.usual.Compared < minUsualPages && !s.isSlow {
		rule.share = 1
	}
	s.judge(t, rule, now)
}

func (s *pageSpeed) judge(t node.PageTally, rule slownessRule, now time.Time) {
	if t.Compared == 0 {
		return
	}
	s.comparedAt = now
	if t.Slow > 0 {
		s.slowAt = now
	}
	s.pages.Add(t)
	allowed, slow := rule.share*float64(t.Compared), float64(t.Slow)
	if s.isSlow {
		s.recovery.add(allowed-1.5*slow, now, now)
		if s.recovery.reaches(rule.excess*minTimelyLead/minSlowLead, rule.lasts) {
			*s = pageSpeed{comparedAt: now, slowAt: s.recovery.first, timelyAt: now, usual: s.usual}
		}
		return
	}
	took, _ := t.SlowTime()
	s.onset.add(slow-allowed, now.Add(-took), now)
	s.isSlow = s.onset.reaches(rule.excess, rule.lasts)
	if s.onset.sum == 0 {
		keep := math.Exp(-max(now.Sub(s.timelyAt), 0).Seconds() / usualShareMemory.Seconds())
		s.usual = UsualPages{keep*s.usual.Compared + float64(s.pages.Compared), keep*s.usual.Slow + float64(s.pages.Slow)}
		s.pages, s.timelyAt = node.PageTally{}, now
	}
}

// isRecovering reports whether only timely pages have come lately, and enough to end a spell soon.
func (s *pageSpeed) isRecovering(now time.Time) bool {
	const minTime = 2 * time.Second
	return s.recovery.sum >= minTimelyLead/2.0 && now.Sub(s.slowAt) >= minTime
}

// reset forgets an onset or a spell.
func (s *pageSpeed) reset() {
	*s = pageSpeed{comparedAt: s.comparedAt, timelyAt: s.timelyAt, usual: s.usual}
}

// lastSlowTime returns the time until which the pages are known to have been slow.
func (s *pageSpeed) lastSlowTime() time.Time {
	if s.recovery.sum > 0 {
		return s.recovery.first
	}
	return s.slowAt
}
