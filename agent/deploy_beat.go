package agent

import (
	"maps"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/component"
	"backhand/agent/internal/farmguard"
	"backhand/agent/internal/rollout"
	"backhand/gossip/node"
)

// The labels that deployments set; see [node.Member.Version].
const (
	versionLabel   = farmguard.VersionLabel
	deployingLabel = "deploying"
)

// versionLabelOf returns the key for the version of a farm, or of all farms if farm is "".
func versionLabelOf(farm string) string {
	if farm == "" {
		return versionLabel
	}
	return versionLabel + "." + farm
}

// deployAnnouncement is the immutable contribution of a deployer to this node's beats.
type deployAnnouncement struct {
	beat    rollout.Beat
	replies []rollout.Reply
	labels  []node.Label
	// outOfService has the Service.Why for the farms that are drained or withdrawn. The key ""
	// stands for all farms.
	outOfService map[string]string
	failures     []string // what has failed here, and why

	// For a deployment of all farms:
	change       stateChange // zero unless it drains the node
	keepsClients bool        // there is one, and no operator has drained the host
}

// newAnnouncement describes the current state. d.mu must be held.
func (d *deployer) newAnnouncement(replies []rollout.Reply) *deployAnnouncement {
	m, now := &deployAnnouncement{replies: replies, outOfService: map[string]string{}}, time.Now()
	var all []rollout.Deployment
	var stall rollout.Delay
	for _, h := range d.deployments {
		all = append(all, h.Announce())
		if h.Version != "" {
			m.labels = append(m.labels, node.Label{Key: versionLabelOf(h.farm), Value: h.Version})
		}
		if h.Request.InPlace && h.Step == rollout.Running {
			m.labels = append(m.labels, node.Label{Key: deployingLabel})
		}
		if h.Withdraws(now) {
			m.outOfService[h.farm] = farmguard.WithdrawnReason
		} else if h.farm != "" && h.Announce().Drains() {
			m.outOfService[h.farm] = farmguard.DrainedReason
		}
		if failure := h.describeFailure(); failure != "" {
			m.failures = append(m.failures, failure)
		}
		waited := now.Sub(h.progressAt)
		if h.Delay.Remedy != "" && (waited > turnStallTime || waited > queueStallTime && h.Step.IsQueued()) {
			stall = h.Delay
		}
	}
	m.beat = rollout.NewBeat(all, d.wantsDrain)
	m.beat.HomePages, m.beat.Stall = d.homePages, stall
	whole := d.wholeHost()
	m.keepsClients = whole.Step != rollout.Idle && !whole.KeepDrained
	if whole.Announce().Drains() {
		m.change = stateChange{By: whole.Request.User, Reason: describeDeployment(whole.Request.Version, whole.Step.String())}
	}
	return m
}

// differsInState reports whether other agents must learn of m at once, if they know last.
func (m *deployAnnouncement) differsInState(last *deployAnnouncement) bool {
	return !slices.Equal(m.beat.All, last.beat.All) || !maps.Equal(m.outOfService, last.outOfService)
}

// describeDeployment returns text such as "deploy v2: draining". It fits into node.MaxWhy bytes.
func describeDeployment(version, step string) string {
	return strings.TrimSpace("deploy "+version) + ": " + step
}

// applyTo adds the deployments to this node's description. The announcement must have been loaded
// before the node's state, so that no token is sent with the state of the step before it.
func (m *deployAnnouncement) applyTo(n *node.Node) {
	beat := m.beat
	beat.AddReplies(m.replies, n.Sequence)
	n.Deploys, n.Deployment = true, beat.Encode()
	for _, l := range m.labels {
		if labels, fits := withLabel(n.Labels, l); fits {
			n.Labels = labels
		}
	}
	if m.change.Reason != "" && n.State == node.Draining {
		n.By, n.Why = m.change.By, m.change.Reason
	}
	for i := range n.Services {
		// A draining node still receives sticky sessions, but in no version one that is down.
		s := &n.Services[i]
		switch reason := m.reasonFor(s.Farm); {
		case reason == "":
		case s.Ready:
			s.Ready, s.Why = false, reason
		case n.State == node.Up:
			s.Why = component.TruncatePrintable(farmguard.DeployingPrefix+s.Why, node.MaxWhy)
		}
	}
}

// reasonFor returns why a deployment has taken the farm's origin out of service, or "".
func (m *deployAnnouncement) reasonFor(farm string) string {
	if reason, ok := m.outOfService[""]; ok {
		return reason
	}
	return m.outOfService[farm]
}

// withLabel returns labels with l, and whether they fit into a beat.
func withLabel(labels []node.Label, l node.Label) (_ []node.Label, fits bool) {
	labels = slices.DeleteFunc(slices.Clone(labels), func(old node.Label) bool { return old.Key == l.Key })
	labels = append(labels, l)
	slices.SortFunc(labels, func(a, b node.Label) int { return strings.Compare(a.Key, b.Key) })
	size := 0
	for _, l := range labels {
		size += len(l.Key) + len(l.Value)
	}
	return labels, len(l.Key) <= node.MaxLabel && len(labels) <= node.MaxLabels && size <= node.MaxLabelsSize
}
