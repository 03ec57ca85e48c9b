package node

import (
	"sync/atomic"
	"time"
)

// failureScore tracks the latest errors and hangs of one class at one member. Unlike the outlier
// tests, it needs no farm to compare with, so it also works for the only member in service.
// Balancing ignores it. Concurrent updates may be lost, which does no harm.
type failureScore struct {
	points       atomic.Int32
	lastFailedAt atomic.Int64  // see Nanos
	lastHung     atomic.Bool   // the last failure was a hang
	lastWasNew   atomic.Bool   // its path had never been served
	hungClient   atomic.Uint32 // of the last hang
	severalHung  atomic.Bool   // the current hangs have more than one client
	overdueAt    atomic.Int64  // when a request was last seen waiting too long
	gaps         errorGaps
}

const (
	pointsPerFailure = 2
	maxFailurePoints = 4 * pointsPerFailure
	// usualFailureShare is the share of errors from which a member counts as failing a class too.
	usualFailureShare = 0.05
)

// RecordHop adds a request that another agent has sent to this node's own member. It shows which
// classes this node serves, which a chain that avoids it would never learn. A failure is no excess
// (see Failures), because only the other agent knows the history of its path. s.Class is ignored.
func (l *Live) RecordHop(now time.Time, s Sample) {
	farm := l.farm.Load()
	if isBalanced := farm != nil && farm.sent[allPages].Load() > 0; !isBalanced || s.Result == GaveUp {
		return
	}
	all, class := l.histories(), ClassOf(s.Method, s.Host, s.Path)
	score := &all[class].failures
	if s.Result == Completed {
		score.gaps.countResult()
		all[allPages].failures.gaps.countResult()
	} else if s.Result == Failed && !score.hasErrors() {
		score.gaps.results.Store(0)
	}
	if class < pageClasses {
		l.scorePage(now, &s, false)
	}
}

// RecordHang adds a request that has waited far longer than usual for its response. It must be
// called every second while the wait lasts, and once with the result Failed if it is given up.
// client is a hash that tells clients apart.
func (l *Live) RecordHang(now time.Time, s Sample, client uint32) {
	all := l.histories()
	if !l.predatesRelease(now, &s) {
		all[s.Class].failures.overdueAt.Store(Nanos(now))
	}
	if s.Class < pageClasses {
		all[allPages].failures.overdueAt.Store(Nanos(now))
	}
	class := &all[s.Class].failures
	if s.Result == Failed {
		isAnother := class.hungClient.Swap(client) != client
		class.severalHung.Store(class.points.Load() > 0 && class.lastHung.Load() && (isAnother || class.severalHung.Load()))
		l.score(now, &s, true)
	}
}

// predatesRelease reports whether the sample's path has been failing everywhere since before the
// member's release. With sticky sessions or a hash, such errors may all reach one member.
func (l *Live) predatesRelease(now time.Time, s *Sample) bool {
	return s.FailingFor > 0 && Nanos(now)-int64(s.FailingFor) < l.releasedAt.Load()
}

// score adds a result to the failure scores.
func (l *Live) score(now time.Time, s *Sample, hung bool) {
	if s.Class < pageClasses {
		l.scorePage(now, s, hung)
	}
	if l.predatesRelease(now, s) {
		return
	}
	all := l.histories()
	all[s.Class].failures.add(now, s, hung, 1)
	all[s.Class].failures.gaps.add(s.Result == Failed)
	if s.Class < pageClasses {
		all[allPages].failures.gaps.add(s.Result == Failed)
	}
}

// scorePage continues or ends the run of failed pages.
func (l *Live) scorePage(now time.Time, s *Sample, hung bool) {
	l.histories()[allPages].failures.add(now, s, hung, maxFailurePoints)
	if s.Result == Completed {
		l.pageServedAt.Store(Nanos(now))
	}
}

// add counts a result. Any response that is not an error removes credit points.
func (s *failureScore) add(now time.Time, r *Sample, hung bool, credit int32) {
	points := s.points.Load()
	if r.Result == Failed {
		s.points.Store(min(points+pointsPerFailure, maxFailurePoints))
		s.lastFailedAt.Store(Nanos(now))
		s.lastHung.Store(hung)
		s.lastWasNew.Store(r.NeverServed)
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

func (s *failureScore) hasErrors() bool { return s.gaps.packed.Load() != 0 }

// isFlawless reports whether there are results, and none of the recent ones is a failure.
func (s *failureScore) isFlawless() bool { return s.gaps.results.Load() > 0 && !s.hasErrors() }

// isOverdue reports whether a request is waiting too long; see Live.RecordHang.
func (s *failureScore) isOverdue(now time.Time) bool {
	at := s.overdueAt.Load()
	return at != 0 && Nanos(now)-at <= int64(overdueExpiry)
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

// countExcess returns the failures of one class that the other member's results do not explain.
// latest replaces s.count, and siteShare is the other's share of errors among all pages.
func (s *failureScore) countExcess(latest int, other *failureScore, siteShare float64, since time.Time) int {
	if other.gaps.results.Load() == 0 {
		return 0 // the class may fail there too
	}
	// If errors are common on the site, some class will have more than its share by chance.
	usual := other.gaps.baseline()
	n := s.countScattered(max(usual, siteShare), since)
	if !other.hasErrors() || (usual < usualFailureShare && other.points.Load() < 2*pointsPerFailure) {
		n = max(n, latest)
	}
	// A few errors mean little if the other has some too, or if their page may never have worked.
	errors, _, _ := s.gaps.read()
	mayBeOld := s.lastWasNew.Load() && int(s.gaps.results.Load()) > errors
	if (n == 1 && other.hasErrors()) || (n < minDownRun && (mayBeOld || other.points.Load() > 0)) {
		return 0
	}
	return n
}

// Failures counts the member's latest errors and hangs, up to four, unless they ended before since.
// Redirects and 4xx responses are not errors.
//
// pages is the number of consecutive failures, except for static files. excess is the highest
// number in any class that the other member is known to serve; two successes offset one failure,
// unless failures keep recurring.
func (l *Live) Failures(other *Live, since time.Time) (pages, excess int) {
	own, others := l.classes.Load(), other.classes.Load()
	if own == nil {
		return 0, 0
	}
	pages = own[allPages].failures.count(since)
	if others == nil {
		return pages, 0
	}
	// The classes of pages also count together, if the other serves each one that fails here.
	pooled := 0
	canPool := true
	siteShare := others[allPages].failures.gaps.baseline()
	for c := range allPages {
		s, o := &own[c].failures, &others[c].failures
		if !s.hasErrors() {
			continue
		}
		excess = max(excess, s.countExcess(s.count(since), o, siteShare, since))
		if c < pageClasses {
			pooled, canPool = pooled+s.count(since), canPool && o.isFlawless()
		}
	}
	if canPool {
		s, o := &own[allPages].failures, &others[allPages].failures
		excess = max(excess, s.countExcess(min(pooled, pages), o, siteShare, since))
	}
	return pages, excess
}
