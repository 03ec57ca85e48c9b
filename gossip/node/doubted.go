package node

import (
	"strings"
	"time"
)

// A fault that all members share fails their checks at slightly different times, and ends likewise.
// Meanwhile one member is down while another is up, and moving its sessions would log users out for
// nothing.

const (
	// maxDoubt bounds how long sessions stay on a member that is really the only one to fail.
	maxDoubt = 10 * time.Second
	// minSharedFailures is the share of failed pages from which another member fails too.
	minSharedFailures = 0.1
)

// checkHistory holds the times of a member's health check. Only NewSnapshot uses it.
type checkHistory struct {
	failedAt    time.Time // it was last seen failing
	doubtedFrom time.Time // it began to fail, or the member was last seen as a last resort
}

// Doubted returns the members that keep their sticky sessions although their health check fails,
// because all candidates have just been failing too. The caller must not modify the result.
func (f *Farm) Doubted() []*Member { return f.doubted }

// findDoubtedMembers sets f.doubted. It must follow assessMembers and findBrokenMembers.
func (f *Farm) findDoubtedMembers(alive []*Member, now time.Time) {
	var down []*Member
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
		if now.Sub(h.doubtedFrom) < maxDoubt && !m.isBroken {
			down = append(down, m)
		}
	}
	for _, m := range alive {
		if len(down) > 0 && !m.hasFailedLately(now) {
			return
		}
	}
	if len(alive) > 0 {
		f.doubted = down
	}
}

// mayFailWithFarm reports whether m is down only by a result that its database could cause.
func (m *Member) mayFailWithFarm() bool {
	reason, _ := m.checkFailure()
	isTimeout := strings.HasPrefix(reason, reasonGetPrefix) && NoAnswer(reason)
	return isTimeout || isAccidentalStatus(reason) || showsMaintenance(reason)
}

func (m *Member) hasFailedLately(now time.Time) bool {
	if now.Sub(m.Live.checks.failedAt) < maxDoubt {
		return true
	}
	h := m.Live.pageHistory()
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
