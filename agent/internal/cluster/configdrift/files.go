// Package configdrift reports hosts that differ from the others in their configuration file, their
// access rules or their version. Package routedrift compares the routes.
package configdrift

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/internal/cluster"
	"backhand/gossip/finding"
	"backhand/gossip/node"
)

const (
	// driftSettleDelay is how long all configurations must be unchanged before they are compared,
	// so that a rollout is not reported.
	driftSettleDelay = 5 * time.Minute
	// minDriftHosts is the smallest group of hosts in which a majority is meaningful.
	minDriftHosts = 4
)

// Detector tracks when any host last changed its configuration.
type Detector struct {
	mu         sync.Mutex
	hashes     map[node.ID]uint64
	lastChange time.Time
}

// Observe records the configuration hash of each node.
func (w *Detector) Observe(s *node.Snapshot, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.hashes == nil {
		w.hashes = map[node.ID]uint64{}
		w.lastChange = now
	}
	for _, n := range s.Nodes {
		if before, known := w.hashes[n.ID]; !known || before != n.ConfigHash {
			w.hashes[n.ID], w.lastChange = n.ConfigHash, now
		}
	}
	if len(w.hashes) > 2*len(s.Nodes)+minDriftHosts { // most entries are for departed nodes
		w.hashes = nil
	}
}

// Findings reports configuration drift once it has lasted for driftSettleDelay.
func (w *Detector) Findings(s *node.Snapshot, now time.Time) []finding.Finding {
	w.mu.Lock()
	lastChange := w.lastChange
	w.mu.Unlock()
	if lastChange.IsZero() || now.Sub(lastChange) < driftSettleDelay {
		return nil
	}
	return fileFindings(s, s.Clock(now), lastChange)
}

// fileFindings compares configurations among nodes with the same role, since a
// front's differs from a member's by design. If no configuration has a majority, hosts are
// assumed to be configured individually and nothing is reported.
func fileFindings(s *node.Snapshot, now, since time.Time) (out []finding.Finding) {
	type role struct{ farms, traits string }
	byRole := map[role][]*node.Node{}
	for _, n := range s.Nodes {
		if cluster.IsAlive(s, n, now) && n.ConfigHash != 0 && !n.Untrusted && !n.IsWatchOnly() {
			r := role{describeRole(n), listTraits(n)}
			byRole[r] = append(byRole[r], n)
		}
	}
	for role, nodes := range byRole {
		count := map[uint64]int{}
		for _, n := range nodes {
			count[n.ConfigHash]++
		}
		var others []string
		for _, n := range nodes {
			if 2*count[n.ConfigHash] <= len(nodes) {
				others = append(others, fmt.Sprintf("%s (%v)", n.Name, n.Addr))
			}
		}
		if len(nodes) < minDriftHosts || len(others) == 0 || 2*len(others) >= len(nodes) {
			continue
		}
		slices.Sort(others)
		problem := fmt.Sprintf("%d of %d hosts that %s use a different configuration file than the rest: %s",
			len(others), len(nodes), role.farms, strings.Join(others[:min(len(others), 8)], ", "))
		const remedy = "if this is not intended, copy the file to them and reload"
		out = append(out, finding.New(finding.File, problem, remedy, since))
	}
	slices.SortFunc(out, func(a, b finding.Finding) int { return strings.Compare(a.Text, b.Text) })
	return out
}

// listTraits returns the settings in which a host that serves the same farms may differ on purpose.
// The labels of a deployment are not in its file.
func listTraits(n *node.Node) string {
	traits := []string{fmt.Sprint(len(n.Access) > 0), n.Zone}
	for _, l := range n.Labels {
		if l.Key != "version" && !strings.HasPrefix(l.Key, "version.") {
			traits = append(traits, l.Key+"="+l.Value)
		}
	}
	for i := range n.Services {
		traits = append(traits, fmt.Sprint(n.Services[i].Farm, " ", cmp.Or(n.Services[i].Weight, 1)))
	}
	return strings.Join(traits, "\n")
}

// describeRole returns a phrase such as "serve api and web".
func describeRole(n *node.Node) string {
	var farms []string
	for i := range n.Services {
		farms = append(farms, n.Services[i].Farm)
	}
	slices.Sort(farms)
	role := "serve " + strings.Join(farms, " and ")
	if farms == nil {
		role = "serve no farm"
	}
	if n.AnnounceOnly {
		role = "only announce and " + role
	}
	return role
}
