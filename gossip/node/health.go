package node

import (
	"cmp"
	"strings"
	"time"
)

// Health is this agent's assessment of whether a member works. Chains, commands and the status all
// read it; [Penalty] is its effect on one class of requests. An operator's drain is not part of it.
type Health struct {
	State  HealthState
	Faults Fault // the evidence against the member, even if it is too weak or old for Failing

	// AllPages is set if the latest pages have all failed, whatever their class.
	AllPages bool
	// LastResort is set if the member gets requests despite FaultCheck; see [Farm.LastResort].
	LastResort bool
	// NoAnswer is set if its check fails without a response; see [NoAnswer].
	NoAnswer bool
	// CheckTimesOut is set if, beyond that, the check has connected.
	CheckTimesOut bool
	// Maintenance is set for a last resort whose check gets the application's own 503: from the
	// home page, or from any page with serve.check_maintenance.
	Maintenance bool
	// CheckRejection is the 4xx status that fails its check, or 0. It is 0 for 429.
	CheckRejection uint16

	// Pages is what its latest pages show: those of any front, and serve.check_pages.
	Pages HealthState
	// FailsAlone is set if it passes its health check, but fails pages that another member serves.
	FailsAlone bool
	// FailsMostChecks is set if it fails most of serve.check_pages.
	FailsMostChecks bool
	// PassesAgain is set if serve.check_pages have recovered since its last failed request.
	PassesAgain bool

	losesSessions bool // see Member.LosesSession
}

// HealthState summarizes a [Health].
type HealthState uint8

// The states of a member's health.
const (
	HealthUnknown HealthState = iota // there is no evidence, or it is inconclusive
	HealthWorking
	HealthFailing
)

// Fault is a set of reasons to doubt a member.
type Fault uint8

// The faults, beginning with the most fundamental.
const (
	FaultSilent      Fault = 1 << iota // its beats have stopped
	FaultCheck                         // it is down, usually by its health check
	FaultUnreachable                   // this agent's latest contact with it failed
	FaultHangs                         // requests get no response; never moves traffic
	FaultErrors                        // it is demoted for errors, or AllPages get them
	FaultRejections                    // it is demoted for 4xx responses or redirects
	FaultErrorRate                     // most requests fail, perhaps on the whole farm
)

var faultReasons = [...]string{
	"silent", "fails its health check", "unreachable", "requests hang", "fails requests",
	"returns 4xx or redirects where other members succeed", "fails requests",
}

// Has reports whether the member has any of the faults.
func (h Health) Has(f Fault) bool { return h.Faults&f != 0 }

// Reason describes the first fault, or returns "" if there is none.
func (h Health) Reason() string {
	for i, reason := range faultReasons {
		if h.Has(1 << i) {
			return reason
		}
	}
	return ""
}

const (
	// Without further requests, failures count for failureMemory. Those that no other member's
	// results confirm decide the state only for evidenceTime.
	evidenceTime  = 10 * time.Second
	failureMemory = 2 * time.Minute
	// minOutage without a page tells a broken application from a run of requests for a broken page.
	minOutage = 3 * time.Second
	// errorRateMemory is how long FaultErrorRate lasts after an error.
	errorRateMemory = 3 * time.Second
	// demotionDelay covers the moment when a farm-wide error has reached only one member.
	demotionDelay = 2 * time.Second
	// minDemotionShare is a share of bad results that three failures by chance do not reach.
	minDemotionShare = 0.1
	// idleClassRate is the rate of a class that has had no request for about half a minute.
	idleClassRate = 1e-6
)

// Health returns the snapshot's assessment, updated with the faults that must take effect at once.
func (m *Member) Health(now time.Time) Health {
	h := m.assessment
	if m.Live.Pending(now, errorRateMemory) > 0 && m.StatusMix().Failed > 0.5 {
		h.Faults |= FaultErrorRate
	}
	if (m.Service != nil && !m.Service.Ready && !m.Service.isDrained()) || (m.Physical != nil && m.Physical.Standing.Down) {
		h.Faults |= FaultCheck
		h.NoAnswer = (m.Service != nil && awaitsAnswer(m.Service.Why)) || (m.Physical != nil && m.Physical.Standing.NoAnswer)
		reason, _ := m.checkFailure()
		h.CheckTimesOut = h.NoAnswer && strings.HasPrefix(reason, reasonGetPrefix)
	}
	if m.Live.Unreachable(now) || m.Contact() == ContactFailed {
		h.Faults |= FaultUnreachable
	}
	switch {
	case m.IsSilent(now):
		h.State, h.Faults = HealthUnknown, h.Faults|FaultSilent
	case h.Has(FaultUnreachable), h.Has(FaultCheck|FaultErrorRate) && !h.LastResort:
		h.State = HealthFailing
	case h.Faults == 0 && m.Contact() == ContactSucceeded:
		h.State = HealthWorking
	}
	return h
}

// healthHistory is the part of an assessment that outlives its snapshot.
type healthHistory struct {
	demotedClasses  uint32 // one bit for each
	demotedAmong    int    // the number of members that were compared then
	lastResortSince time.Time
	pages           pageEvidence
}

// assessMembers sets each member's health from the results of its requests. It must follow
// compareMembers, with the same members.
func (f *Farm) assessMembers(compared []*Member, now time.Time) {
	for _, m := range f.LastResort(now) {
		reason, _ := m.checkFailure()
		m.assessment.LastResort, m.assessment.Maintenance = true, showsMaintenance(reason)
	}
	for _, m := range f.Members {
		if classes := m.Live.classes.Load(); classes != nil {
			m.assessFailures(classes, compared, now)
			f.assessDemotions(m, classes, len(compared), now)
		} else if !m.Demoted.IsZero() { // by its own report
			m.assessment.add(FaultErrors, now.Sub(m.Demoted) >= demotionDelay)
		}
		if reason, _ := m.checkFailure(); reason != "" && !m.IsSilent(now) {
			m.assessment.CheckRejection = parseRejection(strings.TrimSuffix(reason, reasonExcluded))
		}
		m.assessLastResort(now)
	}
}

func (h *Health) add(f Fault, isConclusive bool) {
	h.Faults |= f
	if isConclusive {
		h.State = HealthFailing
	}
}

// assessFailures finds hangs and runs of errors. Clients also give up on healthy servers, so a hang
// is conclusive only if another member serves the same class, and if it affects several clients.
func (m *Member) assessFailures(classes *[numClasses]classHistory, compared []*Member, now time.Time) {
	for c := range numClasses {
		s := &classes[c].failures
		if s.points.Load() == 0 || s.count(now.Add(-failureMemory)) < minDownRun {
			continue
		}
		if c == allPages && m.hasServedPage(now.Add(-minOutage)) {
			continue
		}
		m.assessment.AllPages = c == allPages
		switch {
		case s.lastHung.Load():
			// After a hang of all pages, it may be minutes until each class has had a request.
			isOver := s.count(now.Add(-evidenceTime)) == 0 && !s.isOverdue(now) &&
				m.hasServedPage(FromNanos(s.lastFailedAt.Load()))
			m.assessment.add(FaultHangs, s.severalHung.Load() && c != allPages && servesClass(compared, c) && !isOver)
		case c == allPages:
			m.assessment.add(FaultErrors, s.count(now.Add(-evidenceTime)) > 0)
		}
	}
}

// minStall is the time without a page after which overdue ones are a stall.
const minStall = 2 * time.Second

// IsStalled reports whether this agent's pages wait for the member far longer than usual, while it
// serves none.
func (m *Member) IsStalled(now time.Time) bool {
	classes := m.Live.classes.Load()
	return classes != nil && classes[allPages].failures.isOverdue(now) && !m.hasServedPage(now.Add(-minStall))
}

// IsStalled reports whether a member is stalled, no other serves a page, and several requests wait.
func (f *Farm) IsStalled(now time.Time) bool {
	waiting, isStalled := int64(0), false
	for _, m := range f.Members {
		if m.hasServedPage(now.Add(-minStall)) {
			return false
		}
		waiting, isStalled = waiting+m.Live.Outstanding(), isStalled || m.IsStalled(now)
	}
	return isStalled && waiting > 1
}

func (m *Member) hasServedPage(since time.Time) bool {
	return m.Live.pageServedAt.Load() > Nanos(since)
}

// servesClass reports whether one of the members has served the class without failures.
func servesClass(members []*Member, c Class) bool {
	for _, m := range members {
		if classes := m.Live.classes.Load(); classes != nil && classes[c].failures.isFlawless() {
			return true
		}
	}
	return false
}

// assessDemotions turns demotions into faults. A demotion ends when the members that it was
// compared with leave. That repairs nothing, so the fault then lasts until a request succeeds.
func (f *Farm) assessDemotions(m *Member, classes *[numClasses]classHistory, compared int, now time.Time) {
	past := &m.Live.assessed
	before := *past
	if m.Demoted.IsZero() && before.demotedClasses == 0 {
		return
	}
	past.demotedClasses = 0
	for c := range numClasses {
		h := &classes[c]
		switch {
		case m.keepsFailing(c, h):
			past.demotedAmong = compared
		case before.demotedClasses&(1<<c) == 0, compared >= before.demotedAmong,
			h.badRun.Load() < minDownRun, f.history.rate[c] < idleClassRate:
			continue
		}
		fault := FaultErrors
		if mix := h.health.StatusMix(); mix.Rejected > mix.Failed {
			fault = FaultRejections
		}
		past.demotedClasses |= 1 << c
		m.assessment.add(fault, now.Sub(m.Demoted) >= demotionDelay)
		m.assessment.AllPages = m.assessment.AllPages ||
			(classes[allPages].badRun.Load() >= minDownRun && !m.hasServedPage(now.Add(-minOutage)))
	}
}

// keepsFailing reports whether the member is demoted for class c, and not just by chance.
func (m *Member) keepsFailing(c Class, h *classHistory) bool {
	own, all := h.health.StatusMix(), m.StatusMix()
	return m.ratings != nil && m.ratings[c].Failing &&
		(max(own.Failed+own.Rejected, all.Failed+all.Rejected) > minDemotionShare || c == allPages)
}

// assessLastResort lets the requests since the member became a last resort overrule its check. Some
// errors are to be expected, at least from the page of that check.
func (m *Member) assessLastResort(now time.Time) {
	h, since := &m.assessment, &m.Live.assessed.lastResortSince
	if !h.LastResort {
		*since = time.Time{}
		return
	}
	*since = cmp.Or(*since, now)
	classes := m.Live.classes.Load()
	seemsDead := h.AllPages || (classes != nil && classes[allPages].failures.isOverdue(now)) ||
		(m.Service != nil && strings.HasPrefix(m.Service.Why, reasonConnectPrefix))
	switch {
	case m.hasServedPage(*since) && (!seemsDead || m.hasServedPage(now.Add(-evidenceTime))):
		h.State, h.AllPages = HealthWorking, false
	case seemsDead:
		h.State = HealthFailing
	default:
		h.State = HealthUnknown
	}
}
