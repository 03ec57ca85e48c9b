package farmguard

import (
	"maps"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
	"backhand/status"
)

// VersionLabel is the label that a deployment sets.
const VersionLabel = "version"

// minFailures is the number of errors or hangs from which a class counts as failing.
const minFailures = 3

// deployment is this agent's memory of a member's latest deployment.
type deployment struct {
	seenAt       time.Time // in any step
	startedAt    time.Time // when it was first seen installing
	installedAt  time.Time // when it was last seen installing; zero if never
	judgedAt     time.Time // when its verdict was last seen pending
	isInstalling bool
	isPending    bool
	wasDown      bool   // before the program
	failure      uint64 // the last Beat.Failure
	badVersion   string // the label when a deployment was last seen to have failed, or to be bad
	oldVersion   string // the label before the program
	newVersion   string // the label after it, if the program has changed it
}

// recordDeployments updates g.deployments, and discards the results of replaced releases.
func (g *Guard) recordDeployments(s *node.Snapshot, now time.Time) {
	for _, n := range s.Nodes {
		for i := 0; len(n.Deployment) > 0 && i < len(n.Services); i++ {
			g.recordDeployment(FindMember(s.Farm(n.Services[i].Farm), n.ID), now)
		}
	}
	maps.DeleteFunc(g.deployments, func(_ string, d deployment) bool { return now.Sub(d.seenAt) > rollout.Probation })
}

func (g *Guard) recordDeployment(m *node.Member, now time.Time) {
	beat := readBeat(m)
	d, isKnown := g.deployments[m.Key]
	if isKnown && (d.isPending || beat.Verdict == rollout.Pending) {
		if beat.Verdict == rollout.Good || beat.Verdict == rollout.Thin {
			m.Live.ForgetResults(now) // its errors were a warm-up, those of all hosts, or too few
		}
		d.judgedAt, d.isPending = now, beat.Verdict == rollout.Pending
		g.deployments[m.Key] = d
	}
	version, _ := m.Label(VersionLabel)
	// A rollback may follow so quickly that no snapshot has the failed step.
	hasNewFailure := isKnown && beat.Failure != 0 && beat.Failure != d.failure
	d.failure = beat.Failure
	if beat.Step == rollout.Failed || beat.Verdict == rollout.Bad || hasNewFailure {
		d.seenAt, d.badVersion = now, version
		g.deployments[m.Key] = d
	}
	if !beat.Step.IsBeforeProgram() && !beat.Step.IsInstalling() {
		return
	}
	// In place, the old release serves until some moment of the program.
	if beat.Step.IsInstalling() && (!d.isInstalling || beat.InPlace) {
		m.Live.ForgetResults(now)
	}
	if beat.Step.IsInstalling() && !d.isInstalling {
		d.startedAt = now
	}
	d.seenAt, d.isInstalling = now, beat.Step.IsInstalling()
	switch {
	case !d.isInstalling:
		d.oldVersion, d.wasDown = version, isOriginDown(m)
	case version != d.oldVersion:
		d.installedAt, d.newVersion = now, version
	default:
		d.installedAt, d.newVersion = now, ""
	}
	g.deployments[m.Key] = d
}

// Releases returns the deployments that the members in s have run within rollout.Probation.
func (g *Guard) Releases(s *node.Snapshot) (all []status.Release) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.deployments) == 0 {
		return nil
	}
	for _, f := range s.Farms {
		for _, m := range f.Members {
			if d := g.deployments[m.Key]; !d.installedAt.IsZero() {
				r := status.Release{Farm: f.Name, Member: m.Name, Began: d.startedAt, Ended: d.installedAt}
				if d.newVersion != "" && d.newVersion != d.oldVersion {
					r.Version, r.Previous = d.newVersion, d.oldVersion
				}
				if r.Previous == d.badVersion {
					r.Previous = "" // the status would advise going back to it
				}
				all = append(all, r)
			}
		}
	}
	return all
}

func (g *Guard) isOnProbation(m *node.Member, now time.Time) bool {
	return now.Sub(g.deployments[m.Key].installedAt) <= rollout.Probation
}

// hasRelease reports whether host has recently installed the same release as m. Without versions,
// that is assumed if it followed m, so the last host of a rollout can always begin the rollback.
func (g *Guard) hasRelease(host, m *node.Member) bool {
	if readBeat(m).HasOwnVersion {
		return host.Version() == m.Version()
	}
	ours, theirs := g.deployments[host.Key], g.deployments[m.Key]
	if ours.newVersion != "" && theirs.newVersion != "" {
		return ours.newVersion == theirs.newVersion
	}
	return !theirs.installedAt.IsZero() && ours.installedAt.After(theirs.installedAt)
}

// judgeReleases looks for a member with another release than host that is bad or being judged.
func (g *Guard) judgeReleases(
	f *node.Farm, host *node.Member, step rollout.Step, now time.Time,
) (o rollout.Objection, cause *node.Member) {
	for _, m := range f.Members {
		if m == host || m.Node == nil || hasLeft(m) || m.IsSilent(now) || g.hasRelease(host, m) {
			continue
		}
		switch beat := readBeat(m); {
		case beat.Verdict == rollout.Pending:
			needsRepair := readBeat(host).Verdict == rollout.Bad
			if (beat.HoldsTurn || !step.IsQueued()) && !needsRepair {
				o, cause = rollout.Undecided, m
			}
		case beat.Step.IsInstalling(), beat.ServesMost:
		case beat.Verdict == rollout.Bad, g.failsOnProbation(m, host, now):
			return rollout.BadRelease, m
		}
	}
	return o, cause
}

// failsOnProbation reports whether m was just deployed, and fails where host works. That covers the
// faults that begin after the verdict.
func (g *Guard) failsOnProbation(m, host *node.Member, now time.Time) bool {
	if !g.isOnProbation(m, now) || failsHomePage(host, m) { // host needs a repair more
		return false
	}
	d := g.deployments[m.Key]
	since := d.installedAt
	if d.judgedAt.After(since) { // the verdict has weighed the earlier failures
		since = d.judgedAt
	}
	_, excess := m.Live.Failures(host.Live, since)
	return (isOriginDown(m) && !d.wasDown) || failsHomePage(m, host) || excess >= minFailures
}
