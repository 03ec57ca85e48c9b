package deploy

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/cluster"
	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/status"
)

const (
	// A wait that has a remedy becomes a finding after these times. During a turn, it is normal
	// that requests take a while to end, and the application to start.
	queueStallTime   = 5 * time.Second
	TurnStallTime    = 30 * time.Second
	maxStallFindings = 4

	// MixedReleasesDelay allows for the pauses of a tool that deploys host by host.
	MixedReleasesDelay = 30 * time.Second
)

func newFinding(problem, remedy string) finding.Finding {
	return finding.New(finding.Deployment, problem, remedy, time.Time{})
}

// describeFailure returns the problem for a finding, or "" unless the deployment stops others.
func (h *deployment) describeFailure(host string) string {
	subject := host
	if h.farm != "" {
		subject = "farm " + h.farm + " on " + host
	}
	switch {
	case h.IsActive():
	case h.Verdict == rollout.Bad && h.Step == rollout.Idle:
		return subject + " has a bad release: " + h.Reason + "; it stays in service and stops other deployments"
	case h.Verdict == rollout.Bad:
		return subject + " has a bad release: " + h.Reason + "; it is out of service and stops other deployments"
	case h.StandsIn:
		return "a deployment has failed, and " + subject + " is in service only because no other member is: " + h.Error
	case h.Step == rollout.Failed:
		return subject + " is out of service and stops other deployments: " + h.Error
	}
	return ""
}

// AddStatus reports the pending verdicts and the stalled and failed deployments of this host and of
// others, and the farms that they have left with several versions.
func (d *Deployer) AddStatus(info *status.Info, now time.Time) {
	s := d.opt.Snapshot()
	info.Findings = slices.Concat(info.Findings, d.findStalls(now), d.findMixedReleases(s, now), d.findOverdueReboots(now))
	for _, failure := range d.announced.Load().failures {
		info.Findings = append(info.Findings, newFinding(failure,
			"run backhand deploy on that host to repair it or roll back, or run backhand undrain"))
	}
	info.Releases = d.guard.Releases(s)
	info.Note = strings.TrimSpace(info.Note + " " + describePendingVerdicts(s, now))
	var failed, bad []string
	for _, n := range s.Nodes {
		switch all := rollout.ParseBeat(n.Deployment).Deployments(); {
		case n.ID == s.Self:
		case slices.ContainsFunc(all, func(d rollout.Deployment) bool { return d.Verdict == rollout.Bad && !d.Step.HasTurn() }):
			bad = append(bad, human.Printable(n.Name))
		case slices.ContainsFunc(all, func(d rollout.Deployment) bool { return d.Step == rollout.Failed }):
			failed = append(failed, human.Printable(n.Name))
		}
	}
	if bad != nil {
		info.Findings = append(info.Findings, newFinding(
			"the release on "+rollout.JoinNames(bad)+" is bad, which stops other deployments",
			"see backhand status there, and run backhand rollback"))
	}
	if failed != nil {
		info.Findings = append(info.Findings, newFinding(
			"a deployment failed on "+rollout.JoinNames(failed)+", which stops other deployments",
			"run backhand deploy there to repair it or roll back, or run backhand undrain"))
	}
}

// describePendingVerdicts names the hosts whose release is being judged, or returns "". That is no
// finding, because nothing is wrong.
func describePendingVerdicts(s *node.Snapshot, now time.Time) string {
	isPending := func(d rollout.Deployment) bool { return d.Verdict == rollout.Pending }
	var names []string
	for _, n := range s.Nodes {
		if cluster.IsLive(n, now) && slices.ContainsFunc(rollout.ParseBeat(n.Deployment).Deployments(), isPending) {
			names = append(names, human.Printable(n.Name))
		}
	}
	if names == nil {
		return ""
	}
	return "The verdict on the new release of " + rollout.JoinNames(names) + " is pending."
}

// findStalls returns a finding for each reason for which deployments are waiting for an operator.
func (d *Deployer) findStalls(now time.Time) (found []finding.Finding) {
	s, hosts := d.opt.Snapshot(), map[rollout.Delay][]string{}
	for _, n := range s.Nodes {
		stall := rollout.ParseBeat(n.Deployment).Stall
		if n.ID == s.Self {
			stall = d.announced.Load().beat.Stall // may not fit into the beat
		}
		if stall.IsSet() && cluster.IsLive(n, now) {
			hosts[stall] = append(hosts[stall], n.Name)
		}
	}
	for stall, names := range hosts {
		problem := "backhand deploy on " + rollout.JoinNames(names) + " is waiting: " + stall.Cause
		found = append(found, newFinding(human.Printable(problem), human.Printable(stall.Remedy)))
	}
	slices.SortFunc(found, func(a, b finding.Finding) int { return strings.Compare(a.Text, b.Text) })
	return found[:min(len(found), maxStallFindings)]
}

// trackMixedReleases records since when each farm has had several versions without a deployment.
func (d *Deployer) trackMixedReleases(s *node.Snapshot, now time.Time) {
	before := d.mixedSince.Load()
	if !s.MixedVersions {
		d.mixedSince.Store(nil)
		return
	}
	since := map[string]time.Time{}
	for _, f := range s.Farms {
		isDeploying := func(m *node.Member) bool {
			if m.Node == nil || m.IsSilent(now) {
				return false
			}
			beat := rollout.ParseBeat(m.Node.Deployment).For(f.Name)
			return eventStep(beat.Deployment) != rollout.Idle || beat.Verdict == rollout.Pending
		}
		if len(groupByVersion(f, now)) < 2 || slices.ContainsFunc(f.Members, isDeploying) {
			continue
		}
		since[f.Name] = now
		if before != nil && !(*before)[f.Name].IsZero() {
			since[f.Name] = (*before)[f.Name]
		}
	}
	d.mixedSince.Store(&since)
}

// groupByVersion returns the names of the farm's hosts in service. It omits those without a
// version, such as a new host that has not been deployed to yet.
func groupByVersion(f *node.Farm, now time.Time) map[string][]string {
	names := map[string][]string{}
	for _, m := range f.Candidates {
		if version, _ := m.Label(versionLabel); version != "" && m.Node != nil && !m.IsSilent(now) {
			names[version] = append(names[version], m.Name)
		}
	}
	return names
}

func (d *Deployer) findMixedReleases(s *node.Snapshot, now time.Time) (found []finding.Finding) {
	mixed := d.mixedSince.Load()
	for _, f := range s.Farms {
		if mixed == nil || (*mixed)[f.Name].IsZero() || now.Sub((*mixed)[f.Name]) < MixedReleasesDelay {
			continue
		}
		var versions []string
		for version, names := range groupByVersion(f, s.Clock(now)) {
			versions = append(versions, version+" on "+rollout.JoinNames(names))
		}
		problem := fmt.Sprintf("farm %s runs several versions, and no deployment is in progress (%s)",
			f.Name, human.ListClauses(versions))
		found = append(found, finding.New(finding.MixedReleases, human.Printable(problem),
			"run backhand deploy on the hosts that have the wrong version, or drain them", (*mixed)[f.Name]))
	}
	return found
}
