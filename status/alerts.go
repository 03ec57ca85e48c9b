package status

import (
	"slices"
	"time"

	"backhand/gossip/finding"
)

// The values of [Cause.Alert], apart from the kinds of findings.
const (
	AlertOutage = "site_down" // most requests to the farm in Subject fail
	AlertFarm   = "site"      // some of them do, or the farm is in an unintended state
	AlertMember = "member"    // those in Members are lost, or fail where others serve

	alertStale       = "stale"
	alertMaintenance = "maintenance_page"
)

// setAlert decides whether a farm's cause needs an operator. Slowness, high utilization and the
// errors of a single client do not, but a crowd in a queue does.
func (cs *clusterStatus) setAlert(f *farmStatus, c *trackedCause) {
	p := f.history
	hitsVisitors := p != nil && p.hitsVisitors(cs.now)
	overload := cs.findOverload(f)
	isOfHost := f.diagnosis.code == diagnosisRelease && f.availableMembers > 1
	if f.diagnosis.code == diagnosisHost {
		isOfHost = overload == nil // members that queue for a missing host have no fault of their own
	}
	switch c.kind {
	case causeNoMemberAvailable, causeClosedFarm:
		c.Alert = AlertFarm
		if c.Level == LevelErrors {
			c.Alert = AlertOutage
		}
		if p != nil && c.Level == LevelErrors { // a hang shows before its checks time out
			c.AlertSince = p.outage.since
		}
	case causeMembersUnavailable:
		c.Alert = AlertMember
	case causeFailingMembers, causeFailedRequests, causeHangingFarm:
		// The history takes longer than the current rates to show that an outage is over.
		isEnding := f.failureRate() < f.traffic.Requests*outageShare/2
		switch {
		case hitsVisitors && !isEnding && !p.outage.since.IsZero() && c.Level == LevelErrors:
			c.Alert, c.AlertSince = AlertOutage, p.outage.since
			if end := p.overloadedAt.Add(errorGap); end.After(c.AlertSince) { // it was part of an overload
				c.AlertSince = end
			}
		case isOfHost && slices.ContainsFunc(f.members, (*memberStatus).isStillFailing):
			c.Alert = AlertMember
		case hitsVisitors && c.Level == LevelErrors:
			c.Alert = AlertFarm
		}
	}
	isUrgent := c.Alert == AlertOutage || c.Alert == AlertFarm || (c.Alert == "" && overload != nil && overload.Urgent)
	if isUrgent && f.diagnosis.code == diagnosisOverload {
		c.Alert = finding.Overload.Name
		c.AlertSince = slices.MaxFunc([]time.Time{p.onset.at, p.downAt}, time.Time.Compare)
	}
	if c.Alert != "" {
		c.Subject = sanitize(f.name)
	}
}
