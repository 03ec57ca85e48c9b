package status

import (
	"cmp"
	"slices"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

// The values of [Cause.Alert], apart from the kinds of findings.
const (
	AlertOutage = "site_down" // most pages of the farm in Subject fail
	AlertFarm   = "site"      // some of them do, or the farm is in an unintended state
	AlertMember = "member"    // those in Members are lost, or fail where others serve
	AlertSlow   = "slow"      // visitors of the farm in Subject have waited for seconds, for minutes

	alertStale       = "stale"
	alertMaintenance = "maintenance_page"
)

// isRestarting reports whether a deployment has just begun to restart the farm, and no page fails.
// Otherwise several restarts in a row would add up to an outage.
func (cs *clusterStatus) isRestarting(f *farmStatus) bool {
	return f.pages == nil && slices.ContainsFunc(cs.info.Releases, func(r Release) bool {
		isInstalling := cs.now.Sub(r.Ended) <= MaxSnapshotAge
		return r.Farm == f.name && isInstalling && cs.now.Sub(r.Began) < releaseWindow
	})
}

// setAlert decides whether a farm's cause needs an operator. High utilization and errors without a
// [PageProblem] do not, but a crowd in a queue, visitors who give up in one and an urgent slow
// spell do.
func (cs *clusterStatus) setAlert(f *farmStatus, c *trackedCause) {
	p := cmp.Or(f.history, new(farmHistory))
	overload := cs.findOverload(f)
	isOfHost := f.diagnosis.code == DiagnosisRelease && f.availableMembers > 1
	if f.diagnosis.code == diagnosisHost {
		isOfHost = overload == nil // members that queue for a missing host have no fault of their own
	}
	switch c.kind {
	case causeNoMemberAvailable, causeClosedFarm:
		if cs.isRestarting(f) {
			return
		}
		c.Alert = AlertFarm
		if c.Level == finding.LevelErrors {
			c.Alert = AlertOutage
			c.AlertSince = p.outageSince // a hang shows before its checks time out
		}
	case causeMembersUnavailable:
		c.Alert = AlertMember
	case causeFailingMembers, causeFailedRequests, causeHangingFarm:
		failsAlone := func(m *memberStatus) bool { return m.health.FailsAlone }
		switch {
		case isOfHost && slices.ContainsFunc(f.members, failsAlone):
			c.Alert = AlertMember
			if c.kind != causeFailingMembers { // members with a few errors are no news
				c.Members, c.More = nil, 0
				*c = c.withMembers(slices.DeleteFunc(slices.Clone(f.members), func(m *memberStatus) bool { return !failsAlone(m) }))
			}
		case f.pages != nil && c.Level == finding.LevelErrors:
			c.Alert, c.AlertSince = AlertFarm, f.pages.Since
			if f.hasOutage() {
				c.Alert = AlertOutage
			}
			end := p.overloadedAt.Add(errorGap)
			if !c.AlertSince.IsZero() && end.After(c.AlertSince) { // it was part of an overload
				c.AlertSince = end
			}
		case c.kind == causeHangingFarm && overload != nil: // its pages fail only in short waves
			c.Alert = AlertFarm
		}
	}
	if f.pages != nil && (c.Alert == AlertOutage || c.Alert == AlertFarm) {
		c.Sites, c.Page = sanitizeAll(f.pages.Sites), human.Printable(f.pages.Page)
		if c.Alert == AlertFarm {
			c.LaterPage = human.Printable(f.pages.LaterPage)
		}
	}
	isCrowd := c.Alert == "" && overload != nil && overload.Urgent
	isUrgent := c.Alert == AlertOutage || c.Alert == AlertFarm || isCrowd
	if isUrgent && cs.followsOverload(f) {
		c.Alert = finding.Overload.Name
		c.AlertSince = slices.MaxFunc([]time.Time{p.onset.at, p.downAt}, time.Time.Compare)
	}
	if c.kind == causeSlowFarm && c.Alert == "" && f.spell.isUrgent {
		c.Alert, c.AlertSince = AlertSlow, f.spell.since
	}
	if c.Alert != "" {
		c.Subject = human.Printable(f.name)
		c.IsOfAllSites = len(f.problemSites()) == len(f.sites)
	}
}
