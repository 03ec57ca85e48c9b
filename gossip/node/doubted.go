package node

import (
	"slices"
	"strings"
	"time"
)

// A fault that all members share fails their checks at slightly different times, and ends likewise.
// Meanwhile one member is down while another is up, and moving its sessions would log users out for
// nothing.

const (
	// maxDoubt bounds how long sessions stay on a member that is really the only one to fail.
	maxDoubt = 10 * time.Second
	// deliberateDoubt is how long they stay on the first member to enter maintenance, or to reject its
	// check. Its quick answer is no danger, and the others may show no sign before their checks fail.
	deliberateDoubt = 3 * time.Second
	// minSharedFailures is the share of failed pages from which another member fails too.
	minSharedFailures = 0.1
)

// checkHistory holds the times of a member's health check. Only NewSnapshot uses it.
type checkHistory struct {
	failedAt    time.Time // it was last seen failing
	doubtedFrom time.Time // it began to fail, or the member was last seen as a last resort
}

// Doubted returns the members that keep their sticky sessions although their health check fails,
// because the fault may be the whole farm's. The caller must not modify the result.
func (f *Farm) Doubted() []*Member { return f.doubted }

// findDoubtedMembers sets f.doubted. It must follow assessMembers and findBrokenMembers.
func (f *Farm) findDoubtedMembers(alive []*Member, now time.Time) {
	isServing := func(m *Member) bool { return !m.hasFailedLately(now) }
	for _, m := range f.Members {
		h := &m.Live.checks
		if !m.mayFailWithFarm() || m.IsSilent(now) {
			h.doubtedFrom = time.Time{}
			continue
		}
		h.failedAt = now
		if h.doubtedFrom.IsZero() || m.assessment.LastResort {
			h.doubtedFrom = now
		}
		reason, _ := m.checkFailure()
		switch age := now.Sub(h.doubtedFrom); {
		case len(alive) == 0, m.assessment.losesSessions, age >= maxDoubt:
		case age < deliberateDoubt && isDeliberate(reason), !slices.ContainsFunc(alive, isServing):
			f.doubted = append(f.doubted, m)
		}
	}
}

// mayFailWithFarm reports whether m is down only by a result that its database could cause.
func (m *Member) mayFailWithFarm() bool {
	reason, _ := m.checkFailure()
	isTimeout := strings.HasPrefix(reason, reasonGetPrefix) && NoAnswer(reason)
	return isTimeout || isAccidentalStatus(reason) || isDeliberate(reason)
}

func isDeliberate(reason string) bool { return showsMaintenance(reason) || parseRejection(reason) != 0 }

func (m *Member) hasFailedLately(now time.Time) bool {
	if now.Sub(m.Live.checks.failedAt) < maxDoubt {
		return true
	}
	h := m.Live.pages.Load()
	if h == nil {
		return false
	}
	var failed, all float64
	for _, r := range append(h.own.recent(now), h.announced.recent(now)...) {
		if r.at < Nanos(now.Add(-maxDoubt)) {
			continue
		}
		all++
		if r.failed {
			failed++
		}
	}
	return failed > 0 && failed >= minSharedFailures*all
}
