package node

import (
	"slices"
	"time"
)

const (
	// pageChecksExpiry is how long a call of SetPageChecks counts.
	pageChecksExpiry = 3 * time.Second
	// maxServingShare of failures lets a member count as serving, despite a broken page.
	maxServingShare = 0.3
	// blameFactor is how many times more of its requests a member must fail to take the blame. With
	// a page that is broken everywhere, some member fails most by chance.
	blameFactor = 3
)

// pageChecks counts the results of an agent's requests to its own origin.
type pageChecks struct {
	passed, failed int
	at             time.Time
}

// SetPageChecks records how many of serve.check_pages the member passes and fails. It must be
// called every second while those results are current.
func (l *Live) SetPageChecks(now time.Time, passed, failed int) {
	l.pageChecks.Store(&pageChecks{passed, failed, now})
}

// pageEvidence follows a member's results across snapshots, including those of other fronts.
type pageEvidence struct {
	checks             pageChecks
	checksFailSince    time.Time
	failsMostAlone     bool // it fails most of its checks, and another member passes them
	servedAt, failedAt time.Time
	passedAt           time.Time // when its checks last recovered
	failures           uint64    // Live.Failed
}

func (m *Member) updatePageEvidence(now time.Time) *pageEvidence {
	e := &m.Live.assessed.pages
	before := e.checks
	e.checks = pageChecks{}
	if c := m.Live.pageChecks.Load(); c != nil && now.Sub(c.at) < pageChecksExpiry {
		e.checks = *c
	}
	if before.failed == 0 {
		e.checksFailSince = now
	}
	hasBeat := m.Answers() && !m.IsSilent(now)
	passesAgain := e.checks.failed < before.failed && e.checks.passed > 0
	if passesAgain && e.checks.failed == 0 {
		e.passedAt = now
	}
	if passesAgain || (hasBeat && m.Service.Completions > 0) {
		e.servedAt = now
	}
	if n := m.Live.Failed(); n != e.failures || (hasBeat && m.Service.Errors > 0) {
		e.failedAt, e.failures = now, n
	}
	return e
}

// assessPages sets Pages, FailsAlone and FailsMostChecks in each member's Health. It must follow
// assessMembers and findBrokenMembers.
func (f *Farm) assessPages(alive []*Member, now time.Time) {
	for _, m := range f.Members {
		e := m.updatePageEvidence(now)
		m.assessment.FailsMostChecks = e.checks.failed > e.checks.passed
		m.assessment.PassesAgain = e.checks.failed == 0 && e.passedAt.After(e.failedAt)
		m.assessment.Pages = m.judgePages(now)
	}
	for _, m := range alive {
		failsChecks := m.failsChecksAlone(alive)
		m.Live.assessed.pages.failsMostAlone = failsChecks && m.assessment.FailsMostChecks
		m.assessment.FailsAlone = failsChecks || m.failsRequestsAlone(alive)
	}
}

// demoteByChecks demotes the members that the last snapshot found to fail most of their checks
// alone. A quiet site has too few requests to show that. As in any comparison, at most half are
// demoted.
func (f *Farm) demoteByChecks(members []*Member) {
	demoted := 0
	for _, m := range members {
		if m.Live.assessed.pages.failsMostAlone && demoted < len(members)/2 {
			demoted++
			m.avoid(allPages, true, minRequestsPerProbe)
			f.demote(m, allPages)
		}
	}
}

func (m *Member) judgePages(now time.Time) HealthState {
	e, h, share := &m.Live.assessed.pages, &m.assessment, m.StatusMix().Failed
	hasServed := func(since time.Time) bool { return e.servedAt.After(since) || m.hasServedPage(since) }
	hasJustFailed := now.Sub(e.failedAt) < evidenceTime
	// A demotion lasts until each class has had a probe request.
	hasRecovered := h.Faults&^FaultErrors == 0 && !hasJustFailed && hasServed(e.failedAt)
	isKnownToFail := h.State == HealthFailing || h.AllPages || h.losesSessions
	switch {
	case h.FailsMostChecks, isKnownToFail && !hasRecovered, hasJustFailed && share > maxServingShare:
		return HealthFailing
	case e.checks.passed > 0, hasServed(now.Add(-evidenceTime)):
		return HealthWorking
	case h.Has(FaultHangs):
		return HealthFailing
	}
	return HealthUnknown
}

// failsChecksAlone reports whether another member passes pages that m fails. For one that requests
// none, this agent's clients decide.
func (m *Member) failsChecksAlone(alive []*Member) bool {
	own := &m.Live.assessed.pages
	return own.checks.failed > 0 && slices.ContainsFunc(alive, func(o *Member) bool {
		theirs := o.Live.assessed.pages.checks
		if theirs.passed+theirs.failed > 0 {
			return theirs.passed > own.checks.passed && theirs.failed < own.checks.failed
		}
		return o.assessment.Pages != HealthFailing &&
			o.hasServedPage(own.checksFailSince) && !m.hasServedPage(own.checksFailSince)
	})
}

// failsRequestsAlone reports whether balancing has found that others serve what m does not.
func (m *Member) failsRequestsAlone(alive []*Member) bool {
	h := &m.assessment
	isSingledOut := h.State == HealthFailing && (!m.Demoted.IsZero() || h.Has(FaultHangs))
	if h.Pages != HealthFailing || (!isSingledOut && !h.losesSessions) {
		return false
	}
	works := func(o *Member) bool { return o.assessment.Pages == HealthWorking }
	failsAsOften := func(o *Member) bool {
		return works(o) && blameFactor*o.StatusMix().Failed > m.StatusMix().Failed
	}
	needsNoErrors := h.losesSessions || h.Has(FaultHangs|FaultRejections)
	return slices.ContainsFunc(alive, works) && (needsNoErrors || !slices.ContainsFunc(alive, failsAsOften))
}
