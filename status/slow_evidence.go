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
	work                    map[hostWork]float64
	costs                   history.Costs

	releases []Release
	leading  leadingDiagnosis
	isFinal  bool // leading is from an earlier process, and nothing else is known
}

// hostWork is other work on a named host.
type hostWork struct {
	host        string
	isWatchOnly bool
	job
}

func (cs *clusterStatus) newSlowEvidence(f *farmStatus, p *farmSpeed, since time.Time) slowEvidence {
	e := slowEvidence{work: map[hostWork]float64{}}
	usualUntil := since
	if start, hasHung := cs.findRecentHang(f); hasHung { // few requests end in a hang, and all workers are busy
		e.hasHung, usualUntil = true, slices.MinFunc([]time.Time{start, since}, time.Time.Compare)
	}
	e.usual, e.hasUsual = cs.findUsual(f, usualUntil)
	before := slices.DeleteFunc(cs.history.findStore().Steps(), func(r *history.Record) bool { return r.Start.Add(history.Step).After(since) })
	e.usualCosts = sumCosts(before, time.Time{}, f.name)
	if f.history != nil {
		e.longRate = f.history.longRate
	}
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
	e.leading.vote(e.sum(f, p).diagnose(), seconds)
}

// sum returns the evidence up to the latest sample. Only more requests call for more servers.
func (e *slowEvidence) sum(f *farmStatus, p *farmSpeed) evidence {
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
	sum := evidence{symptom: symptomSlow, subject: s.label(f), all: f.sortMembers().all, releases: e.releases}
	if hasRisen && isLoaded {
		sum.overload = diagnosis{
			explanation: "Requests have risen " + rise, account: ", as requests rose " + rise,
			remedy: "run backhand top --all to see whose they are, and add a server if they are wanted",
		}
	}
	missing := f.findMissingMembers(s.since)
	if isLoaded && float64(e.usual.utilization)*float64(len(missing)+f.availableMembers) >= nearlyFullShare*float64(f.availableMembers) {
		sum.missing = missing
	}
	if hasTimelyMember {
		for _, name := range s.members {
			sum.alone = append(sum.alone, f.findMember(name))
		}
		sum.doubt = diagnosis{
			explanation: "The hosts serve most other pages as quickly as usual", account: ", while the hosts served most other pages as usual",
			remedy: "check that site's application, and the network to the hosts",
		}
		return sum
	}
	sum.isShared = e.hasUsual && rate <= levelFactor*before+rateNoise
	sum.doubt = diagnosis{explanation: unclearCause, remedy: firstSteps[causeSlowFarm]}
	if len(f.members) > 1 {
		sum.doubt.account = " on all hosts"
	}
	if e.hasUsual {
		sum.doubt.account += ", with somewhat more requests than before"
		sum.doubt.explanation += "; requests have risen " + rise
	}
	return sum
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
