package kinds

import (
	"maps"
	"strings"
	"sync/atomic"

	"backhand/agent/config"
	"backhand/gossip/node"
)

// The kinds are stored, and shown to the whole network. Many clients do not make a name public,
// because a team shares its private links. So a kind has only the host names that the operator has
// listed.

// maxListedSites limits the names that are learned from other agents.
const maxListedSites = 1024

// listedSites holds the names of the sites that the cluster's routes and automatic certificates
// list, without "www.". It is safe for concurrent use with one writer.
type listedSites struct {
	names atomic.Pointer[map[string]bool]
}

// update adds the sites of this agent, and those for which others have counted pages.
func (l *listedSites) update(cfg *config.Config, s *node.Snapshot) {
	for _, site := range cfg.Sites {
		for _, name := range site.Names {
			l.add(name)
		}
	}
	for _, n := range s.Nodes {
		for _, count := range n.Pages {
			if !count.IsMember {
				name, _, _ := strings.Cut(count.Name, " ") // a farm's name may follow
				l.add(name)
			}
		}
	}
}

func (l *listedSites) add(name string) {
	name, old := strings.TrimPrefix(name, "www."), l.load()
	if name != "" && !old[name] && len(old) < maxListedSites {
		all := map[string]bool{strings.Clone(name): true}
		maps.Copy(all, old)
		l.names.Store(&all)
	}
}

func (l *listedSites) load() map[string]bool {
	if all := l.names.Load(); all != nil {
		return *all
	}
	return nil
}

// find returns the listed name or wildcard for a site, or "".
func (l *listedSites) find(site string) string {
	all := l.load()
	if all[site] {
		return site
	}
	for domain := site; domain != ""; {
		_, domain, _ = strings.Cut(domain, ".")
		if all["*."+domain] {
			return "*." + domain
		}
	}
	return ""
}
