package configdrift

import (
	"cmp"
	"fmt"
	"time"

	"backhand/agent/internal/cluster"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// VersionFindings lists the hosts that do not run the most common version.
func VersionFindings(s *node.Snapshot, now time.Time) []finding.Finding {
	hosts, commonest := map[string][]string{}, ""
	for _, n := range s.Nodes {
		if !cluster.IsAlive(s, n, now) || n.Untrusted {
			continue
		}
		v := cmp.Or(n.Release, "an unknown version")
		hosts[v] = append(hosts[v], n.Name)
		if len(hosts[v]) > len(hosts[commonest]) {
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
		human.ListClauses(others), commonest)
	const remedy = "finish the upgrade before using new settings"
	return []finding.Finding{finding.New(finding.Version, problem, remedy, time.Time{})}
}
