package agent

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/component"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/status"
)

const (
	// driftSettleDelay is how long all configurations must be unchanged before they are compared,
	// so that a rollout is not reported.
	driftSettleDelay = 5 * time.Minute
	// minDriftHosts is the smallest group of hosts in which a majority is meaningful.
	minDriftHosts = 4
)

// driftDetector tracks when any host last changed its configuration.
type driftDetector struct {
	mu         sync.Mutex
	hashes     map[node.ID]uint64
	lastChange time.Time
}

// observe records the configuration hash of each node.
func (w *driftDetector) observe(s *node.Snapshot, now time.Time) {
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

// findings reports configuration drift once it has lasted for driftSettleDelay.
func (w *driftDetector) findings(s *node.Snapshot, now time.Time) []status.Finding {
	w.mu.Lock()
	lastChange := w.lastChange
	w.mu.Unlock()
	if lastChange.IsZero() || now.Sub(lastChange) < driftSettleDelay {
		return nil
	}
	return configDriftFindings(s, s.Clock(now), lastChange)
}

// configDriftFindings compares configurations among nodes with the same role, since a load
// balancer's differs from a member's by design. If no configuration has a majority, hosts are
// assumed to be configured individually and nothing is reported.
func configDriftFindings(s *node.Snapshot, now, since time.Time) (out []status.Finding) {
	byRole := map[string][]*node.Node{}
	for _, n := range s.Nodes {
		if cluster.IsAlive(s, n, now) && n.ConfigHash != 0 && !n.Untrusted {
			role := describeRole(n)
			byRole[role] = append(byRole[role], n)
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
			len(others), len(nodes), role, strings.Join(others[:min(len(others), 8)], ", "))
		const remedy = "if this is not intended, copy the file to them and reload"
		out = append(out, component.NewFinding(finding.File, problem, remedy, since))
	}
	slices.SortFunc(out, func(a, b status.Finding) int { return strings.Compare(a.Text, b.Text) })
	return out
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
	if n.Direct {
		role = "only announce and " + role
	}
	return role
}

// versionDriftFindings lists the hosts that do not run the most common version.
func versionDriftFindings(s *node.Snapshot, now time.Time) []status.Finding {
	hosts, commonest := map[string][]string{}, ""
	for _, n := range s.Nodes {
		if !cluster.IsAlive(s, n, now) || n.Untrusted {
			continue
		}
		v := cmp.Or(n.Release, "an unknown version")
		if hosts[v] = append(hosts[v], n.Name); len(hosts[v]) > len(hosts[commonest]) {
			commonest = v
		}
	}
	var others []string
	for v, names := range hosts {
		for _, name := range names {
			if v != commonest {
				others = append(others, name+" runs "+v)
			}
		}
	}
	if others == nil {
		return nil
	}
	problem := fmt.Sprintf("hosts run different but compatible versions of backhand (%s; the rest %s)",
		component.JoinTruncated(others), commonest)
	return []status.Finding{newFinding(finding.Version, problem, "finish the upgrade before using new settings")}
}

const (

	// maxAccessFindings limits each kind, to leave room for other findings.
	maxAccessFindings = 8
)

// bypassFindings reports the access warnings of the configuration.
func bypassFindings(cfg *config.Config) (found []status.Finding) {
	for i, w := range cfg.Access.Warnings {
		if i == maxAccessFindings {
			return append(found, newFinding(finding.Access, "more access rules can be bypassed",
				"run backhand check to list them"))
		}
		found = append(found, status.Finding{Kind: finding.Access.Name, Text: w.Text, Remedy: w.Remedy})
	}
	return found
}

// accessDigests returns the digests that this agent announces. If there are too many, farms with
// access rules have priority.
func accessDigests(cfg *config.Config) (list []node.AccessDigest) {
	for farm, digest := range cfg.Access.Digests {
		list = append(list, node.AccessDigest{Farm: node.FarmHash(farm), Rules: digest})
	}
	slices.SortFunc(list, func(a, b node.AccessDigest) int {
		return cmp.Or(cmp.Compare(min(b.Rules, 1), min(a.Rules, 1)), cmp.Compare(a.Farm, b.Farm))
	})
	return list[:min(len(list), node.MaxAccessDigests)]
}

// accessDriftFindings reports, for each farm, the agents that accept clients under other access
// rules than this one. Agents of older releases announce no rules and are not compared.
func accessDriftFindings(cfg *config.Config, s *node.Snapshot, now time.Time) (found []status.Finding) {
	farms := map[uint32]string{}
	for farm := range cfg.Access.Digests {
		farms[node.FarmHash(farm)] = farm
	}
	others := map[string][]string{}
	for _, n := range s.Nodes {
		if n.ID == s.Self || n.Untrusted || !cluster.IsAlive(s, n, now) {
			continue
		}
		for _, d := range n.Access {
			if farm, ok := farms[d.Farm]; ok && d.Rules != cfg.Access.Digests[farm] {
				others[farm] = append(others[farm], describeRules(n.Name, n.Addr.String(), d.Rules))
			}
		}
	}
	for _, farm := range slices.Sorted(maps.Keys(others))[:min(len(others), maxAccessFindings)] {
		other := slices.Min(others[farm])
		if more := len(others[farm]) - 1; more > 0 {
			other += fmt.Sprintf(" (and %d more)", more)
		}
		self := describeRules(cfg.Node.Name, cfg.Node.Address.String(), cfg.Access.Digests[farm])
		const remedy = "set clients = false on the listeners of hosts that clients must not use, give " +
			"all other hosts the same rules, or set proxy.compare_access = false if the difference is intended"
		problem := fmt.Sprintf("%s and %s accept clients for farm %s with different access rules", self, other, farm)
		found = append(found, newFinding(finding.AccessDiffers, problem, remedy))
	}
	return found
}

func describeRules(name, address string, digest uint16) string {
	if digest == 0 {
		return fmt.Sprintf("%s (%s, no rules)", name, address)
	}
	return fmt.Sprintf("%s (%s)", name, address)
}
