package node

import (
	"sync/atomic"
	"time"
)

// failureScore tracks the latest errors of one class at one member. Unlike the outlier tests, it
// needs no farm to compare with, so it also works for the only member in service. Concurrent
// updates may be lost, which does no harm.
type failureScore struct {
	points       atomic.Int32
	lastFailedAt atomic.Int64 // see Nanos
	gaps         errorGaps
}

const (
	pointsPerFailure = 2
	maxFailurePoints = 4 * pointsPerFailure
	// usualFailureShare is the share of errors from which a member counts as failing a class too.
	usualFailureShare = 0.05
)

// add counts a result. Any response that is not an error removes credit points.
func (s *failureScore) add(now time.Time, r Result, credit int32) {
	s.gaps.add(r == Failed)
	if points := s.points.Load(); r == Failed {
		s.points.Store(min(points+pointsPerFailure, maxFailurePoints))
		s.lastFailedAt.Store(Nanos(now))
	} else if points > 0 {
		s.points.Store(max(points-credit, 0))
	}
}

// count returns the score in failures, or 0 if the last one is older than since.
func (s *failureScore) count(since time.Time) int {
	if s.lastFailedAt.Load() < Nanos(since) {
		return 0
	}
	return int(s.points.Load() / pointsPerFailure)
}

// countScattered is like count for errors between many successes, as from one broken page of a
// class. It returns the highest score if they are far more frequent than at the other member. While
// they may still turn out to be, it returns 1, or 2 if they have recurred.
func (s *failureScore) countScattered(otherShare float64, since time.Time) int {
	errors, latestGap, share := s.gaps.read()
	switch limit := usualFailureShare + 4*otherShare; {
	case errors == 0 || s.lastFailedAt.Load() < Nanos(since):
	case errors == maxGapErrors && share > limit:
		return maxFailurePoints / pointsPerFailure
	case float64(latestGap)*limit >= 2: // a broken page would have failed twice since
	case share > limit/2: // a share from few errors is imprecise
		return 2
	default:
		return 1
	}
	return 0
}

// Failures counts the member's latest errors, up to four, unless they ended before since. Redirects
// and 4xx responses are not errors.
//
// pages is the number of consecutive errors, except for static files. excess is the highest number
// in any class that does not also fail at the other member; two successes offset one error,
// unless errors keep recurring.
func (l *Live) Failures(other *Live, since time.Time) (pages, excess int) {
	own, others := l.classes.Load(), other.classes.Load()
	if own == nil {
		return 0, 0
	}
	for c := range numClasses {
		if others == nil || others[c].failures.points.Load() < 2*pointsPerFailure &&
			others[c].health.failed.badShare() < usualFailureShare {
			excess = max(excess, own[c].failures.count(since))
		}
		if others != nil {
			// If errors are common on the site, some class will have more than its share by chance.
			usual := max(others[c].failures.gaps.baseline(), others[allPages].failures.gaps.baseline())
			excess = max(excess, own[c].failures.countScattered(usual, since))
		}
	}
	return own[allPages].failures.count(since), excess
}
