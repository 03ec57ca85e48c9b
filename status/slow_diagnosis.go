package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/status/history"
)

const (
	// Requests explain slowness only in a farm that is minLoadedShare busy.
	minLoadedShare = 0.5
	// In a farm that was already nearlyFullShare busy, a rise may have taken hours.
	nearlyFullShare = 0.7
	// Other work is worth mentioning if it has lasted for this share of a spell.
	minMeanwhileShare = 0.25
	maxMeanwhileHosts = 2
)

// riseText begins the account of a spell that more requests explain. Stored events have it.
const riseText = ", as requests rose "

// slowDiagnosis is the likely cause of a slow spell.
type slowDiagnosis struct {
	diagnosis
	account string   // continues a sentence about the spell in the past tense
	hosts   []string // if only some are slow
}

// slowEvidence collects what tells the causes of a slow spell apart.
type slowEvidence struct {
	// From before the spell:
	usual      historyPoint // the means of the last minutes; valid if hasUsual is set
	hasUsual   bool
	longRate   float64   // see farmHistory
	timelyAt   time.Time // when pages were last as quick as usual
	usualCosts history.Costs
	hasHung    bool

	// Sums over the spell:
	seconds, requests, busy float64
	votes                   map[string]float64 // the seconds for each diagnosis
	work                    map[hostWork]float64
	costs                   history.Costs

	releases []Release
	leading  slowDiagnosis // the latest with the most votes
	isFinal  bool          // leading is from an earlier process, and nothing else is known
}

// hostWork is other work on a named host.
type hostWork struct {
	host        string
	isWatchOnly bool
	job
}

func (cs *clusterStatus) newSlowEvidence(f *farmStatus, p *farmSpeed, since time.Time) slowEvidence {
	e := slowEvidence{votes: map[string]float64{}, work: map[hostWork]float64{}}
	e.usual, e.hasUsual = cs.findUsual(f, since)
	before := slices.DeleteFunc(cs.history.findStore().Steps(), func(r *history.Record) bool { return r.Start.Add(history.Step).After(since) })
	e.usualCosts = sumCosts(before, time.Time{}, f.name)
	if f.history != nil {
		e.longRate = f.history.longRate
	}
	e.hasHung = slices.ContainsFunc(cs.history.causes, func(c trackedCause) bool { return c.causeKey == causeKey{causeHangingFarm, f.name} })
	for _, s := range append(slices.Collect(maps.Values(p.speeds)), &p.minority) {
		if s.isSlow && s.timelyAt.After(e.timelyAt) {
			e.timelyAt = s.timelyAt
		}
	}
	return e
}

// mayBeBacklog reports whether the spell may be no more than the end of a hang, whose requests all
// finish at once.
func (e *slowEvidence) mayBeBacklog() bool { return e.hasHung && e.seconds < minLeadTime.Seconds() }

// add adds a sample.
func (e *slowEvidence) add(cs *clusterStatus, f *farmStatus, p *farmSpeed, seconds float64) {
	e.seconds += seconds
	e.costs.AddAll(sumCosts([]*history.Record{{Costs: cs.costs}}, time.Time{}, f.name))
	rate := max(f.traffic.Requests, f.arrivalRate()) // they end no faster than the hosts work
	if e.mayBeBacklog() {
		rate = min(rate, float64(e.usual.requests))
	}
	e.requests += seconds * rate
	e.busy += seconds * *cmp.Or(f.utilization, new(1.0))
	for _, r := range cs.info.Releases {
		// On a quiet site, the first visit may come much later.
		isCause := r.Farm == f.name && r.Began.Before(p.spell.since.Add(minLeadTime)) && e.timelyAt.Sub(r.Ended) <= releaseWindow
		isOfRollout := r.Farm == f.name && r.Version != "" && len(e.releases) > 0 && e.releases[0].Version == r.Version
		if (isCause || isOfRollout) && !slices.ContainsFunc(e.releases, func(o Release) bool { return o.Member == r.Member }) {
			e.releases = append(e.releases, r)
		}
	}
	// A member's job that began while pages were still quick is no news.
	isNews := func(m *memberStatus) bool {
		return m != nil && m.member.Node != nil && e.timelyAt.Sub(cs.history.hosts[m.member.Node.ID].otherWorkAt) < errorGap
	}
	for _, w := range cs.listOtherWork() {
		if w.isWatchOnly || isNews(f.findMember(w.host)) {
			e.work[w] += seconds
		}
	}
	d := e.diagnose(f, p)
	e.votes[d.code] += seconds
	if e.votes[d.code] >= e.votes[e.leading.code] {
		e.leading = d
	}
}

// diagnose tells the causes apart by the latest sample. Only more requests call for more servers.
func (e *slowEvidence) diagnose(f *farmStatus, p *farmSpeed) slowDiagnosis {
	s, before, rate := p.spell, float64(e.usual.requests), e.requests/e.seconds
	hasRisen := e.hasUsual && rate > riseFactor*before+rateNoise
	if !hasRisen && e.usual.utilization >= nearlyFullShare && rate > levelFactor*e.longRate+rateNoise {
		before, hasRisen = e.longRate, true
	}
	isLoaded, hasTimelyMember := e.busy/e.seconds >= minLoadedShare, p.hasTimelyMember()
	if h := f.history; h != nil && h.queue.explains(s.since) { // those who have waited longest are served last
		before, rate, hasRisen, isLoaded, hasTimelyMember = h.queue.usualRate, h.queue.highestRate, true, true, false
	}
	rise := describeRise(before, rate)
	missing := f.findMissingMembers(s.since)
	where := " on all hosts"
	if len(f.members) == 1 {
		where = ""
	}
	switch {
	case hasTimelyMember && len(s.members) > 0:
		return e.diagnoseMembers(s.members)
	case hasRisen && isLoaded:
		return slowDiagnosis{account: riseText + rise, diagnosis: diagnosis{
			diagnosisOverload, "Requests have risen " + rise, "run backhand top to see whose they are, and add a server if they are wanted",
		}}
	case len(e.releases) > 0:
		return diagnoseSlowRelease(e.releases)
	case len(missing) > 0 && isLoaded && float64(e.usual.utilization)*float64(len(missing)+f.availableMembers) >= nearlyFullShare*float64(f.availableMembers):
		return slowDiagnosis{diagnosis: diagnoseMissingHosts(missing), account: " without " + trackedCause{}.withMembers(missing).SubjectText()}
	case hasTimelyMember:
		return slowDiagnosis{account: ", while the hosts served most other pages as usual", diagnosis: diagnosis{
			diagnosisUnclear, "The hosts serve most other pages as quickly as usual", "check that site's application, and the network to the hosts",
		}}
	case e.hasUsual && rate <= levelFactor*before+rateNoise:
		d := diagnoseShared(s.label(f), f.sortMembers().all, "slow")
		d.explanation = strings.Replace(d.explanation, " slow", " slow, with no more requests than before", 1)
		return slowDiagnosis{diagnosis: d, account: where + ", with no more requests than before"}
	}
	d := slowDiagnosis{account: where, diagnosis: diagnosis{diagnosisUnclear, unclearCause, firstSteps[causeSlowFarm]}}
	if e.hasUsual {
		d.account += ", with somewhat more requests than before"
		d.explanation += "; requests have risen " + rise
	}
	return d
}

// hasTimelyMember reports whether a member has served pages in their usual time during the spell.
// Quick pages show nothing if ordinary ones are slow.
func (p *farmSpeed) hasTimelyMember() bool {
	areOnlyQuickSlow := true
	for source, s := range p.speeds {
		areOnlyQuickSlow = areOnlyQuickSlow && (source.IsQuick || !s.isSlow)
	}
	took, _ := p.spell.pages.SlowTime()
	for source, s := range p.speeds {
		isTimely := !s.isSlow && s.onset.sum == 0 && s.timelyAt.Sub(p.spell.since) > took+2*sampleInterval
		if source.IsMember && source.IsQuick == areOnlyQuickSlow && isTimely {
			return true
		}
	}
	return false
}

// diagnoseMembers blames the named members, or their release.
func (e *slowEvidence) diagnoseMembers(names []string) slowDiagnosis {
	releases := slices.DeleteFunc(slices.Clone(e.releases), func(r Release) bool { return !slices.Contains(names, human.Printable(r.Member)) })
	if len(releases) > 0 {
		return diagnoseSlowRelease(releases)
	}
	hosts, verb := human.List(names, MaxNamedMembers), " is"
	if len(names) > 1 {
		verb = " are"
	}
	return slowDiagnosis{hosts: names, account: ", but only on " + hosts, diagnosis: diagnosis{
		diagnosisHost, "Only " + hosts + verb + " slow, and the others are as quick as usual",
		"check the load and the application's log on " + ShortenName(names[0]),
	}}
}

func diagnoseSlowRelease(releases []Release) slowDiagnosis {
	d := diagnoseRelease(releases, false)
	d.remedy = "if this lasts, " + d.remedy
	latest := slices.MaxFunc(releases, func(a, b Release) int { return a.Began.Compare(b.Began) })
	return slowDiagnosis{diagnosis: d, account: " after the deployment of " + cmp.Or(human.Printable(latest.Version), "a release")}
}

// listOtherWork returns the other work on all hosts.
func (cs *clusterStatus) listOtherWork() (all []hostWork) {
	for _, n := range cs.snapshot.Nodes {
		if w := cs.snapshot.OtherWork(n.ID); w.Share > 0 {
			all = append(all, hostWork{human.Printable(n.Name), n.IsWatchOnly(), job{w.Kind, human.Printable(w.Unit)}})
		}
	}
	return all
}

// describe continues a sentence about the spell with its likely cause, and with the other work
// during much of it.
func (e *slowEvidence) describe() string {
	byHost := map[string]float64{}
	for w, seconds := range e.work {
		byHost[w.host] += seconds
	}
	weigh := func(w hostWork) float64 { return e.work[w] * (1 + 3*BoolToFloat(w.unit != "")) }
	var found []hostWork
	for _, w := range slices.SortedFunc(maps.Keys(e.work), func(a, b hostWork) int {
		return cmp.Or(cmp.Compare(byHost[b.host], byHost[a.host]), cmp.Compare(a.host, b.host), cmp.Compare(weigh(b), weigh(a)))
	}) {
		isInvolved := len(e.leading.hosts) == 0 || slices.Contains(e.leading.hosts, w.host)
		isListed := len(found) > 0 && found[len(found)-1].host == w.host
		if isInvolved && !isListed && byHost[w.host] >= minMeanwhileShare*e.seconds {
			found = append(found, w)
		}
	}
	return e.leading.account + describeGrowth(e.usualCosts, e.costs) + describeMeanwhile(found, true)
}

// describeWatchedWork returns a clause about the present work on the hosts that only report their
// load, or "".
func (cs *clusterStatus) describeWatchedWork() string {
	return describeMeanwhile(slices.DeleteFunc(cs.listOtherWork(), func(w hostWork) bool { return !w.isWatchOnly }), false)
}

// describeMeanwhile words other work as a coincidence, which it may well be.
func describeMeanwhile(all []hostWork, isPast bool) string {
	var clauses []string
	for _, w := range all[:min(len(all), maxMeanwhileHosts)] {
		clauses = append(clauses, node.OtherWork{Kind: w.kind, Unit: w.unit}.Describe(ShortenName(w.host), isPast))
	}
	if len(clauses) == 0 {
		return ""
	}
	return meanwhileText + strings.Join(clauses, ", and ")
}
