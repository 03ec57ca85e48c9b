package notify

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/status"
)

// maxLostKeys leaves most of a note for other keys. Beyond it, more lost members are not worse.
const maxLostKeys = 16

// key identifies a problem in the same way on all agents.
type key uint32

func newKey(text string) key { return key(crc32.ChecksumIEEE([]byte(text))) }

// keyHosts stands for any lost host and for its consequences, so that they cause one message.
var keyHosts = newKey("hosts")

func memberKey(name string) key            { return newKey("lost " + name) }
func subjectKey(alert, subject string) key { return newKey("alert " + alert + " " + subject) }

// A host that is down for one farm can still die, or fail for another.
func deathKey(name string) key         { return newKey("dead " + name) }
func serviceKey(farm, name string) key { return newKey("lost " + name + " in " + farm) }

// formatKeys mark the record with that sequence. Without them, release 1.10 misreads its keys.
func formatKeys(sequence uint32) []key {
	return []key{newKey(fmt.Sprint("subjects ", sequence)), newKey(fmt.Sprint("details ", sequence))}
}

// alert is a problem that needs a message, unless its key has been reported.
type alert struct {
	key   key
	since time.Time // zero if only the notifier can tell
	// ending is the message for its end while other problems are open. Only outages have one.
	ending string
}

// assessment is the state of the cluster in one view.
type assessment struct {
	alerts []alert
	// covered has further keys that a message about the alerts makes unnecessary.
	covered []key
	// forecasts has the keys of the alerts about disks that may fill.
	forecasts []key
	causes    []status.Cause // those with an alert, worst first
	lost      []string       // names of members
	sites     []string       // the labels of those that fail
}

// assess returns the problems that the operator should hear of. away names the nodes that an
// operator has drained and shut down. Their absence, and its consequences, are no news. Neither
// is a problem of a farm that is closed for maintenance, unless isKnown holds for it.
func assess(v *status.View, away []string, isKnown func(alert) bool) (a assessment) {
	for _, c := range v.Verdict.Causes {
		isOfAwayNode := len(c.Members) > 0 && c.More == 0 &&
			!slices.ContainsFunc(c.Members, func(name string) bool { return !slices.Contains(away, name) })
		isExpected := isOfAwayNode || (len(away) > 0 && finding.ByName(c.Finding).FollowsLostHost)
		isOpenAlert := c.Alert != "" && c.Until.IsZero()
		if isOpenAlert && v.IsClosed(c.Farm) {
			var alone assessment
			alone.addCause(c, v)
			isOpenAlert = slices.ContainsFunc(alone.alerts, isKnown)
		}
		if isOpenAlert && (!isExpected || c.Level == finding.LevelErrors) {
			a.addCause(c, v)
		}
	}
	if len(a.causes) == 0 {
		return assessment{}
	}
	for _, r := range v.Rows {
		if r.Condition == status.Lost && !slices.Contains(away, r.Name) && len(a.lost) < maxLostKeys {
			a.addLostMember(r)
		}
	}
	slices.Sort(a.lost)
	return a
}

func (a *assessment) addCause(c status.Cause, v *status.View) {
	site := findSite(v, c)
	a.sites = append(a.sites, splitSites(v, c, site)...)
	a.causes = append(a.causes, c)
	next := alert{key: subjectKey(c.Alert, c.Subject), since: c.AlertSince}
	isCritical, followsLostHost := c.Level == finding.LevelErrors, finding.ByName(c.Finding).FollowsLostHost
	if c.Alert == status.AlertOutage || c.Alert == status.AlertFarm || c.Alert == finding.Overload.Name {
		a.cover(subjectKey(status.AlertSlow, c.Subject))
	}
	switch {
	case c.Alert == status.AlertMember:
		for _, name := range c.Members {
			a.add(alert{key: memberKey(name)})
			a.addDetail(serviceKey(c.Farm, name))
		}
		a.cover(keyHosts)
		a.cover(subjectKey(status.AlertFarm, c.Subject))
		return
	case c.Alert == status.AlertOutage && c.Diagnosis == status.DiagnosisRefusal:
		// Clients can provoke refusals, so their message must not stand for one about failures.
		next.key, next.ending = subjectKey(c.Diagnosis, c.Subject), "visitors of "+cmp.Or(site, c.Subject)+" are served again"
	case c.Alert == status.AlertOutage:
		next.ending = "the outage of " + cmp.Or(site, c.Subject) + " has ended"
		a.cover(subjectKey(status.DiagnosisRefusal, c.Subject))
		a.cover(subjectKey(status.AlertFarm, c.Subject))
	case c.Alert == finding.Overload.Name:
		a.cover(subjectKey(status.AlertFarm, c.Subject))
	case followsLostHost && !isCritical:
		next = alert{key: keyHosts}
	case followsLostHost:
		a.cover(keyHosts)
	}
	if isCritical && c.Finding != "" {
		next.key, next.ending = subjectKey(c.Alert+" critical", c.Subject), "this has ended: "+c.Text
		a.cover(subjectKey(c.Alert, c.Subject))
	}
	if c.Finding == finding.Disk.Name && !isCritical {
		a.forecasts = append(a.forecasts, next.key)
	}
	a.add(next)
	if c.LaterPage != "" {
		a.addDetail(subjectKey(c.LaterPage, c.Subject))
	}
	for i, site := range c.Sites {
		k := subjectKey("name", site)
		if i == 0 { // the key of the farm stands for it
			a.cover(k)
		} else {
			a.addDetail(k)
		}
	}
}

// labelFarm names the sites of a farm, or returns "".
func labelFarm(v *status.View, farm string) string {
	for _, f := range v.AllFarms {
		if f.Name == farm {
			return f.Label
		}
	}
	return ""
}

// findSite names the sites that have the problem. It returns "" for a problem of some hosts.
func findSite(v *status.View, c status.Cause) string {
	label := labelFarm(v, c.Farm)
	switch {
	case label == "", c.Alert == status.AlertMember:
		return ""
	case c.IsOfAllSites:
		return label
	}
	return nameFailingSites(v, c)
}

// nameFailingSites lists c.Sites by the names that the status gives them, which may have "www.".
func nameFailingSites(v *status.View, c status.Cause) string {
	names := slices.Clone(c.Sites)
	for _, s := range v.Sites {
		if i := slices.Index(c.Sites, strings.TrimPrefix(s.Name, "www.")); i >= 0 {
			names[i] = s.Name
		}
	}
	return strings.Join(names, ", ")
}

// splitSites returns the sites for which a label from findSite stands. Labels change during an
// incident, but each site always gets the same name here.
func splitSites(v *status.View, c status.Cause, label string) (names []string) {
	if label == "" {
		return nil
	}
	isWholeFarm := label == labelFarm(v, c.Farm)
	for _, s := range v.Sites {
		fails := isWholeFarm || slices.Contains(c.Sites, strings.TrimPrefix(s.Name, "www."))
		if s.Farm == c.Farm && fails && !s.IsPart && !s.IsSpared {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		return []string{label}
	}
	return names
}

// addLostMember adds a member that is lost. A failing check is part of its farm's outage, if there
// is one. A dead host is news even if its check has failed before.
func (a *assessment) addLostMember(r status.Row) {
	if !slices.Contains(a.lost, r.Name) {
		a.lost = append(a.lost, r.Name)
	}
	a.cover(keyHosts)
	isOutage := func(c status.Cause) bool { return c.Alert == status.AlertOutage && c.Subject == r.Farm }
	lost := alert{key: memberKey(r.Name)}
	switch {
	case r.State == status.Down && slices.ContainsFunc(a.causes, isOutage):
		a.cover(lost.key)
		a.cover(serviceKey(r.Farm, r.Name))
	case r.State == status.Stale:
		a.add(lost)
		a.addDetail(deathKey(r.Name))
		a.cover(serviceKey(r.Farm, r.Name))
	default:
		a.add(lost)
		a.addDetail(serviceKey(r.Farm, r.Name))
	}
}

func (a *assessment) add(next alert) {
	if !slices.ContainsFunc(a.alerts, func(o alert) bool { return o.key == next.key }) {
		a.alerts = append(a.alerts, next)
	}
}

// addDetail adds an alert that refines another one, as far as a note has room.
func (a *assessment) addDetail(k key) {
	if len(a.alerts) < maxLostKeys {
		a.add(alert{key: k})
	}
}

func (a *assessment) cover(k key) {
	if !slices.Contains(a.covered, k) {
		a.covered = append(a.covered, k)
	}
}

// keys returns all keys, those of the alerts first.
func (a *assessment) keys() (all []key) {
	for _, o := range a.alerts {
		all = append(all, o.key)
	}
	return append(all, a.covered...)
}
