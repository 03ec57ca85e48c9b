package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// The values of [Cause.Diagnosis].
const (
	diagnosisHost        = "host"
	DiagnosisRelease     = "release"
	diagnosisShared      = "shared"
	diagnosisOverload    = "overload"
	diagnosisLimit       = "limit"
	DiagnosisRefusal     = "refusal"
	diagnosisMaintenance = "maintenance"
	diagnosisUnclear     = "unclear"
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

const unclearCause = "The cause is unclear"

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

// diagnosis is the likely cause of a farm's problem.
type diagnosis struct{ code, explanation, remedy string }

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

// followsOverload reports whether the farm's problem is an overload, or has no cause of its own
// just after one. Its pages fail in waves, which are one problem to the operator.
func (cs *clusterStatus) followsOverload(f *farmStatus) bool {
	hasNoCause := f.diagnosis.code == "" || f.diagnosis.code == diagnosisUnclear
	return f.diagnosis.code == diagnosisOverload || (hasNoCause && f.history != nil && cs.now.Sub(f.history.overloadedAt) <= errorGap)
}

// refusalDiagnoses has the diagnoses of an outage of refused visitors, by [PageProblem.Reason].
var refusalDiagnoses = map[string]diagnosis{
	"400": {
		DiagnosisRefusal, "The application answers their requests with 400",
		"read its log, and check that it accepts the site's name and trusts X-Forwarded-For from the agent",
	},
	"403": {
		DiagnosisRefusal, "The web server or the application answers their requests with 403",
		"read its log, and check its rules for addresses",
	},
	"429": {
		diagnosisLimit, "A rate limit on the web servers answers them with 429",
		"check that the web server and the application read each visitor's address from X-Forwarded-For",
	},
	"allow": {
		DiagnosisRefusal, "A route's allow refuses visitors that were served before",
		"run backhand errors to see their addresses, and check allow and trusted_proxies",
	},
	"clients": {
		DiagnosisRefusal, "They connect to a member that accepts only requests from fronts",
		"point DNS or your proxy at a front, or set clients = true in that member's [[listen]]",
	},
}

// diagnose returns the likely cause of a farm's problem. No host is blamed just after a fault of
// all, because they recover at different times.
func (cs *clusterStatus) diagnose(f *farmStatus) diagnosis {
	p := cmp.Or(f.history, new(farmHistory))
	// The agent's own requests may get 403 from a rule for its address, which has another remedy.
	if f.hasOutage() && (f.pages.Reason != "403" || f.pages.IsRefusal) {
		if d, ok := refusalDiagnoses[f.pages.Reason]; ok {
			return d
		}
	}
	d := cs.diagnoseNow(f)
	if d.code != diagnosisHost || cs.now.Sub(p.sharedAt) > errorGap {
		return d
	}
	if e := f.sortMembers(); len(e.failing) > e.cutOff {
		return diagnosis{p.shared.code, "All hosts were affected, and some work again", p.shared.remedy}
	}
	return d
}

// diagnoseNow tells the causes apart. Where the evidence is unclear, it gives no advice.
func (cs *clusterStatus) diagnoseNow(f *farmStatus) diagnosis {
	p := f.history
	if p == nil || p.onset.at.IsZero() {
		return diagnosis{}
	}
	e, overload := f.sortMembers(), cs.findOverload(f)
	hang, _ := cs.describeHang(f)
	isOutage := f.hasOutage() || f.availableMembers == 0
	noneServes := e.serving == 0 && (isOutage || hang != "" || f.failsEverything())
	failsOnSomeHosts := len(e.alone) > 0 && !noneServes && overload == nil && (e.serving > 0 || len(e.failing) == len(e.alone))
	failsOnAllHosts := noneServes && len(e.failing)-e.cutOff >= min(2, len(e.all)-e.cutOff)
	// The mean takes many seconds to show a rise, and requests finish no faster than the hosts work.
	rate := max(p.rate, f.arrivalRate())
	hasRisen := p.onset.hasUsual && p.rate > riseFactor*p.onset.usualRate+rateNoise
	// A scanner multiplies the requests of a quiet site, but that causes no errors.
	mayBeLoad := hasRisen && !f.isIdle(cs.now) && (hang != "" || rate >= minSignificantRate)
	hitsPages := f.pages != nil || isOutage || hang != ""
	isLevel := p.onset.hasUsual && rate <= levelFactor*p.onset.usualRate+rateNoise

	switch releases := p.onset.releases; {
	case len(e.all) == 0 || f.blamesNoMember():
		return diagnosis{}
	case failsOnSomeHosts:
		releases = slices.DeleteFunc(slices.Clone(releases), func(r Release) bool {
			return !slices.ContainsFunc(e.alone, func(m *memberStatus) bool { return m.member.Name == r.Member && !m.isCutOff() })
		})
		if len(releases) > 0 {
			return diagnoseRelease(releases, false)
		}
		return diagnoseHosts(e.alone)
	case e.cutOff > 0 && e.cutOff == len(e.failing) && overload == nil:
		return diagnosis{} // their cause has the remedy
	case f.isInMaintenance():
		return diagnosis{
			diagnosisMaintenance, "The application of " + f.problemLabel() + " answers with 503 everywhere, as in maintenance",
			"end the maintenance mode when you are done; if there is none, check that the application runs",
		}
	case overload != nil && cs.now.Sub(p.downAt) <= errorGap: // it may be the backlog of that outage
		return diagnosis{}
	case overload != nil && (hasRisen || !p.onset.hasUsual):
		return diagnosis{diagnosisOverload, "This is an overload: " + sanitizeFinding(*overload).ProblemText(), human.Printable(overload.Remedy)}
	case len(releases) > 0 && (hitsPages || overload != nil):
		hasRelease := func(m *memberStatus) bool {
			return slices.ContainsFunc(releases, func(r Release) bool { return r.Member == m.member.Name })
		}
		return diagnoseRelease(releases, slices.ContainsFunc(e.failing, func(m *memberStatus) bool { return !hasRelease(m) }))
	case overload == nil && f.rejectsChecks() && (!f.hasOutage() || strings.HasPrefix(f.pages.Reason, "4")):
		return diagnosis{} // its cause has the remedy
	case overload != nil && isLevel:
		if missing := f.findMissingMembers(p.onset.at); len(missing) > 0 {
			return diagnoseMissingHosts(missing)
		}
		return diagnoseShared(f.problemLabel(), e.all, "slow")
	case overload != nil, mayBeLoad:
		text := fmt.Sprintf("; requests have risen from %s/s to %s/s, and backhand top shows whose",
			FormatRate(p.onset.usualRate), FormatRate(rate))
		return diagnosis{code: diagnosisUnclear, explanation: unclearCause + text}
	case failsOnAllHosts:
		return diagnoseShared(f.problemLabel(), e.all, "failing")
	case !hitsPages, cs.now.Sub(p.onset.at) < minUnclearAge, cs.now.Sub(p.diagnosedAt) < minUnclearAge:
		return diagnosis{}
	}
	return diagnosis{code: diagnosisUnclear, explanation: unclearCause + "; backhand errors lists the failed requests"}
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

func diagnoseHosts(failing []*memberStatus) diagnosis {
	// Balancing has already routed around a host that is cut off, so another one is more urgent.
	first := failing[max(slices.IndexFunc(failing, func(m *memberStatus) bool { return !m.isCutOff() }), 0)]
	subject := trackedCause{}.withMembers(failing).SubjectText()
	explanation := "Only " + subject + " is affected, and the others serve"
	if len(failing) > 1 {
		explanation = "Only " + subject + " are affected, and the others serve"
	}
	if first.hasFullDisk() {
		return diagnosis{
			diagnosisHost, explanation + "; the disk of " + ShortenName(human.Printable(first.member.Name)) + " is full",
			"free disk space there, and restart the application if it does not recover",
		}
	}
	return diagnosis{diagnosisHost, explanation, first.describeRemedy()}
}

// findMissingMembers returns the members whose absence may have caused an overload at that time. A
// failing health check is no such absence, because a slow database causes that too.
func (f *farmStatus) findMissingMembers(onset time.Time) []*memberStatus {
	return slices.DeleteFunc(slices.Clone(f.members), func(m *memberStatus) bool {
		isAbsent := m.condition == Aside || (m.condition == Lost && m.isCutOff())
		return !isAbsent || onset.Sub(m.conditionSince) > maxUsualSteps*StepDuration
	})
}

func diagnoseMissingHosts(missing []*memberStatus) diagnosis {
	remedy := "put " + ShortenName(human.Printable(missing[0].member.Name)) + " back in service"
	if missing[0].isCutOff() {
		remedy = missing[0].describeRemedy()
	}
	return diagnosis{diagnosisHost, "The other hosts cannot keep up without " + trackedCause{}.withMembers(missing).SubjectText(), remedy}
}

// diagnoseRelease blames the releases. hitsOthers says that hosts without them fail too.
func diagnoseRelease(releases []Release, hitsOthers bool) diagnosis {
	// A host that has been rolled back, and is waiting for the next release, shows no new version.
	if versioned := slices.DeleteFunc(slices.Clone(releases), func(r Release) bool { return r.Version == "" }); len(versioned) > 0 {
		releases = versioned
	}
	byStart := func(a, b Release) int { return a.Began.Compare(b.Began) }
	latest := slices.MaxFunc(releases, byStart)
	releases = slices.DeleteFunc(slices.Clone(releases), func(r Release) bool { return r.Version != latest.Version })
	first := slices.MinFunc(releases, byStart)
	var names []string
	for _, r := range releases[:min(len(releases), MaxNamedMembers)] {
		names = append(names, ShortenName(human.Printable(r.Member)))
	}
	hosts := Cause{Members: names, More: len(releases) - len(names)}.SubjectText()
	d := diagnosis{
		code:        DiagnosisRelease,
		explanation: "This began with the deployment of " + cmp.Or(human.Printable(first.Version), "a release") + " on " + hosts,
		remedy:      "roll back there, by running the same backhand deploy with " + cmp.Or(human.Printable(first.Previous), "the last version that worked"),
	}
	if hitsOthers {
		d.explanation += ", and the other hosts fail too"
		d.remedy = "check what the hosts share, such as the database; if the release has changed it, " +
			"undo that and " + d.remedy
	}
	return d
}

// diagnoseShared blames what the members of the named sites have in common. state is "failing" or
// "slow".
func diagnoseShared(name string, all []*memberStatus, state string) diagnosis {
	d := diagnosis{diagnosisShared, "All hosts of " + name + " are " + state, "check what they share, such as the database"}
	if len(all) == 1 {
		d = diagnosis{diagnosisShared, "The only host of " + name + " is " + state, "check the application and its database"}
	}
	if full := slices.DeleteFunc(slices.Clone(all), func(m *memberStatus) bool { return !m.hasFullDisk() }); len(full) > 0 {
		d.explanation += "; the disk of " + trackedCause{}.withMembers(full).SubjectText() + " is full"
		d.remedy = "free disk space, and " + d.remedy
	}
	return d
}

// isCutOff reports whether the member's beats or connections fail. An agent would report a broken
// application in its beats.
func (m *memberStatus) isCutOff() bool {
	return m.state() == Stale || (m.state() == Unreachable && m.member.Answers())
}

func (m *memberStatus) hasFullDisk() bool {
	return m.member.Node != nil && m.member.Node.DiskFull && !m.isCutOff()
}

// describeRemedy returns the advice for a member that fails while others serve.
func (m *memberStatus) describeRemedy() string {
	name := ShortenName(human.Printable(m.member.Name))
	switch {
	case m.state() == Stale && m.member.Node != nil:
		return "start the host and its agent; if it is gone for good, run backhand forget " + human.NodeArgument(m.member.Name, m.member.Node.Addr.String())
	case m.isCutOff():
		return "check that its agent runs; if it does, run backhand doctor, and check the firewalls"
	}
	return "check the web server and the application's log on " + name
}

// explainCauses adds the diagnosis and the alerts to the causes of one farm.
func (cs *clusterStatus) explainCauses(f *farmStatus, causes []trackedCause) {
	f.diagnosis = cs.diagnose(f)
	lead := -1
	for i := range causes {
		c := &causes[i]
		cs.setAlert(f, c)
		if c.kind == causeFailedRequests && f.diagnosis.code == diagnosisShared {
			c.Members, c.More = nil, 0 // the last error could have come from any
		}
		isAbout := c.kind != causeClosedFarm && (c.kind < causeNearCapacity || cs.findOverload(f) != nil)
		if c.kind == causeMembersUnavailable && f.diagnosis.code == diagnosisOverload {
			isAbout = false // more servers would not bring that one back
		}
		if isAbout && (lead < 0 || cmp.Or(cmp.Compare(causes[lead].Level, c.Level), cmp.Compare(c.kind, causes[lead].kind)) < 0) {
			lead = i
		}
	}
	// A farm whose requests succeed despite its checks has that in its finding.
	if lead < 0 || (causes[lead].kind == causeNoMemberAvailable && causes[lead].Level < finding.LevelErrors) {
		f.diagnosis = diagnosis{}
	}
	slow := slices.IndexFunc(causes, func(c trackedCause) bool { return c.kind == causeSlowFarm })
	if slow >= 0 && f.diagnosis.code == "" {
		f.diagnosis, lead = f.spell.evidence.leading.diagnosis, slow
	}
	if d := f.diagnosis; d.code != "" {
		c := &causes[lead]
		c.Diagnosis = d.code
		c.Explanation = d.explanation
		c.Remedy = d.remedy
		if d.code == diagnosisShared || d.code == diagnosisUnclear {
			c.Explanation += cs.describeWatchedWork()
		}
		if slow >= 0 && slow != lead { // such as a member that has failed before
			d = f.spell.evidence.leading.diagnosis
			causes[slow].Explanation, causes[slow].Remedy = d.explanation, d.remedy
		}
		return
	}
	for i := range causes {
		causes[i].Remedy = cmp.Or(causes[i].Remedy, firstSteps[causes[i].kind])
	}
}

// firstSteps has the remedies for the causes of a farm without a diagnosis.
var firstSteps = map[causeKind]string{
	causeFailedRequests: "run backhand errors to list the failed requests",
	causeHangingFarm:    "run backhand top --now to see which pages wait",
	causeStalledFarm:    "run backhand top if this lasts",
	causeNearCapacity:   "run backhand top to see whose requests these are",
	causeSlowFarm:       "run backhand top to see which pages are slow",
}

// removeSymptoms removes the findings that would send the operator after the wrong cause.
func (cs *clusterStatus) removeSymptoms(all []finding.Finding) []finding.Finding {
	return slices.DeleteFunc(all, func(o finding.Finding) bool {
		return finding.ByName(o.Kind).IsSymptom && slices.ContainsFunc(cs.farms, func(f *farmStatus) bool {
			return f.name == o.Subject && (f.diagnosis.code == diagnosisShared || (o.Kind == finding.Overload.Name && f.isIdle(cs.now)))
		})
	})
}
