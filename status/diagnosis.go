package status

import (
	"cmp"
	"slices"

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

const unclearCause = "The cause is unclear"

// diagnosis is the likely cause of a farm's problem. The banner, the messages and the history all
// tell it.
type diagnosis struct {
	code, explanation, remedy string
	account                   string   // continues a sentence about the problem in the past tense
	hosts                     []string // if only those are affected
}

func (d diagnosis) isKnown() bool { return d.code != "" && d.code != diagnosisUnclear }

// leadingDiagnosis is the latest of the diagnoses that have held for longest during an incident.
type leadingDiagnosis struct {
	diagnosis
	seconds map[string]float64 // by code
}

func (l *leadingDiagnosis) vote(d diagnosis, seconds float64) {
	if l.seconds == nil {
		l.seconds = map[string]float64{}
	}
	l.seconds[d.code] += seconds
	if l.seconds[d.code] >= l.seconds[l.code] {
		l.diagnosis = d
	}
}

// symptom is what is wrong with a farm's pages. It completes "All hosts are".
type symptom string

const (
	symptomFailing symptom = "failing"
	symptomQueued  symptom = "slow"
	symptomSlow    symptom = "slow, with no more requests than before"
)

// evidence tells the causes of a farm's problem apart. failure_evidence.go collects it for pages that
// fail, hang or wait in a queue, and slow_evidence.go for a slow spell.
type evidence struct {
	symptom symptom
	subject string          // names the sites
	all     []*memberStatus // those in service

	alone         []*memberStatus // are affected, while another serves the same pages now
	isMaintenance bool
	overload      diagnosis       // the words for it, if requests have risen beyond the capacity
	releases      []Release       // that the problem has begun with
	hitsOthers    bool            // hosts without them are affected too
	missing       []*memberStatus // without which the others cannot keep up
	isShared      bool            // all hosts are affected, and the requests do not explain that
	doubt         diagnosis       // the words for an unclear cause; zero while evidence is arriving
}

// diagnose returns the first cause that has evidence.
func (e evidence) diagnose() diagnosis {
	ofAlone := slices.DeleteFunc(slices.Clone(e.releases), func(r Release) bool {
		return !slices.ContainsFunc(e.alone, func(m *memberStatus) bool { return m.member.Name == r.Member && !m.isCutOff() })
	})
	switch {
	case len(ofAlone) > 0:
		return diagnoseRelease(ofAlone, e.symptom, false)
	case len(e.alone) > 0:
		return diagnoseHosts(e.alone, e.symptom)
	case e.isMaintenance:
		return diagnosis{
			code: diagnosisMaintenance, account: " on all hosts, as in maintenance",
			explanation: "The application of " + e.subject + " answers with 503 everywhere, as in maintenance",
			remedy:      "end the maintenance mode when you are done; if there is none, check that the application runs",
		}
	case e.overload.explanation != "":
		e.overload.code = diagnosisOverload
		return e.overload
	case len(e.releases) > 0:
		return diagnoseRelease(e.releases, e.symptom, e.hitsOthers)
	case len(e.missing) > 0:
		return diagnoseMissingHosts(e.missing)
	case e.isShared:
		return diagnoseShared(e.subject, e.all, e.symptom)
	case e.doubt.explanation != "":
		e.doubt.code = diagnosisUnclear
	}
	return e.doubt
}

func diagnoseHosts(affected []*memberStatus, s symptom) diagnosis {
	// Balancing has already routed around a host that is cut off, so another one is more urgent.
	first := affected[max(slices.IndexFunc(affected, func(m *memberStatus) bool { return !m.isCutOff() }), 0)]
	name, subject, verb := ShortenName(human.Printable(first.member.Name)), trackedCause{}.withMembers(affected).SubjectText(), " is"
	if len(affected) > 1 {
		verb = " are"
	}
	d := diagnosis{diagnosisHost, "Only " + subject + verb + " affected, and the others serve", first.describeRemedy(), ", but only on " + subject, nil}
	for _, m := range affected {
		d.hosts = append(d.hosts, human.Printable(m.member.Name))
	}
	if s == symptomSlow {
		d.explanation, d.remedy = "Only "+subject+verb+" slow, and the others are as quick as usual", "check the load and the application's log on "+name
	}
	if first.hasFullDisk() {
		d.explanation += "; the disk of " + name + " is full"
		d.remedy = "free disk space there, and restart the application if it does not recover"
	}
	return d
}

func diagnoseMissingHosts(missing []*memberStatus) diagnosis {
	remedy := "put " + ShortenName(human.Printable(missing[0].member.Name)) + " back in service"
	if missing[0].isCutOff() {
		remedy = missing[0].describeRemedy()
	}
	without := " without " + trackedCause{}.withMembers(missing).SubjectText()
	return diagnosis{diagnosisHost, "The other hosts cannot keep up" + without, remedy, without, nil}
}

// diagnoseRelease blames the releases. hitsOthers says that hosts without them fail too.
func diagnoseRelease(releases []Release, s symptom, hitsOthers bool) diagnosis {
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
		account:     " after the deployment of " + cmp.Or(human.Printable(first.Version), "a release"),
		explanation: "This began with the deployment of " + cmp.Or(human.Printable(first.Version), "a release") + " on " + hosts,
		remedy:      "roll back there to " + cmp.Or(human.Printable(first.Previous), "the last version that worked") + ", with backhand rollback",
	}
	if s == symptomSlow {
		d.remedy = "if this lasts, " + d.remedy
	}
	if hitsOthers {
		d.explanation += ", and the other hosts fail too"
		d.remedy = "check what the hosts share, such as the database; if the release has changed it, " +
			"undo that and " + d.remedy
	}
	return d
}

// diagnoseShared blames what the members of the named sites have in common.
func diagnoseShared(name string, all []*memberStatus, s symptom) diagnosis {
	d := diagnosis{diagnosisShared, "All hosts of " + name + " are " + string(s), "check what they share, such as the database", " on all hosts", nil}
	if len(all) == 1 {
		d = diagnosis{diagnosisShared, "The only host of " + name + " is " + string(s), "check the application and its database", "", nil}
	}
	if s == symptomSlow {
		d.account += ", with no more requests than before"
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
