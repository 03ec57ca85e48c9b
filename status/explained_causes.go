package status

import (
	"cmp"
	"slices"

	"backhand/gossip/finding"
)

// refusalDiagnoses has the diagnoses of an outage of refused visitors, by [PageProblem.Reason].
var refusalDiagnoses = map[string]diagnosis{
	"400": {
		code: DiagnosisRefusal, explanation: "The application answers their requests with 400",
		remedy: "read its log, and check that it accepts the site's name and trusts X-Forwarded-For from the agent",
	},
	"403": {
		code: DiagnosisRefusal, explanation: "The web server or the application answers their requests with 403",
		remedy: "read its log, and check its rules for addresses",
	},
	"429": {
		code: diagnosisLimit, explanation: "A rate limit on the web servers answers them with 429",
		remedy: "check that the web server and the application read each visitor's address from X-Forwarded-For",
	},
	"allow": {
		code: DiagnosisRefusal, explanation: "A route's allow refuses visitors that were served before",
		remedy: "run backhand errors to see their addresses, and check allow and trusted_proxies",
	},
	"clients": {
		code: DiagnosisRefusal, explanation: "They connect to a member that accepts only requests from fronts",
		remedy: "point DNS or your proxy at a front, or set clients = true in that member's [[listen]]",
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
	d := cs.collectFailureEvidence(f).diagnose()
	if d.code != diagnosisHost || cs.now.Sub(p.sharedAt) > errorGap {
		return d
	}
	if e := f.sortMembers(); len(e.failing) > e.cutOff {
		d = p.shared
		d.explanation = "The fault has affected all hosts"
	}
	return d
}

// followsOverload reports whether the farm's problem is an overload, or has no cause of its own
// just after one. Its pages fail in waves, which are one problem to the operator.
func (cs *clusterStatus) followsOverload(f *farmStatus) bool {
	hasNoCause := f.diagnosis.code == "" || f.diagnosis.code == diagnosisUnclear
	return f.diagnosis.code == diagnosisOverload || (hasNoCause && f.history != nil && cs.now.Sub(f.history.overloadedAt) <= errorGap)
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
		if (c.kind != causeNearCapacity || f.spell != nil) && cs.onlySharesFault(f, *c) {
			isAbout = false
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
		c.Explanation = d.explanation + cs.describeFullPool(f, d)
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

// onlySharesFault reports whether c is about members whose checks have just timed out in a fault of
// all hosts, as those of the others do a little earlier or later, or about workers that it has filled.
func (cs *clusterStatus) onlySharesFault(f *farmStatus, c trackedCause) bool {
	if c.kind == causeNearCapacity {
		return c.Diagnosis == "" && f.diagnosis.code == diagnosisShared
	}
	isShared := f.diagnosis.code == diagnosisShared || cs.history.SharedPatience(f.name) > 0
	return c.kind == causeMembersUnavailable && c.Diagnosis == "" && isShared && cs.haveOnlyTimedOut(f)
}

// haveOnlyTimedOut reports whether all members that are lost have just failed to answer a check.
func (cs *clusterStatus) haveOnlyTimedOut(f *farmStatus) bool {
	return !slices.ContainsFunc(f.members, func(m *memberStatus) bool {
		return m.condition == Lost && (!m.health.CheckTimesOut || m.isCutOff() || cs.now.Sub(m.conditionSince) > maxPatience)
	})
}

// firstSteps has the remedies for the causes of a farm without a diagnosis.
var firstSteps = map[causeKind]string{
	causeFailedRequests: "run backhand errors to list the failed requests",
	causeHangingFarm:    "run backhand top --now to see which pages wait",
	causeStalledFarm:    "run backhand top if this lasts",
	causeNearCapacity:   "run backhand top --all to see whose requests these are",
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
