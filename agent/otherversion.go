package agent

import (
	"cmp"
	"fmt"
	"time"

	"backhand/gossip/node"
	"backhand/status"
)

// findingVersion is the kind of finding that a host runs another version of the program than most.
const findingVersion = "version"

// otherVersions names the hosts that an upgrade has left out, or has begun with.
func otherVersions(s *node.Snapshot, now time.Time) []status.Finding {
	hosts, most := map[string][]string{}, ""
	for _, n := range s.Nodes {
		if !isThere(s, n, now) || n.Untrusted {
			continue
		}
		v := cmp.Or(n.Release, "an unknown version")
		if hosts[v] = append(hosts[v], n.Name); len(hosts[v]) > len(hosts[most]) {
			most = v
		}
	}
	var others []string
	for v, names := range hosts {
		for _, name := range names {
			if v != most {
				others = append(others, name+" runs "+v)
			}
		}
	}
	if others == nil {
		return nil
	}
	problem := fmt.Sprintf("hosts run different but compatible versions of backhand (%s; the rest %s)",
		shortList(others), most)
	return []status.Finding{newFinding(findingVersion, problem, "finish the upgrade before using new settings")}
}
