package status

import (
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

const healthyHeadline = "Healthy: visitors are served"

// maxHeadlineSites is the number of sites that a headline names. It counts a larger number.
const maxHeadlineSites = 3

// setHeadlines says for each cause what it means for visitors. causes must be sorted worst first.
func (cs *clusterStatus) setHeadlines(causes []trackedCause) {
	isCritical := func(c trackedCause) bool { return c.Until.IsZero() && c.Level == finding.LevelErrors }
	hasCritical := slices.ContainsFunc(causes, isCritical)
	isInDoubt := slices.ContainsFunc(causes, func(c trackedCause) bool { return !cs.sparesVisitors(c) && !c.isConsequence() })
	for i := range causes {
		c := &causes[i]
		switch {
		case c.Until.IsZero() && c.speaksOfVisitors():
			c.Headline = c.Text
		case isCritical(*c) && cs.showsInRequests(*c):
			c.Headline = "Visitors are affected: " + cs.asClause(c.Cause)
		case isCritical(*c), !hasCritical && !cs.sparesVisitors(*c):
			c.Headline = "Visitors may be affected: " + cs.asClause(c.Cause)
		case !hasCritical && !isInDoubt:
			c.Headline = "Visitors are served, but " + cs.asClause(c.Cause)
		default:
			c.Headline = c.Text
		}
	}
	for _, o := range cs.findOutages(causes) {
		cs.describeOutage(o)
	}
}

// speaksOfVisitors reports whether the Text of c says what visitors get.
func (c trackedCause) speaksOfVisitors() bool {
	switch c.kind {
	case causeFailedRequests, causeHangingFarm, causeStalledFarm, causeClosedFarm, causeFailingAddress, causeMaintenance:
		return true
	}
	return c.isAboutRequests
}

// sparesVisitors reports whether c is known to cost no request now. The clients of a lost front are
// seen nowhere, unless another front has its address. A member can be a front too.
func (cs *clusterStatus) sparesVisitors(c trackedCause) bool {
	if (c.kind == causeFrontsUnavailable || c.hadClients) && c.Until.IsZero() {
		isLost := func(a SharedAddress) bool {
			return len(a.Holders) != 1 || slices.Contains(c.Members, human.Printable(a.Holders[0]))
		}
		return len(cs.info.SharedAddresses) > 0 && !slices.ContainsFunc(cs.info.SharedAddresses, isLost)
	}
	return c.kind >= causeMembersUnavailable || !c.Until.IsZero()
}

// showsInRequests reports whether a critical cause is more than a failing health check.
func (cs *clusterStatus) showsInRequests(c trackedCause) bool {
	f := cs.farmOf(c)
	return f == nil || f.pages != nil || f.failureRate() > 0
}

// farmOf returns the farm of a cause, or nil.
func (cs *clusterStatus) farmOf(c trackedCause) *farmStatus {
	if i := slices.IndexFunc(cs.farms, func(f *farmStatus) bool { return f.name == c.subject }); i >= 0 && c.Farm != "" {
		return cs.farms[i]
	}
	return nil
}

// asClause returns the text of c for the middle of a sentence. A name keeps its capital letter.
func (cs *clusterStatus) asClause(c Cause) string {
	word, _, _ := strings.Cut(c.Text, " ")
	if word == c.Farm || word == human.Printable(cs.info.Name) || slices.Contains(c.Members, word) {
		return c.Text
	}
	return MapFirstRune(unicode.ToLower, c.Text)
}

func MapFirstRune(f func(rune) rune, text string) string {
	_, size := utf8.DecodeRuneInString(text)
	return strings.Map(f, text[:size]) + text[size:]
}

// outage is a set of farms that are down for the same reason, with their critical causes.
type outage struct {
	diagnosis, remedy string
	farms             []*farmStatus
	causes            []*trackedCause // worst first
}

// findOutages groups the causes of the farms that are down.
func (cs *clusterStatus) findOutages(causes []trackedCause) (all []*outage) {
	for i := range causes {
		c := &causes[i]
		if !c.Until.IsZero() || c.Level < finding.LevelErrors || c.kind == causeClosedFarm {
			continue
		}
		f := cs.farmOf(*c)
		if f == nil || !cs.isDown(f) {
			continue
		}
		remedy := c.Remedy
		if c.Diagnosis == diagnosisShared {
			remedy = "" // it varies with the number of hosts
		}
		at := slices.IndexFunc(all, func(o *outage) bool { return slices.Contains(o.farms, f) })
		if at < 0 {
			at = slices.IndexFunc(all, func(o *outage) bool { return o.diagnosis == c.Diagnosis && o.remedy == remedy })
			if at < 0 {
				at, all = len(all), append(all, &outage{diagnosis: c.Diagnosis, remedy: remedy})
			}
			all[at].farms = append(all[at].farms, f)
		}
		all[at].causes = append(all[at].causes, c)
	}
	return all
}

// outageDoubt is the longest time for which members that seem to serve outweigh an outage.
const outageDoubt = 5 * time.Second

// isDown reports whether most visitors of the farm get no page from it, for another reason than
// their number.
func (cs *clusterStatus) isDown(f *farmStatus) bool {
	isServedElsewhere := f.traffic.Requests > 0 && f.errorRatio() <= mostErrorRatio // by members that only another front knows
	lacksMembers := f.availableMembers == 0 && !cs.failsChecks(f) && (len(f.members) > 0 || !isServedElsewhere)
	if f.diagnosis.code == diagnosisHost && f.availableMembers > 0 { // a failing host may not know yet that others serve
		return false
	}
	// The first host whose own requests fail takes that for an outage, until the others have checked.
	hasOutage := f.hasOutage() && (cs.now.Sub(f.pages.Since) >= outageDoubt || f.sortMembers().serving == 0)
	return !cs.followsOverload(f) && (hasOutage || f.failsEverything() || lacksMembers)
}

// describeOutage gives the causes of an outage one headline, and those of several farms one
// diagnosis.
func (cs *clusterStatus) describeOutage(o *outage) {
	var sites []string
	var hosts []*memberStatus
	for _, f := range o.farms {
		for _, s := range f.problemSites() {
			sites = append(sites, human.Printable(s.Label()))
		}
		if len(f.sites) == 0 {
			sites = append(sites, human.Printable(f.name))
		}
		for _, m := range f.sortMembers().all {
			if !slices.ContainsFunc(hosts, func(h *memberStatus) bool { return h.member.Name == m.member.Name }) {
				hosts = append(hosts, m)
			}
		}
	}
	subject, verb := joinWithAnd(sites), " are "
	if len(sites) > maxHeadlineSites {
		subject = strconv.Itoa(len(sites)) + " sites"
	} else if len(sites) == 1 {
		verb = " is "
	}
	headline := subject + verb + "down"
	switch {
	case o.diagnosis == diagnosisMaintenance:
		headline = "Visitors of " + subject + " get a maintenance page"
	case o.diagnosis == diagnosisLimit, o.diagnosis == DiagnosisRefusal:
		headline = "Most visitors of " + subject + " are turned away"
	case !slices.ContainsFunc(o.causes, func(c *trackedCause) bool { return c.kind != causeHangingFarm }):
		headline = "Requests to " + subject + " are hanging"
	}
	if slices.ContainsFunc(o.farms, cs.sendsCopies) {
		headline += "; some readers get saved copies"
	}
	for _, c := range o.causes {
		c.Headline = headline
		if c.Diagnosis == diagnosisShared && len(o.farms) > 1 {
			d := diagnoseShared("these sites", hosts, symptomFailing)
			c.Explanation, c.Remedy = d.explanation, d.remedy
		}
	}
}

// sendsCopies reports whether this agent has sent a copy in place of an error since the farm's
// problem began. An agent counts those for all farms together.
func (cs *clusterStatus) sendsCopies(f *farmStatus) bool {
	hasCopies := func(s Site) bool { return s.Copies != nil && *s.Copies > 0 }
	if f.history == nil || (len(f.sites) > 0 && !slices.ContainsFunc(f.problemSites(), hasCopies)) {
		return false
	}
	return f.history.errors.isOpen(cs.now) && !cs.history.copySentAt.Before(f.history.errors.since.Add(-rateWindow))
}

// joinWithAnd returns text such as "a, b and c".
func joinWithAnd(words []string) string {
	if last := len(words) - 1; last > 0 {
		return strings.Join(words[:last], ", ") + " and " + words[last]
	}
	return strings.Join(words, "")
}
