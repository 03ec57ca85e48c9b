package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

const (
	// releaseWindow is how long after a deployment a problem still counts as having begun with it.
	releaseWindow = time.Minute
	// Requests have risen above riseFactor times their usual rate, and are level up to levelFactor.
	// rateNoise, per second, is added to both.
	riseFactor, levelFactor, rateNoise = 1.4, 1.2, 0.5
	// A problem is not called unclear within minUnclearAge of its start or of another diagnosis,
	// because its evidence is still arriving or fading.
	minUnclearAge = 2 * rateWindow
)

// Release is a recent deployment on one member.
type Release struct {
	Farm, Member string
	// Version and Previous are the member's versions after and before it. Either may be empty,
	// and Previous is empty if that release was bad, or its deployment failed.
	Version, Previous string
	Began, Ended      time.Time // from the start of its program until it returned to service
}

// onset is what was known when a farm's problem began. The zero value means no problem.
type onset struct {
	at        time.Time
	usualRate float64 // of requests; valid if hasUsual is set
	hasUsual  bool
	releases  []Release // that it may have begun with
}

// recordOnset keeps p.onset current. An outage or an overload begins a new problem, even if an
// older one is open.
func (p *farmHistory) recordOnset(cs *clusterStatus, f *farmStatus) {
	var severe, mild []time.Time
	if overload := cs.findOverload(f); overload != nil {
		severe = append(severe, overload.Since)
		if p.busy.isOpen(cs.now) { // a queue can take minutes to form
			severe = append(severe, p.busy.since)
		}
	}
	if f.hasOutage() {
		severe = append(severe, p.outageSince)
	}
	if p.errors.isOpen(cs.now) {
		mild = append(mild, p.errors.since)
	}
	hasLost := false
	for _, m := range f.members {
		switch {
		case m.condition == Lost && f.availableMembers == 0:
			severe, hasLost = append(severe, m.conditionSince), true
		case m.condition == Failing && !m.health.FailsAlone:
			// A member that fails like the others begins no new problem when its drain ends.
			p.sharedFailure.extend(cs.now)
			mild = append(mild, p.sharedFailure.since)
		case m.condition == Lost, m.condition == Failing:
			mild, hasLost = append(mild, m.conditionSince), hasLost || m.condition == Lost
		}
	}
	var at time.Time
	switch {
	case severe != nil:
		at = slices.MinFunc(severe, time.Time.Compare)
	case mild != nil:
		at = slices.MaxFunc(mild, time.Time.Compare)
	}
	if at.IsZero() {
		p.onset = onset{}
	}
	if at.IsZero() || at.Equal(p.onset.at) {
		return
	}
	p.onset = onset{at: at}
	usual, hasUsual := cs.findUsual(f, at)
	p.onset.usualRate, p.onset.hasUsual = float64(usual.requests), hasUsual
	for _, r := range cs.info.Releases {
		// On a quiet site, the first visit may come much later. Health checks do not wait for that.
		isFirstVisit := !hasLost && f.hasOutage() && f.pages.ServedAt.Sub(r.Ended) <= releaseWindow
		followsRelease := !at.Before(r.Began) && (at.Sub(r.Ended) <= releaseWindow || isFirstVisit)
		if r.Farm == f.name && followsRelease {
			p.onset.releases = append(p.onset.releases, r)
		}
	}
}

// findOverload returns the finding that a farm's queue is moving, or nil.
func (cs *clusterStatus) findOverload(f *farmStatus) *finding.Finding {
	i := slices.IndexFunc(cs.info.Findings, func(o finding.Finding) bool { return o.Kind == finding.Overload.Name && o.Subject == f.name })
	if i < 0 || f.isIdle(cs.now) { // the finding covers the last ten seconds
		return nil
	}
	return &cs.info.Findings[i]
}

// memberEvidence sorts the members in service by their health.
type memberEvidence struct {
	all     []*memberStatus
	failing []*memberStatus // lost, or failing their pages
	alone   []*memberStatus // of failing: lost, or failing pages that others serve
	serving int
	cutOff  int // of failing: no beats or connections arrive, which says nothing about the application
}

func (f *farmStatus) sortMembers() (e memberEvidence) {
	for _, m := range f.members {
		if m.condition == Aside {
			continue
		}
		e.all = append(e.all, m)
		switch {
		case m.condition == Lost, m.health.FailsAlone:
			e.failing, e.alone = append(e.failing, m), append(e.alone, m)
		case m.health.Pages == node.HealthFailing, m.failsNow():
			e.failing = append(e.failing, m)
		case m.health.Pages == node.HealthWorking && !m.isStalled:
			e.serving++
		}
		if m.isCutOff() {
			e.cutOff++
		}
	}
	return e
}

// collectFailureEvidence returns the present evidence about pages that fail, hang or wait in a queue.
// It is empty where a cause has its own remedy.
func (cs *clusterStatus) collectFailureEvidence(f *farmStatus) evidence {
	p := f.history
	if p == nil || p.onset.at.IsZero() || f.blamesNoMember() {
		return evidence{}
	}
	m, queue := f.sortMembers(), cs.findOverload(f)
	hang, _ := cs.describeHang(f)
	isOutage := f.hasOutage() || f.availableMembers == 0
	noneServes := m.serving == 0 && (isOutage || hang != "" || f.failsEverything())
	hitsPages := f.pages != nil || isOutage || hang != ""
	// The mean takes many seconds to show a rise, and requests finish no faster than the hosts work.
	rate := max(p.rate, f.arrivalRate())
	hasRisen := p.onset.hasUsual && p.rate > riseFactor*p.onset.usualRate+rateNoise
	// A scanner multiplies the requests of a quiet site, but that causes no errors.
	mayBeLoad := queue != nil || (hasRisen && !f.isIdle(cs.now) && (hang != "" || rate >= minSignificantRate))

	e := evidence{symptom: symptomFailing, subject: f.problemLabel(), all: m.all, releases: p.onset.releases}
	switch {
	case len(m.alone) > 0 && !noneServes && queue == nil && (m.serving > 0 || len(m.failing) == len(m.alone)):
		e.alone = m.alone
	case len(m.all) == 0, m.cutOff > 0 && m.cutOff == len(m.failing) && queue == nil:
		return evidence{}
	case f.isInMaintenance():
		e.isMaintenance = true
	case (queue != nil || hang != "") && !hasRisen && !f.hasOutage() && f.spell.isShared():
		e.symptom, e.isShared = symptomQueued, true // the spell has compared the requests for longer
	case queue != nil && cs.now.Sub(p.downAt) <= errorGap, hasRisen && !f.hasOutage() && cs.now.Sub(p.sharedAt) <= errorGap:
		return evidence{} // it may be the backlog of that fault
	case queue != nil && (hasRisen || !p.onset.hasUsual):
		e.overload = diagnosis{
			explanation: "This is an overload: " + sanitizeFinding(*queue).ProblemText(), remedy: human.Printable(queue.Remedy), account: ", in an overload",
		}
	case queue != nil && rate <= levelFactor*p.onset.usualRate+rateNoise:
		e.symptom, e.missing, e.isShared = symptomQueued, f.findMissingMembers(p.onset.at), true
	case queue == nil && f.rejectsChecks() && (!f.hasOutage() || strings.HasPrefix(f.pages.Reason, "4")):
	case mayBeLoad:
		e.doubt.explanation = fmt.Sprintf("%s; requests have risen %s, and backhand top --all shows whose", unclearCause, describeRise(p.onset.usualRate, rate))
	case noneServes && len(m.failing)-m.cutOff >= min(2, len(m.all)-m.cutOff):
		e.isShared = true
		if cs.history.SharedPatience(f.name) > 0 && !f.hasOutage() { // their pages still arrive
			e.symptom = symptomQueued
		}
	case hitsPages && cs.now.Sub(p.onset.at) >= minUnclearAge && cs.now.Sub(p.diagnosedAt) >= minUnclearAge:
		e.doubt.explanation = unclearCause + "; backhand errors lists the failed requests"
	}
	// Errors that come only from hosts without the release are no evidence against it.
	isAffected := func(m *memberStatus) bool {
		isReleased := slices.ContainsFunc(e.releases, func(r Release) bool { return r.Member == m.member.Name })
		return isReleased && (m.health.Pages != node.HealthWorking || m.errorRate > 0 || m.condition != Well)
	}
	isOfOthers := !isOutage && hang == "" && !slices.ContainsFunc(f.members, isAffected)
	if (!hitsPages || isOfOthers) && queue == nil && e.alone == nil {
		e.releases = nil
	}
	e.hitsOthers = slices.ContainsFunc(m.failing, func(m *memberStatus) bool {
		return !slices.ContainsFunc(e.releases, func(r Release) bool { return r.Member == m.member.Name })
	})
	return e
}

// blamesNoMember reports whether all errors are the fronts' own, such as those of an
// authentication service, while members are available.
func (f *farmStatus) blamesNoMember() bool {
	return f.availableMembers > 0 && f.hasOwnError && !f.hasMemberError
}

// isInMaintenance reports whether the pages get the application's 503. A health page also gets it
// without its database, so the checks decide only while no page says otherwise.
func (f *farmStatus) isInMaintenance() bool {
	checksSaySo := slices.ContainsFunc(f.members, func(m *memberStatus) bool { return m.health.Maintenance })
	if f.pages == nil || slices.Contains(ownErrorReasons, f.pages.Reason) {
		return checksSaySo && !f.hasOtherThan503
	}
	return f.pages.Reason == "503" && (f.pages.IsOutage || checksSaySo)
}

// findMissingMembers returns the members whose absence may have caused an overload at that time. A
// failing health check is no such absence, because a slow database causes that too.
func (f *farmStatus) findMissingMembers(onset time.Time) []*memberStatus {
	return slices.DeleteFunc(slices.Clone(f.members), func(m *memberStatus) bool {
		isAbsent := m.condition == Aside || (m.condition == Lost && m.isCutOff())
		return !isAbsent || onset.Sub(m.conditionSince) > maxUsualSteps*StepDuration
	})
}
