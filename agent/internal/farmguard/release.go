package farmguard

import (
	"maps"
	"time"

	"backhand/agent/internal/rollout"
	"backhand/gossip/node"
)

// VersionLabel is the label that a deployment sets.
const VersionLabel = "version"

const (
	// minFailures is the number of errors or hangs from which a class counts as failing.
	minFailures = 3
	// probationTime is how long after its deployment a failing member stops other deployments.
	probationTime = 10 * time.Minute
	// After a deployment, one error delays the next deployment for up to suspicionTime, and repeated
	// errors for longer. Balancing avoids a member after each error, so evidence comes slowly.
	suspicionTime         = 30 * time.Second
	repeatedSuspicionTime = 2 * time.Minute
	// hangDetectionTime is how long the first requests to a release need to show a hang.
	hangDetectionTime = 4 * time.Second
)

// deployment is this agent's memory of a node's latest deployment.
type deployment struct {
	seenAt       time.Time // in any step
	installedAt  time.Time // when it was last seen installing; zero if never
	hungAt       time.Time // when a request to its release was last seen hanging
	isInstalling bool
	isBlamed     bool   // some agent has reported its release as bad
	oldVersion   string // the label before the program
	newVersion   string // the label after it, if the program has changed it
}

// recordDeployments updates g.deployments, and discards the results of replaced releases.
func (g *Guard) recordDeployments(s *node.Snapshot, now time.Time) {
	for _, n := range s.Nodes {
		beat := rollout.ParseBeat(n.Deployment)
		g.recordBlame(beat.Reports)
		step := beat.Step
		if !step.IsBeforeProgram() && !step.IsInstalling() {
			continue
		}
		d, version := g.deployments[n.ID], ""
		for _, svc := range n.Services {
			m := FindMember(s.Farm(svc.Farm), n.ID)
			if version, _ = m.Label(VersionLabel); step.IsInstalling() && !d.isInstalling {
				m.Live.ForgetResults(now)
			}
		}
		switch d.seenAt, d.isInstalling = now, step.IsInstalling(); {
		case !d.isInstalling:
			d.oldVersion = version
		case version != d.oldVersion:
			d.installedAt, d.newVersion = now, version
		default:
			d.installedAt, d.newVersion = now, ""
		}
		d.isBlamed = d.isBlamed && !d.isInstalling
		g.deployments[n.ID] = d
	}
	maps.DeleteFunc(g.deployments, func(_ node.ID, d deployment) bool { return now.Sub(d.seenAt) > probationTime })
}

// recordBlame marks the deployments that the reports name as bad.
func (g *Guard) recordBlame(reports []rollout.Report) {
	for _, r := range reports {
		if r.Objection != rollout.BadRelease {
			continue
		}
		for id, d := range g.deployments {
			if rollout.HashID(id.String()) == r.Member {
				d.isBlamed = true
				g.deployments[id] = d
			}
		}
	}
}

func (g *Guard) isOnProbation(m *node.Member, now time.Time) bool {
	return m.Node != nil && now.Sub(g.deployments[m.Node.ID].installedAt) <= probationTime
}

// hasRelease reports whether host has recently installed the same release as m. Without versions,
// that is assumed if it followed m, so the last host of a rollout can always begin the rollback.
func (g *Guard) hasRelease(host, m *node.Member) bool {
	ours, theirs := g.deployments[host.Node.ID], g.deployments[m.Node.ID]
	if ours.newVersion != "" && theirs.newVersion != "" {
		return ours.newVersion == theirs.newVersion
	}
	return !theirs.installedAt.IsZero() && ours.installedAt.After(theirs.installedAt)
}

// judgeRelease looks for a member that was just deployed, and fails where host works.
func (g *Guard) judgeRelease(
	f *node.Farm, host *node.Member, step rollout.Step, now time.Time,
) (o rollout.Objection, failing *node.Node) {
	for _, m := range f.Members {
		if m == host || !g.isOnProbation(m, now) || g.hasRelease(host, m) ||
			hasLeft(m) || m.IsSilent(now) || readBeat(m).Step.IsInstalling() {
			continue
		}
		d := g.deployments[m.Node.ID]
		age, mayHang := now.Sub(d.installedAt), m.Live.MayHang(host.Live, now)
		_, excess := m.Live.Failures(host.Live, d.installedAt)
		if excess > 0 && mayHang {
			d.hungAt = now
			g.deployments[m.Node.ID] = d
		}
		switch {
		case FailsHomePage(host, m): // host needs a repair more
		case isOriginDown(m) || FailsHomePage(m, host) || excess >= minFailures:
			return rollout.BadRelease, m.Node
		case g.deployments[host.Node.ID].isBlamed: // a mere suspicion must not delay its repair
		case age < hangDetectionTime && step == rollout.Stopped && m.Live.Active() > 0,
			age < suspicionTime && (excess > 0 || readBeat(m).HomePages.Pending || mayHang),
			age < repeatedSuspicionTime && excess > 1,
			excess > 0 && now.Sub(d.hungAt) < suspicionTime: // that request kept further ones away
			o = rollout.Undecided
		}
	}
	return o, nil
}
