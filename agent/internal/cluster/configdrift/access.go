package configdrift

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// maxAccessFindings limits each kind, to leave room for other findings.
const maxAccessFindings = 8

// BypassFindings reports the access warnings of the configuration.
func BypassFindings(cfg *config.Config) (found []finding.Finding) {
	for i, w := range cfg.Access.Warnings {
		if i == maxAccessFindings {
			return append(found, finding.New(finding.Access, "more access rules can be bypassed",
				"run backhand check to list them", time.Time{}))
		}
		found = append(found, finding.Finding{Kind: finding.Access.Name, Text: w.Text, Remedy: w.Remedy})
	}
	return found
}

// AccessDigests returns the digests that this agent announces. If there are too many, farms with
// access rules have priority.
func AccessDigests(cfg *config.Config) (list []node.AccessDigest) {
	for farm, digest := range cfg.Access.Digests {
		list = append(list, node.AccessDigest{Farm: node.FarmHash(farm), Rules: digest})
	}
	slices.SortFunc(list, func(a, b node.AccessDigest) int {
		return cmp.Or(cmp.Compare(min(b.Rules, 1), min(a.Rules, 1)), cmp.Compare(a.Farm, b.Farm))
	})
	return list[:min(len(list), node.MaxAccessDigests)]
}

// AccessFindings reports, for each farm, the agents that accept clients under other access
// rules than this one.
func AccessFindings(cfg *config.Config, s *node.Snapshot, now time.Time) (found []finding.Finding) {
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
		found = append(found, finding.New(finding.AccessDiffers, problem, remedy, time.Time{}))
	}
	return found
}

func describeRules(name, address string, digest uint16) string {
	if digest == 0 {
		return fmt.Sprintf("%s (%s, no rules)", name, address)
	}
	return fmt.Sprintf("%s (%s)", name, address)
}
