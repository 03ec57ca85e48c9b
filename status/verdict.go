package status

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// Verdict is the overall health of the cluster from its clients' point of view, with the causes.
type Verdict struct {
	Level  finding.Level `json:"level"`
	Text   string        `json:"text"`           // what visitors get; the Headline of the first cause, if any
	Since  time.Time     `json:"since,omitzero"` // when this level was reached
	Causes []Cause       `json:"causes"`         // worst first; at most 32
}

// Cause is one reason for a verdict.
type Cause struct {
	Level   finding.Level `json:"level"`
	Text    string        `json:"text"`
	Farm    string        `json:"farm,omitempty"`
	Members []string      `json:"members,omitempty"` // the first three
	More    int           `json:"members_omitted,omitempty"`
	What    string        `json:"what"`
	Since   time.Time     `json:"since"`
	Until   time.Time     `json:"until,omitzero"` // zero while ongoing
	// Headline says what the cause means for visitors. The causes of one problem have the same one.
	Headline string `json:"headline,omitempty"`
	// Finding is the kind of the findings that have the details and the remedy, if there is one.
	Finding string `json:"finding,omitempty"`

	// Alert is empty unless the cause needs an operator. Together with Subject, it identifies the
	// problem on all agents. It is AlertOutage, AlertFarm, AlertMember, or another word such as
	// the kind of a finding.
	Alert   string `json:"alert,omitempty"`
	Subject string `json:"subject,omitempty"`
	// AlertSince is when the problem became that of Alert, if that is known better than Since.
	AlertSince time.Time `json:"alert_since,omitzero"`
	// IsOfAllSites reports whether the alert is about all sites of Farm.
	IsOfAllSites bool `json:"all_sites,omitempty"`
	// Sites and Page are those of the farm's [PageProblem], if the alert is about one.
	Sites []string `json:"sites,omitempty"`
	Page  string   `json:"page,omitempty"`
	// LaterPage is the farm's [PageProblem.LaterPage]. It is empty if the alert is about an outage.
	LaterPage string `json:"later_page,omitempty"`
	// IsSlowness says that pages only take longer than usual.
	IsSlowness bool `json:"-"`
	// Diagnosis is set for the first cause of a farm that fails, hangs or is slow: "host", "release", "shared",
	// "overload", "limit", "refusal", "maintenance" or "unclear".
	Diagnosis string `json:"diagnosis,omitempty"`
	// Explanation words the diagnosis, or is the problem of the finding. Remedy is empty if the
	// evidence allows no advice.
	Explanation string `json:"explanation,omitempty"`
	Remedy      string `json:"remedy,omitempty"`
}

// Thresholds and limits for causes.
const (
	criticalErrorRatio  = 0.01 // of a farm's requests
	WarningErrorRatio   = 0.001
	mostErrorRatio      = 0.65
	allErrorRatio       = 0.98
	warningUtilization  = 0.85
	minMaintenanceRatio = 0.25 // of all requests
	lowTrafficRatio     = 1.0 / 3
	minSignificantRate  = 5    // requests per second; below this, dips are noise
	IdleRequestRate     = 0.05 // announced rates approach 0 gradually
	MaxSnapshotAge      = 3 * time.Second

	causeHoldDuration = 30 * time.Second // how long a resolved cause stays visible
	maxCauses         = 32
	MaxNamedMembers   = 3
	maxCausesPerKind  = 4 // of findings
)

// causeKind orders causes of the same level. From causeMembersUnavailable on, clients are known to
// be served.
type causeKind int

const (
	causeStaleSnapshot causeKind = iota
	causeNoMemberAvailable
	causeFailedRequests
	causeHangingFarm
	causeStalledFarm
	causeClosedFarm
	causeMissingCertificate
	causeFailedHandshakes
	causeFailingAddress
	causeMaintenance
	causeSevereFinding
	causeFrontsUnavailable
	causeLowTraffic
	causeMembersUnavailable
	causeFailingMembers
	causeNearCapacity
	causeSlowFarm
	causeSparingFinding
)

type causeKey struct {
	kind    causeKind
	subject string
}

// trackedCause is a Cause with the state needed to follow it across samples.
type trackedCause struct {
	Cause
	causeKey
	resolvedText string // replaces Text once resolved; if empty, the cause is dropped at once
	// isAboutRequests is set for a causeNoMemberAvailable whose Text says where the requests go.
	isAboutRequests bool
	hadClients      bool // one of its members is cut off, and was a front
}

func (c trackedCause) withMembers(members []*memberStatus) trackedCause {
	for i, m := range members {
		if i < MaxNamedMembers {
			c.Members = append(c.Members, human.Printable(m.member.Name))
		} else {
			c.More++
		}
		if c.kind >= causeFrontsUnavailable && (c.Since.IsZero() || m.conditionSince.Before(c.Since)) {
			c.Since = m.conditionSince
		}
	}
	return c
}

// causes returns the current and recently resolved causes, worst first.
func (cs *clusterStatus) causes() []trackedCause {
	all := cs.clusterCauses()
	for _, f := range cs.farms {
		causes := f.addPageProblem(cs.farmCauses(f))
		cs.explainCauses(f, causes)
		all = append(all, slices.DeleteFunc(causes, func(c trackedCause) bool { return cs.onlySharesFault(f, c) })...)
	}
	for _, old := range cs.history.causes {
		old.Until = cmp.Or(old.Until, cs.now)
		if cs.now.Sub(old.Until) >= causeHoldDuration {
			continue
		}
		i := slices.IndexFunc(all, func(c trackedCause) bool { return c.causeKey == old.causeKey && c.Until.IsZero() })
		if i >= 0 && cs.now.Sub(old.Until) < eventReopenWindow {
			all[i].Since = cmp.Or(all[i].Since, old.Since)
		}
		if old.resolvedText != "" && (i < 0 || all[i].Level < old.Level) {
			old.Text = old.resolvedText
			old.Alert, old.Subject = "", ""
			old.AlertSince = time.Time{}
			old.Diagnosis, old.Explanation, old.Remedy = "", "", ""
			all = append(all, old)
		}
	}
	for i := range all {
		if all[i].Since.IsZero() {
			all[i].Since = cs.causeStart(all[i].causeKey)
		}
	}
	slices.SortStableFunc(all, func(a, b trackedCause) int {
		return cmp.Or(
			cmp.Compare(b.Level, a.Level), cmp.Compare(BoolToFloat(b.Until.IsZero()), BoolToFloat(a.Until.IsZero())),
			cmp.Compare(BoolToFloat(a.isConsequence()), BoolToFloat(b.isConsequence())), cmp.Compare(a.kind, b.kind),
		)
	})
	return all[:min(len(all), maxCauses)]
}

// isConsequence reports whether c must yield the headline to a lost host, like that host's address
// in DNS or the lack of a standby.
func (c trackedCause) isConsequence() bool {
	return (c.Finding == finding.DNSFailover.Name || c.Finding == finding.Shared.Name) && c.Level < finding.LevelErrors
}

// causeStart returns when a cause that has just appeared began. A hang shows only after clients
// have waited, so it is dated back by that wait, but not into the farm's previous hang.
func (cs *clusterStatus) causeStart(key causeKey) time.Time {
	i := slices.IndexFunc(cs.farms, func(f *farmStatus) bool { return key == causeKey{causeHangingFarm, f.name} })
	if i < 0 {
		return cs.now
	}
	_, waited := cs.describeHang(cs.farms[i])
	start := cs.now.Add(-waited)
	for _, e := range cs.history.events.list {
		if e.State == EventStateHanging && e.Farm == key.subject && e.Until.After(start) && e.Until.Before(cs.now) {
			start = e.Until
		}
	}
	return start
}

// mergeDips shows errors that continue at a lower level as one ongoing cause. It keeps the higher
// level for as long as an ended cause would.
func mergeDips(causes []trackedCause) (merged []trackedCause) {
	for _, c := range causes {
		i := slices.IndexFunc(merged, func(o trackedCause) bool {
			return o.causeKey == c.causeKey && o.What == c.What && slices.Equal(o.Members, c.Members)
		})
		if i >= 0 && c.kind == causeFailedRequests && c.Until.IsZero() {
			c.Level, c.Since = merged[i].Level, merged[i].Since
			merged[i] = c
		} else {
			merged = append(merged, c)
		}
	}
	return merged
}

// verdict summarizes causes, which must be sorted worst first.
func (cs *clusterStatus) verdict(causes []trackedCause) Verdict {
	v := Verdict{Text: healthyHeadline, Since: cs.now, Causes: make([]Cause, 0, len(causes))}
	causes = mergeDips(causes)
	cs.setHeadlines(causes)
	for i, c := range causes {
		// A cause that faded through a lower level has ended twice. One whose members still have
		// the same fault has not ended.
		isRepeated := func(o trackedCause) bool {
			return o.causeKey == c.causeKey ||
				(o.Until.IsZero() && o.Farm == c.Farm && o.What == c.What && slices.Equal(o.Members, c.Members))
		}
		if !c.Until.IsZero() && slices.ContainsFunc(causes[:i], isRepeated) {
			continue
		}
		c.Since, c.Until = toWallClock(c.Since, cs.now), toWallClock(c.Until, cs.now)
		c.AlertSince = toWallClock(c.AlertSince, cs.now)
		v.Causes = append(v.Causes, c.Cause)
	}
	switch {
	case len(causes) > 0:
		v.Level, v.Text = causes[0].Level, causes[0].Headline
	case len(cs.farms) == 0 && len(cs.info.Routes) == 0:
		v.Level, v.Text = finding.LevelLook, "No farms yet"
	}
	if late := cs.findLateFront(); late != nil && len(causes) == 0 {
		v.Text = "Waiting for beats from " + ShortenName(human.Printable(late.member.Name))
	}
	if v.Level == cs.history.level {
		v.Since = cmp.Or(cs.history.levelSince, cs.now)
	}
	v.Since = toWallClock(v.Since, cs.now)
	return v
}

// findLateFront returns a host with clients that has missed beats, but is not silent yet, or nil.
// Nobody knows whether its visitors are served.
func (cs *clusterStatus) findLateFront() *memberStatus {
	const lateBeats = 3
	for i := range cs.members {
		m := &cs.members[i]
		if n := m.member.Node; m.hasClients() && !m.member.Self && n.State == node.Up && n.Age(cs.snapshotClock) > n.Beats(lateBeats) {
			return m
		}
	}
	return nil
}

// clusterCauses returns the causes that are not specific to one farm.
func (cs *clusterStatus) clusterCauses() (all []trackedCause) {
	self := human.Printable(cs.info.Name)
	add := func(key causeKey, text, detail string, since time.Time) {
		all = append(all, trackedCause{causeKey: key, Level: finding.LevelLook, Text: text, What: detail, Since: since})
	}
	all = append(cs.missingCertificateCause(), cs.failingAddressCause()...)
	for i := range all {
		all[i].explainBy(cs.info.Findings)
	}
	explained, countsByKind := len(all), map[string]int{}
	if cs.now.Sub(cs.snapshot.Taken) > MaxSnapshotAge {
		add(causeKey{kind: causeStaleSnapshot}, self+" has outdated data", "its view of the cluster is out of date", cs.snapshot.Taken)
		all[len(all)-1].Alert = alertStale
	}
	for _, f := range cs.info.Findings {
		f = sanitizeFinding(f)
		text, key := findingHeadline(f.Kind, self), causeKey{causeSevereFinding, f.Kind + " " + f.Subject}
		isCovered := func(c trackedCause) bool { return c.Finding == f.Kind && c.Level >= f.Level }
		hasSubject := func(c trackedCause) bool { return isCovered(c) && c.subject == key.subject }
		if text == "" || slices.ContainsFunc(all[:explained], isCovered) || slices.ContainsFunc(all, hasSubject) ||
			countsByKind[f.Kind] == maxCausesPerKind {
			continue
		}
		countsByKind[f.Kind]++
		add(key, text, f.ProblemText(), f.Since)
		c := &all[len(all)-1]
		c.Finding, c.Level = f.Kind, max(c.Level, f.Level)
		if !finding.ByName(f.Kind).SendsNoMessage {
			c.Alert, c.Subject = f.Kind, f.Subject
		}
		c.Explanation, c.Remedy = f.ProblemText(), f.Remedy
		if finding.ByName(f.Kind).SparesVisitors && c.Level < finding.LevelErrors {
			c.kind = causeSparingFinding
		}
		if f.Kind == finding.Redirect.Name && f.Urgent {
			c.Level = finding.LevelErrors
		}
		if f.Kind == finding.Handshake.Name {
			c.kind, c.Level = causeFailedHandshakes, finding.LevelErrors
		}
	}
	if lost := filterByCondition(cs.nodesWithoutFarm, Lost); len(lost) > 0 {
		c := cs.unavailableCause(causeKey{kind: causeFrontsUnavailable}, lost, "fronts")
		if cs.hasLostAllClients(lost) {
			c.Level, c.Text = finding.LevelErrors, "No front is available"
		}
		c.Alert = AlertMember
		all = append(all, c)
	}
	if lost := filterByCondition(cs.watchOnlyNodes, Lost); len(lost) > 0 {
		c := cs.unavailableCause(causeKey{kind: causeMembersUnavailable}, lost, "hosts")
		c.Alert = AlertMember
		all = append(all, c)
	}
	all = slices.Concat(all, cs.drainedFrontsCause(), cs.maintenanceCauses())
	// A route that turns away a few clients, such as crawlers, is not maintenance.
	if m := &cs.maintenance; m.traffic.Requests > minMaintenanceRatio*cs.requestRate {
		routes := tabular.Truncate(human.Printable(strings.Join(slices.Sorted(maps.Keys(m.errorsByMember)), ", ")), 90)
		add(causeKey{kind: causeMaintenance}, "Clients get a maintenance page",
			"a route answers with 503"+strings.TrimRight(" "+Parenthesize(routes), " "), time.Time{})
		c, fronts := &all[len(all)-1], slices.Sorted(slices.Values(cs.maintenanceFronts))
		c.Members = sanitizeAll(fronts[:min(len(fronts), MaxNamedMembers)])
		c.More, c.Alert = len(fronts)-len(c.Members), alertMaintenance
		c.Remedy = "remove that route's answer when you are done, and reload"
	}
	if baseline := baselineMedian(cs.history.clusterPoints, func(p historyPoint) float32 { return p.requests }); baseline >= minSignificantRate && len(cs.info.Maintenance) == 0 &&
		cs.requestRate < lowTrafficRatio*baseline && !slices.ContainsFunc(cs.farms, cs.holdsUpRequests) {
		// Requests count when they end, so the start of a hang looks like a loss of traffic.
		add(causeKey{kind: causeLowTraffic}, "Unusually few requests are completing",
			FormatRate(cs.requestRate)+"/s, usually "+FormatRate(baseline)+"/s: requests hang, or fewer arrive", time.Time{})
		all[len(all)-1].Remedy = "open the site from outside, and run backhand doctor if that fails"
	}
	return all
}

// holdsUpRequests reports whether the farm has a cause that explains why few requests complete.
func (cs *clusterStatus) holdsUpRequests(f *farmStatus) bool {
	hang, _ := cs.describeHang(f)
	return hang != "" || f.hasOutage() || (f.info != nil && f.info.IsStalled(cs.now))
}

// drainedFrontsCause returns a cause if separate fronts are drained, and no node with routes is up.
// They still forward what arrives, but a monitor or DNS may no longer send them anything.
func (cs *clusterStatus) drainedFrontsCause() []trackedCause {
	drained := slices.DeleteFunc(slices.Clone(cs.nodesWithoutFarm), func(m *memberStatus) bool {
		return m.state() != Draining || len(m.member.Node.Access) == 0
	})
	isInService := func(n *node.Node) bool {
		return len(n.Access) > 0 && n.State == node.Up && (n.ID == cs.snapshot.Self || !n.IsSilent(cs.snapshotClock))
	}
	if len(drained) == 0 || slices.ContainsFunc(cs.snapshot.Nodes, isInService) {
		return nil
	}
	c := trackedCause{
		causeKey: causeKey{causeFrontsUnavailable, "drained"},
		Level:    finding.LevelLook, Text: "All fronts are drained", What: "drained", Remedy: "run backhand undrain on one of them",
	}
	return []trackedCause{c.withMembers(drained)}
}

// explainBy adds the alert, and the problem and remedy of the finding that c refers to.
func (c *trackedCause) explainBy(all []finding.Finding) {
	c.Alert = c.Finding
	for _, f := range all {
		if f.Kind == c.Finding && f.Remedy != "" && (c.Remedy == "" || human.Printable(f.Subject) == c.Subject) {
			f = sanitizeFinding(f)
			c.Explanation, c.Remedy = f.ProblemText(), f.Remedy
		}
	}
}

// hasLostAllClients reports whether the lost fronts were the only ones and had clients. The
// members' agents must confirm that no requests arrive, because perhaps only beats are lost.
func (cs *clusterStatus) hasLostAllClients(lost []*memberStatus) bool {
	hadClients := slices.ContainsFunc(lost, func(m *memberStatus) bool { return len(m.member.Node.Traffic) > 0 })
	if !hadClients || len(lost) < len(cs.nodesWithoutFarm) || cs.activeFronts > 0 || len(cs.info.Routes) > 0 {
		return false
	}
	confirmed := false
	for _, m := range cs.members {
		if m.farmStatus != nil && m.canServe() && m.member.Answers() {
			if m.announcedLoad().requestRate > IdleRequestRate {
				return false
			}
			confirmed = true
		}
	}
	return confirmed
}

func (cs *clusterStatus) farmCauses(f *farmStatus) (all []trackedCause) {
	name := f.problemLabel()
	warning := func(kind causeKind, text, resolvedText, detail string) trackedCause {
		c := Cause{Level: finding.LevelLook, Text: text, Farm: human.Printable(f.name), What: detail}
		return trackedCause{Cause: c, causeKey: causeKey{kind, f.name}, resolvedText: resolvedText}
	}
	lost, failing := filterByCondition(f.members, Lost), filterByCondition(f.members, Failing)
	hang, _ := cs.describeHang(f)
	hangStart, hasHung := cs.findRecentHang(f)
	succeedsSlowly := f.availableMembers == 0 && cs.history.SharedPatience(f.name) > 0 && !f.hasOutage() && cs.haveOnlyTimedOut(f)
	isBusy := len(lost) > 0 && (succeedsSlowly || f.isBusy(cs.now))
	if isBusy {
		all = append(all, warning(causeNearCapacity, name+" is busy", name+" was recently busy",
			"its requests succeed slowly, and health checks wait behind them"))
	} else if f.availableMembers == 0 {
		all = cs.noMemberCause(f, lost)
	} else if len(lost) > 0 {
		all = append(all, cs.unavailableCause(causeKey{causeMembersUnavailable, f.name}, lost, "members of "+name))
	}
	slices.SortStableFunc(failing, func(a, b *memberStatus) int { return cmp.Compare(b.errorRate, a.errorRate) })
	if share := f.errorRatio(); share >= WarningErrorRatio {
		c := warning(causeFailedRequests, describeErrorRatio(share, name), "Requests to "+name+" failed recently", "").withErrorSources(f, failing)
		if share >= criticalErrorRatio {
			c.Level = finding.LevelErrors
		}
		all = append(all, c)
	} else if len(failing) > 0 && (hang == "" || f.sortMembers().serving > 0) {
		text := describeFailingMembers(failing, name)
		all = append(all, warning(causeFailingMembers, text, "", failing[0].describeFailure()).withMembers(failing))
	}
	if cs.isClosed(f) {
		c := warning(causeClosedFarm, "Most requests to "+name+" are denied", "Requests to "+name+" were recently denied",
			"an access rule on "+human.Printable(cs.info.Name)+" cannot use its file")
		c.Level = finding.LevelErrors
		all = append(all, c)
	}
	if hang != "" {
		c := warning(causeHangingFarm, "Requests to "+name+" are hanging", "Requests to "+name+" hung recently", hang)
		if full := filterByCondition(f.members, Full); len(full) == f.availableMembers {
			c = c.withMembers(full) // naming only some would blame them for a common cause
		}
		c.Level = finding.LevelErrors
		all = append(all, c)
	} else if f.info != nil && f.info.IsStalled(cs.now) {
		all = append(all, warning(causeStalledFarm, "Requests to "+name+" are waiting", "", "no page has arrived for some seconds"))
	} else if hasHung && f.hasQueue() {
		all = append(all, warning(causeStalledFarm, "Requests to "+name+" are waiting", "", "the queue from the hang is not yet empty"))
	} else if queue := cs.findOverload(f); !isBusy && f.isNearCapacity() && (f.spell == nil || queue != nil) {
		c := warning(causeNearCapacity, name+" is near capacity", name+" was recently near capacity", FormatPercent(*f.utilization)+" busy")
		if queue == nil && cs.history.SharedPatience(f.name) > 0 { // slow pages fill the workers without more requests
			c = warning(causeStalledFarm, "Requests to "+name+" are waiting", "", "pages take longer than usual")
		}
		all = append(all, c)
	}
	// The pages that a hang has held up are no slow spell.
	if f.spell != nil && f.spell.isCurrent() && !(hasHung && hang == "" && f.spell.since.After(hangStart)) {
		all = append(all, f.slowCause())
	}
	return all
}

// describeFailingMembers names the failing members of a farm. Those that balancing avoids get few
// requests, so they may have been repaired since their last one.
func describeFailingMembers(failing []*memberStatus, farm string) string {
	isCurrent := slices.ContainsFunc(failing, func(m *memberStatus) bool {
		p := m.history
		return p == nil || p.errors.meanOfLast(2)+p.localFailures.meanOfLast(2) > 0 || m.health.Has(node.FaultHangs|node.FaultRejections)
	})
	subject, verb := ShortenName(human.Printable(failing[0].member.Name)), " is failing"
	if len(failing) > 1 {
		subject, verb = fmt.Sprintf("%d members of %s", len(failing), farm), " are failing"
	}
	if !isCurrent {
		verb = " failed recently"
	}
	return subject + verb
}

// isNearCapacity reports whether the farm has been busy, and still was in the last two samples.
func (f *farmStatus) isNearCapacity() bool {
	isStillBusy := func(m *memberStatus) bool {
		if m.history == nil {
			return true
		}
		share := m.utilizationFor(m.history.busySlots.meanOfLast(2))
		return share != nil && *share > warningUtilization
	}
	return f.utilization != nil && *f.utilization > warningUtilization &&
		(f.isOverloaded() || (slices.ContainsFunc(f.members, isStillBusy) && !f.mayHoldLongPolls()))
}

// isOverloaded reports whether a member has a queue although its web server responds.
func (f *farmStatus) isOverloaded() bool {
	return slices.ContainsFunc(f.members, func(m *memberStatus) bool {
		s := m.member.Service
		return m.canServe() && s != nil && s.Queued > 0 && s.Completions > 0
	})
}

// minStuckTime is how long a queue must stand still to show a hang.
const minStuckTime = 20 * time.Second

// isStuck reports whether the farm has members in service, and the queues of all stand still.
func (f *farmStatus) isStuck() bool {
	isStuck := func(m *memberStatus) bool { return m.history != nil && m.history.stuckFor >= minStuckTime }
	return slices.ContainsFunc(f.members, func(m *memberStatus) bool { return m.canServe() && isStuck(m) }) &&
		!slices.ContainsFunc(f.members, func(m *memberStatus) bool { return m.canServe() && !isStuck(m) })
}

// findRecentHang returns the start of a hang that the verdict still mentions.
func (cs *clusterStatus) findRecentHang(f *farmStatus) (start time.Time, ok bool) {
	for _, c := range cs.history.causes {
		if c.causeKey == (causeKey{causeHangingFarm, f.name}) {
			return c.Since, true
		}
	}
	return start, false
}

// hasQueue reports whether the agents of the members hold back more than a request each.
func (f *farmStatus) hasQueue() bool {
	queued := 0
	for _, m := range f.members {
		if m.canServe() {
			_, _, n := m.member.Counts()
			queued += n
		}
	}
	return queued > f.availableMembers
}

// describeHang returns the evidence that a farm hangs, or "", and the wait that it proves. No
// errors reveal a hang until requests time out.
func (cs *clusterStatus) describeHang(f *farmStatus) (evidence string, waited time.Duration) {
	const pagePatience = 10 * time.Second // after which package proxy counts a page as hanging
	switch {
	case f.traffic.Abandoned > criticalErrorRatio*f.traffic.Requests:
		// The longest waits may be long polls, so assume that these clients had the shortest.
		median := f.traffic.Wait(f.traffic.Abandoned / f.traffic.Requests / 2)
		return "clients give up waiting for a response", median.Truncate(time.Second)
	case f.traffic.Hanging > criticalErrorRatio*f.traffic.Requests*rateWindow.Seconds():
		return "clients wait far longer than usual for pages", pagePatience
	case f.traffic.Requests == 0 && f.utilization != nil && *f.utilization > fullThreshold &&
		baselineMedian(cs.history.farmPoints[f.name], func(p historyPoint) float32 { return p.requests }) >= minSignificantRate:
		return "all slots are in use", rateWindow
	case f.isStuck(): // after an upgrade, no front knows how long these requests usually take
		return "requests are queued, and none completes", minStuckTime
	}
	return "", 0
}

// isClosed reports whether this agent denies most requests to a farm while an access rule has
// failed closed. Denials alone are no outage, because scanners can cause any number of them.
func (cs *clusterStatus) isClosed(f *farmStatus) bool {
	denied := cs.history.denied[f.name]
	return denied != nil && f.localRequestRate > 0 && denied.mean() > f.localRequestRate/2 &&
		slices.ContainsFunc(cs.info.Findings, func(f finding.Finding) bool { return finding.ByName(f.Kind).DeniesClients })
}

// withErrorSources names the members behind a farm's errors: the failing ones, or else those that
// fronts report.
func (c trackedCause) withErrorSources(f *farmStatus, failing []*memberStatus) trackedCause {
	if len(failing) > 0 {
		c.What = failing[0].describeFailure()
		return c.withMembers(failing)
	}
	c.What = cmp.Or(f.errorsByMember[""], "its members are failing")
	for _, name := range slices.Sorted(maps.Keys(f.errorsByMember)) {
		switch {
		case name == "":
		case len(c.Members) == MaxNamedMembers:
			c.More++
		default:
			c.Members, c.What = append(c.Members, human.Printable(name)), f.errorsByMember[name]
		}
	}
	return c
}

// noMemberCause returns the cause for a farm without available members, or nil if that is intended
// and the farm gets no requests.
func (cs *clusterStatus) noMemberCause(f *farmStatus, lost []*memberStatus) []trackedCause {
	name, sites := f.problemLabel(), f.downSites()
	text := "No member of " + name + " is available"
	if len(sites) == 1 {
		text = name + " is down"
	} else if len(sites) > 1 {
		text = name + " are down"
	}
	c := trackedCause{Level: finding.LevelErrors, Text: text, Farm: human.Printable(f.name), causeKey: causeKey{causeNoMemberAvailable, f.name}}
	switch wanted := f.hasRoute || f.traffic.Requests > 0; {
	case !f.hasRoute && f.memberCount() == 0: // another front configures and reports its physicals
		return nil
	case !wanted && len(lost) == 0:
		return nil
	case !wanted && len(cs.info.Routes) > 0: // without local routes, we cannot tell it is unused
		c.Level = finding.LevelLook
	}
	if len(lost) == 0 {
		lost = f.members
	}
	c.What = cmp.Or(cs.describeProblems(lost), "the farm has no members")
	if to := f.fallbackTarget(); to != "" {
		c.Level, c.Text, c.isAboutRequests = finding.LevelLook, "Requests to "+name+" go to "+to, true
	} else if cs.failsChecks(f) {
		c.Text = "All health checks of " + name + " are failing"
		if f.isInMaintenance() {
			c.Text = "The application of " + name + " is in maintenance"
		}
		failures := f.traffic.Errors + f.traffic.Abandoned
		succeeds := failures == 0 || failures < criticalErrorRatio*f.traffic.Requests
		if f.rejectsChecks() {
			c.Remedy = "the application answers, so make that page public again, or correct check or check_host"
		}
		// A site that sends only files and 404 has no errors either.
		servesPages := func(m *memberStatus) bool {
			servesOthers := m.health.Pages == node.HealthWorking && !f.rejectsChecks()
			return m.health.LastResort && (m.health.State == node.HealthWorking || servesOthers)
		}
		if succeeds && slices.ContainsFunc(f.members, servesPages) && cs.maySucceed(f) {
			c.Level, c.Text = finding.LevelLook, "Requests to "+f.servedLabel()+" succeed, but all health checks are failing"
			c.Remedy, c.isAboutRequests = cmp.Or(c.Remedy, "fix the health check"), true
		}
	} else if f.localRequestRate > 0 && f.traffic.Errors+f.traffic.Abandoned == 0 && cs.maySucceed(f) {
		c.Level, c.Text = finding.LevelLook, "Requests to "+f.servedLabel()+" succeed, but no member is in service"
		c.isAboutRequests = true
	}
	if f.memberCount() == 0 {
		c.Remedy = "start the agent of a web server with that farm, or correct the route's farm"
	} else if len(filterByCondition(f.members, Aside)) == len(f.members) {
		c.Remedy = "put a member back in service"
	}
	if i := slices.IndexFunc(lost, (*memberStatus).isCutOff); i >= 0 {
		c.Remedy = lost[i].describeRemedy()
	}
	return []trackedCause{c.withMembers(lost)}
}

// failsChecks reports whether the farm has a last resort that responds to its health check.
func (cs *clusterStatus) failsChecks(f *farmStatus) bool {
	return f.info != nil && slices.ContainsFunc(f.info.LastResort(cs.snapshotClock), func(m *node.Member) bool {
		return !m.Health(cs.snapshotClock).NoAnswer
	})
}

// rejectsChecks reports whether the checks of a farm without available members get a 4xx status,
// and none gets an error.
func (f *farmStatus) rejectsChecks() bool {
	rejects := func(m *memberStatus) bool { return m.health.CheckRejection != 0 }
	hasError := func(m *memberStatus) bool { return m.health.LastResort && !m.health.NoAnswer && !rejects(m) }
	return f.availableMembers == 0 && slices.ContainsFunc(f.members, rejects) && !slices.ContainsFunc(f.members, hasError)
}

// maySucceed reports whether a lack of errors means that the farm serves: all of its traffic dates
// from after it lost its last member, no site refuses its visitors, and the pages of some member do
// not hang.
func (cs *clusterStatus) maySucceed(f *farmStatus) bool {
	if slices.ContainsFunc(f.sites, func(s Site) bool { return s.SkipsLastResort }) {
		return false
	}
	return !f.hasOutage() && slices.ContainsFunc(f.members, func(m *memberStatus) bool { return !m.health.AllPages }) &&
		!slices.ContainsFunc(f.members, func(m *memberStatus) bool { return cs.now.Sub(m.conditionSince) < 3*rateWindow/2 })
}

// fallbackTarget returns where the farm's requests go while it has no available member, or "".
func (f *farmStatus) fallbackTarget() string {
	if f.info == nil {
		return ""
	}
	to, _ := f.info.Forward()
	return forwardText(to)
}

func (cs *clusterStatus) unavailableCause(key causeKey, lost []*memberStatus, pluralNoun string) trackedCause {
	c := trackedCause{Level: finding.LevelLook, Farm: human.Printable(key.subject), What: cs.describeProblems(lost), causeKey: key}.withMembers(lost)
	if i := slices.IndexFunc(lost, (*memberStatus).isCutOff); i >= 0 {
		c.Remedy = lost[i].describeRemedy()
	}
	c.hadClients = slices.ContainsFunc(lost, func(m *memberStatus) bool { return m.isCutOff() && m.hasClients() })
	word := Stale.Label()
	if slices.ContainsFunc(lost, func(m *memberStatus) bool { return m.state() != Stale }) {
		word = "unavailable"
	}
	if len(lost) > 1 {
		c.Text = fmt.Sprintf("%d %s are %s", len(lost), pluralNoun, word)
		c.resolvedText = fmt.Sprintf("%d %s were recently %s", len(lost), pluralNoun, word)
		return c
	}
	phrases := map[State]string{
		Down: "is down", Stale: "is silent", Out: "sends no statistics", Unreachable: "is unreachable",
	}
	name := ShortenName(c.Members[0])
	if lost[0].member.Replica().Addr != "" {
		name = "an address of " + name
	}
	if key.kind == causeFrontsUnavailable {
		name = "The front " + name
	}
	c.Text, c.resolvedText = name+" "+cmp.Or(phrases[lost[0].state()], "is unavailable"), name+" was recently "+word
	return c
}

// describeProblems returns the members' common problem, or else their number in each state.
func (cs *clusterStatus) describeProblems(members []*memberStatus) string {
	reason := ""
	same := true
	n := map[State]int{}
	for i, m := range members {
		problem := m.describeProblem(cs.snapshotClock)
		reason, same = problem, same && (i == 0 || problem == reason)
		n[m.state()]++
	}
	if same {
		return reason
	}
	var words []string
	for _, s := range allStates() {
		if n[s] > 0 {
			words = append(words, fmt.Sprintf("%d %s", n[s], s.Label()))
		}
	}
	return strings.Join(words, ", ")
}

// describeErrorRatio describes a farm's error ratio coarsely, so that the text does not flicker.
func describeErrorRatio(share float64, farm string) string {
	switch {
	case share > allErrorRatio:
		return "All requests to " + farm + " are failing"
	case share > mostErrorRatio:
		return "Most requests to " + farm + " are failing"
	}
	distance := func(n float64) float64 { return math.Abs(math.Log(n * share)) }
	n := slices.MinFunc([]float64{2, 3, 5, 10, 20, 50, 100, 200, 500, 1000}, func(a, b float64) int { return cmp.Compare(distance(a), distance(b)) })
	return "1 in " + human.Count(uint64(n)) + " recent requests to " + farm + " failed"
}

// ShortenName limits a name for a sentence. It keeps the whole first label of a DNS name.
func ShortenName(name string) string { return tabular.Truncate(name, 64) }

// SubjectText names the cause's members, or else its farm.
func (c Cause) SubjectText() string {
	var names []string
	for _, name := range c.Members {
		names = append(names, ShortenName(name))
	}
	text := strings.Join(names, ", ")
	if c.More > 0 {
		text += fmt.Sprintf(" and %d more", c.More)
	}
	return cmp.Or(text, c.Farm)
}
