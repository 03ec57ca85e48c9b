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
	nodeID string
	scope  uint32
}

// eventStep returns the step that events show for a deployment. A bad release counts as failed.
func eventStep(d rollout.Deployment) rollout.Step {
	if d.Step == rollout.Idle && d.Verdict == rollout.Bad {
		return rollout.Failed
	}
	return d.Step
}

// recordEvents adds an event for each step of this host and of others, except for the drain and
// the return, which the status page records as changes of state. d.mu must be held.
func (d *deployer) recordEvents(peers []rollout.Peer) {
	a, steps := d.agent, map[deploymentKey]rollout.Deployment{}
	record := func(key deploymentKey, name string, now rollout.Deployment) (changed bool) {
		before := d.steps[key]
		if eventStep(now) != rollout.Idle {
			steps[key] = now
		}
		if eventStep(now).String() == eventStep(before).String() {
			return false
		}
		if why := describeStepEvent(before, now); why != "" {
			a.metrics.History().Add(status.Event{Member: name, State: "deploy", Why: why})
		}
		return true
	}
	for _, p := range peers {
		all := map[uint32]rollout.Deployment{}
		for key := range d.steps {
			if key.nodeID == p.ID {
				all[key.scope] = rollout.Deployment{} // unless the beat still lists it
			}
		}
		for _, announced := range p.Beat.Deployments() {
			all[announced.Scope] = announced
		}
		for scope, announced := range all {
			record(deploymentKey{p.ID, scope}, p.Name, announced)
		}
	}
	for _, h := range d.deployments {
		key := deploymentKey{a.state.ID().String(), rollout.ScopeOf(h.farm)}
		if record(key, a.config.Load().Node.Name, h.Announce()) {
			d.logStep(h, eventStep(d.steps[key]))
		}
	}
	d.steps = steps
}

// describeStepEvent returns the text of the event for a change of step, or "" if there is none.
func describeStepEvent(before, now rollout.Deployment) string {
	switch step := eventStep(now); {
	case step.IsQueued(), step == rollout.Running, step == rollout.Checking, step == rollout.Failed:
		return step.String()
	case step == rollout.Idle && before.Step.IsQueued():
		return "ended without a turn"
	case step == rollout.Returning && before.Step.IsBeforeProgram() && before.Step.HasTurn():
		return "returned without running the command"
	case step == rollout.Idle && before.InPlace && now.Failure != before.Failure:
		return rollout.Failed.String()
	case step == rollout.Idle && before.InPlace: // its state has not changed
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
	switch log := d.logFor(h); {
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
		return subject + " has a bad release, and stops other deployments: " + h.Reason
	case h.Verdict == rollout.Bad:
		return subject + " is out of service and stops other deployments, because its release is bad: " + h.Reason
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
	var failed []string
	hasFailed := func(d rollout.Deployment) bool { return eventStep(d) == rollout.Failed }
	for _, n := range s.Nodes {
		if n.ID != s.Self && slices.ContainsFunc(rollout.ParseBeat(n.Deployment).Deployments(), hasFailed) {
			failed = append(failed, node.Printable(n.Name))
		}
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
