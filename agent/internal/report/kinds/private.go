package kinds

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"backhand/agent/config"
	"backhand/gossip/node"
)

// The kinds are stored, and shown to the whole network. Many clients do not make a name public,
// because a team shares its private links. So a kind has only the names that the operator has listed,
// and no segment that may name a person or unlock something.

var (
	// privateSegment matches a phrase, a name with a dot, a home directory and a wiki's user page.
	privateSegment = regexp.MustCompile(`^([^-_]+[-_]){2,}[^-_.]+$|^\pL+\.\pL{5,}$|^~|^(?i:user(_talk)?:)`)
	// privateParent matches the directories of users and of shared links.
	privateParent = regexp.MustCompile(`^(s|u|users?|authors?|profiles?|members?|people|orgs?|shared?|invit\w+|join|token)$`)
	// accountAction matches the pages that applications have there beside them.
	accountAction = regexp.MustCompile(`^(log|sign)[-_]?(in|out|up)$|^(register|settings|password|new|edit|me|search|events)$`)
	// repositoryPage matches what follows /OWNER/REPOSITORY on a forge, such as Gitea.
	repositoryPage = regexp.MustCompile(`^(-|issues|pulls?|src|raw|blob|tree|blame|commits?|compare|branches|tags|releases|archive|actions|activity|wiki|git-\w+-pack)$`)
)

// hidePrivate replaces the segments of a path that may be private by the wildcard.
func hidePrivate(segments []string) {
	parent := ""
	for i, s := range segments {
		if privateSegment.MatchString(s) || (privateParent.MatchString(parent) && !accountAction.MatchString(s)) {
			segments[i] = wildcard
		}
		parent = s
	}
	if i := findOwner(segments); i >= 0 && i+1 < len(segments) {
		segments[i], segments[i+1] = wildcard, wildcard
	}
}

// findOwner returns the index of a repository's owner in the path of a forge, or -1.
func findOwner(segments []string) int {
	if i := slices.Index(segments, "repos"); i >= 0 { // in its API
		return i + 1
	}
	hasRepository := len(segments) > 2 && (repositoryPage.MatchString(segments[2]) || strings.HasSuffix(segments[1], ".git"))
	if hasRepository && segments[0] != "api" && segments[0] != "admin" {
		return 0
	}
	return -1
}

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
