package deploy

import (
	"maps"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/deploy/farmguard"
	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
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

// Announcement is the immutable contribution of a Deployer to this node's beats.
type Announcement struct {
	beat    rollout.Beat
	replies []rollout.Reply
	labels  []node.Label
	// outOfService has the Service.Why for the farms that are drained or withdrawn. The key ""
	// stands for all farms.
	outOfService map[string]string
	failures     []string // what has failed here, and why

	// For a deployment of all farms:
	by, why      string // empty unless it drains the node
	keepsClients bool   // there is one, and no operator has drained the host
}

// Announced returns the current announcement.
func (d *Deployer) Announced() *Announcement { return d.announced.Load() }

// Beat returns the announced deployments.
func (m *Announcement) Beat() rollout.Beat { return m.beat }

// KeepsClients reports whether all farms are being deployed, and no operator has drained the host.
func (m *Announcement) KeepsClients() bool { return m.keepsClients }

// IsDrained reports whether a deployment has taken the farm's origin out of service.
func (m *Announcement) IsDrained(farm string) bool { return m.reasonFor(farm) != "" }

// newAnnouncement describes the current state. d.mu must be held.
func (d *Deployer) newAnnouncement(replies []rollout.Reply) *Announcement {
	m, now := &Announcement{replies: replies, outOfService: map[string]string{}}, time.Now()
	var all []rollout.Deployment
	var stall rollout.Delay
	if d.isWithdrawn && d.nodeState() == node.Draining {
		m.outOfService[""] = node.ReasonWithdrawn
	}
	for _, h := range d.deployments {
		all = append(all, h.Announce())
		if h.Version != "" {
			m.labels = append(m.labels, node.Label{Key: versionLabelOf(h.farm), Value: h.Version})
		}
		if h.Request.InPlace && h.Step == rollout.Running {
			m.labels = append(m.labels, node.Label{Key: deployingLabel})
		}
		switch {
		case h.Withdraws(now) && h.Step == rollout.Failed:
			m.outOfService[h.farm] = node.ReasonFailedDeployment
		case h.Withdraws(now):
			m.outOfService[h.farm] = node.ReasonWithdrawn
		case h.farm != "" && h.Announce().Drains():
			m.outOfService[h.farm] = node.ReasonDrained
		}
		if failure := h.describeFailure(d.opt.Config().Node.Name); failure != "" {
			m.failures = append(m.failures, failure)
		}
		waited := now.Sub(h.progressAt)
		if h.Delay.Remedy != "" && (waited > TurnStallTime || (waited > queueStallTime && h.Step.IsQueued())) {
			stall = h.Delay
		}
	}
	m.beat = rollout.NewBeat(all, d.wantsDrain)
	m.beat.HomePages, m.beat.Stall = d.homePages, stall
	m.beat.Rebooting = d.reboot.Drained
	whole := d.wholeHost()
	m.keepsClients = whole.Step != rollout.Idle && !whole.KeepDrained
	if whole.Announce().Drains() {
		m.by = whole.Request.User
		m.why = describeDeployment(whole.Request.Version, whole.Step.String())
	}
	return m
}

// differsInState reports whether other agents must learn of m at once, if they know last.
func (m *Announcement) differsInState(last *Announcement) bool {
	return !slices.Equal(m.beat.All, last.beat.All) || !maps.Equal(m.outOfService, last.outOfService) ||
		m.beat.Rebooting != last.beat.Rebooting
}

// describeDeployment returns text such as "deploy v2: draining". It fits into node.MaxWhy bytes.
func describeDeployment(version, step string) string {
	return strings.TrimSpace("deploy "+version) + ": " + step
}

// ApplyTo adds the deployments to this node's description. The announcement must have been loaded
// before the node's state, so that no token is sent with the state of the step before it.
func (m *Announcement) ApplyTo(n *node.Node) {
	beat := m.beat
	beat.AddReplies(m.replies, n.Sequence)
	n.Deploys, n.Deployment = true, beat.Encode()
	for _, l := range m.labels {
		if labels, fits := withLabel(n.Labels, l); fits {
			n.Labels = labels
		}
	}
	if m.why != "" && n.State == node.Draining {
		n.By, n.Why = m.by, m.why
	}
	for i := range n.Services {
		// A draining node still receives sticky sessions, but in no version one that is down.
		s := &n.Services[i]
		switch reason := m.reasonFor(s.Farm); {
		case reason == "":
		case s.Ready:
			s.Ready, s.Why = false, reason
		case n.State == node.Up:
			s.Why = human.Truncate(node.ReasonDeployingPrefix+s.Why, node.MaxWhy)
		}
	}
}

// reasonFor returns why a deployment has taken the farm's origin out of service, or "".
func (m *Announcement) reasonFor(farm string) string {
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
