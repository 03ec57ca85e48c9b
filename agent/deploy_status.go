package agent

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/component"
	"backhand/agent/internal/rollout"
	"backhand/gossip/node"
	"backhand/status"
)

const (
	findingDeployment    = "deployment"
	findingMixedReleases = "mixed_releases"

	// A wait that has a remedy becomes a finding after these times. During a turn, it is normal
	// that requests take a while to end, and the application to start.
	queueStallTime   = 5 * time.Second
	turnStallTime    = 30 * time.Second
	maxStallFindings = 4

	// mixedReleasesDelay allows for the pauses of a tool that deploys host by host.
	mixedReleasesDelay = 30 * time.Second
)

// deploymentKey identifies a deployment in the cluster.
type deploymentKey struct {
	node  node.ID
	scope uint32
}

// eventStep returns the step that events show for a deployment. A bad release counts as failed.
func eventStep(d rollout.Deployment) rollout.Step {
	if d.Step == rollout.Idle && d.Verdict == rollout.Bad {
		return rollout.Failed
	}
	return d.Step
}

// recordEvents adds an event for each step and verdict of this host and of others, except for the
// drain and the return of a whole host, which the status page records as changes of state. d.mu
// must be held.
func (d *deployer) recordEvents(nodes []*node.Node) {
	steps := map[deploymentKey]rollout.Deployment{}
	record := func(n *node.Node, now rollout.Deployment) (before rollout.Deployment) {
		key := deploymentKey{n.ID, now.Scope}
		if eventStep(now) != rollout.Idle || now.Verdict == rollout.Pending {
			steps[key] = now
		}
		d.addEvents(n, d.steps[key], now)
		return d.steps[key]
	}
	for _, n := range nodes {
		all := rollout.ParseBeat(n.Deployment).Deployments()
		for key := range d.steps {
			if key.node == n.ID && !slices.ContainsFunc(all, func(d rollout.Deployment) bool { return d.Scope == key.scope }) {
				all = append(all, rollout.Deployment{Scope: key.scope}) // it has ended
			}
		}
		for _, announced := range all {
			record(n, announced)
		}
	}
	if self := d.agent.self.Load(); self != nil {
		for _, h := range d.deployments {
			before := eventStep(record(self, h.Announce()))
			if before.String() != eventStep(h.Announce()).String() {
				d.logStep(h, before)
			}
		}
	}
	d.steps = steps
}

// addEvents adds the events for a change in one deployment of n.
func (d *deployer) addEvents(n *node.Node, before, now rollout.Deployment) {
	var verdict, step string
	if before.Verdict == rollout.Pending {
		verdict = verdictEvents[now.Verdict]
	}
	if eventStep(now).String() != eventStep(before).String() {
		step = describeStepEvent(before, now)
	}
	if verdict == "" && step == "" {
		return
	}
	e := status.Event{Member: node.Printable(n.Name), State: "deploy"}
	for _, s := range n.Services {
		if rollout.ScopeOf(s.Farm) == now.Scope {
			e.Farm = s.Farm
		}
	}
	if verdict != "" {
		version, _ := (&node.Member{Node: n, Farm: e.Farm}).Label(versionLabel)
		e.Why = strings.TrimSpace("release "+version) + " " + verdict
		d.agent.metrics.History().Add(e)
	}
	if step != "" {
		e.Why = step
		d.agent.metrics.History().Add(e)
	}
}

// verdictEvents has the text that follows "release VERSION" in the event for a verdict.
var verdictEvents = map[rollout.Verdict]string{
	rollout.Good: "is good", rollout.Thin: "has thin evidence", rollout.Bad: "is bad",
}

// describeStepEvent returns the text of the event for a change of step, or "" if there is none.
func describeStepEvent(before, now rollout.Deployment) string {
	switch step := eventStep(now); {
	case step.IsQueued(), step == rollout.Running, step == rollout.Checking, step == rollout.Failed,
		step.IsBeforeProgram() && now.Scope != 0 && !now.InPlace:
		return step.String()
	case step == rollout.Idle && before.Step.IsQueued():
		return "ended without a turn"
	case step == rollout.Returning && before.Step.IsBeforeProgram() && before.Step.HasTurn():
		return "returned without running the command"
	case step == rollout.Idle && before.InPlace && now.Failure != before.Failure:
		return rollout.Failed.String()
	case step == rollout.Idle && before.InPlace:
		return "finished in place"
	case step == rollout.Idle && now.Scope != 0:
		return "back in service"
	}
	return ""
}

func (d *deployer) logFor(h *deployment) *slog.Logger {
	log := d.agent.log.With("step", h.Step.String(), "version", h.Request.Version, "by", h.Request.User)
	if h.farm != "" {
		log = log.With("farm", h.farm)
	}
	return log
}

func (d *deployer) logStep(h *deployment, before rollout.Step) {
	log := d.logFor(h)
	switch {
	case h.Verdict == rollout.Bad && !h.IsActive():
		log.Warn("the release is bad", "reason", h.Reason)
	case h.Step == rollout.Idle && before == rollout.Failed:
		log.Info("the failed deployment was cleared")
	case h.Retreat != "":
		log.Warn("the host returns to service and waits for another turn", "reason", h.Retreat)
	case h.Error != "" && !h.IsActive():
		log.Warn("the deployment did not succeed", "err", h.Error)
	default:
		log.Info("deployment")
	}
}

// describeFailure returns the problem for a finding, or "" unless the deployment stops others.
func (h *deployment) describeFailure() string {
	subject := "this host"
	if h.farm != "" {
		subject = "farm " + h.farm + " on this host"
	}
	switch {
	case h.IsActive():
	case h.Verdict == rollout.Bad && h.Step == rollout.Idle:
		return subject + " has a bad release: " + h.Reason + "; it stops other deployments"
	case h.Verdict == rollout.Bad:
		return subject + " has a bad release: " + h.Reason + "; it is out of service and stops other deployments"
	case h.Step == rollout.Failed:
		return subject + " is out of service and stops other deployments: " + h.Error
	}
	return ""
}

// AddStatus reports the stalled and the failed deployments of this host and of others, and the
// farms that they have left with several versions.
func (d *deployer) AddStatus(info *status.Info, now time.Time) {
	s := d.agent.snapshot.Load()
	info.Findings = slices.Concat(info.Findings, d.findStalls(now), d.findMixedReleases(s, now))
	for _, failure := range d.announced.Load().failures {
		info.Findings = append(info.Findings, newFinding(findingDeployment, failure,
			"run backhand deploy here to repair it or roll back, or run backhand undrain"))
	}
	var failed, bad []string
	for _, n := range s.Nodes {
		switch all := rollout.ParseBeat(n.Deployment).Deployments(); {
		case n.ID == s.Self:
		case slices.ContainsFunc(all, func(d rollout.Deployment) bool { return d.Verdict == rollout.Bad && !d.Step.HasTurn() }):
			bad = append(bad, node.Printable(n.Name))
		case slices.ContainsFunc(all, func(d rollout.Deployment) bool { return d.Step == rollout.Failed }):
			failed = append(failed, node.Printable(n.Name))
		}
	}
	if bad != nil {
		info.Findings = append(info.Findings, newFinding(findingDeployment,
			"the release on "+rollout.JoinNames(bad)+" is bad, which stops other deployments",
			"see backhand status there, and deploy the previous version there"))
	}
	if failed != nil {
		info.Findings = append(info.Findings, newFinding(findingDeployment,
			"a deployment failed on "+rollout.JoinNames(failed)+", which stops other deployments",
			"run backhand deploy there to repair it or roll back, or run backhand undrain"))
	}
}

// findStalls returns a finding for each reason for which deployments are waiting for an operator.
func (d *deployer) findStalls(now time.Time) (found []status.Finding) {
	s, hosts := d.agent.snapshot.Load(), map[rollout.Delay][]string{}
	for _, n := range s.Nodes {
		stall := rollout.ParseBeat(n.Deployment).Stall
		if n.ID == s.Self {
			stall = d.announced.Load().beat.Stall // may not fit into the beat
		}
		if stall.IsSet() && isAlive(s, n, now) {
			hosts[stall] = append(hosts[stall], n.Name)
		}
	}
	for stall, names := range hosts {
		problem := "backhand deploy on " + rollout.JoinNames(names) + " is waiting: " + stall.Cause
		found = append(found, newFinding(findingDeployment, node.Printable(problem), node.Printable(stall.Remedy)))
	}
	slices.SortFunc(found, func(a, b status.Finding) int { return strings.Compare(a.Text, b.Text) })
	return found[:min(len(found), maxStallFindings)]
}

// trackMixedReleases records since when each farm has had several versions without a deployment.
func (d *deployer) trackMixedReleases(s *node.Snapshot, now time.Time) {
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
		if !f.MixedVersions || len(groupByVersion(f, now)) < 2 || slices.ContainsFunc(f.Members, isDeploying) {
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

func (d *deployer) findMixedReleases(s *node.Snapshot, now time.Time) (found []status.Finding) {
	mixed := d.mixedSince.Load()
	for _, f := range s.Farms {
		if mixed == nil || (*mixed)[f.Name].IsZero() || now.Sub((*mixed)[f.Name]) < mixedReleasesDelay {
			continue
		}
		var versions []string
		names := groupByVersion(f, s.Clock(now))
		for _, version := range slices.Sorted(maps.Keys(names)) {
			versions = append(versions, version+" on "+rollout.JoinNames(names[version]))
		}
		problem := fmt.Sprintf("farm %s runs several versions, and no deployment is in progress (%s)",
			f.Name, component.JoinTruncated(versions))
		found = append(found, component.NewFinding(findingMixedReleases, node.Printable(problem),
			"run backhand deploy on the hosts that have the wrong version, or drain them", (*mixed)[f.Name]))
	}
	return found
}
