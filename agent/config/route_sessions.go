package config

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// hasSessionChain reports whether a route's chain is "auto" between bySession and an addSession
// with the option after=, as setup writes it.
func hasSessionChain(s *section) bool { return isSessionChain(peekChain(s)) }

// passesOnSessions is like hasSessionChain, but allows bySlowStart, which suits any route.
func passesOnSessions(s *section) bool {
	return isSessionChain(slices.DeleteFunc(slices.Clone(peekChain(s)), func(step string) bool { return strings.HasPrefix(step, "bySlowStart") }))
}

func isSessionChain(steps []string) bool {
	return len(steps) == 3 && strings.HasPrefix(steps[0], "bySession") && steps[1] == candidacy.Auto &&
		strings.HasPrefix(steps[2], "addSession") && strings.Contains(strings.ToLower(steps[2]), " after=")
}

// continueSites completes the routes that have a farm, but no chain. They get the keep_copies of
// their site, and the farm's session chain. Otherwise a new route, such as one with a rate
// limit for /login, would log its clients out.
func continueSites(tables []*section) {
	type address struct{ host, farm string }
	sessions, sites := map[string]*section{}, map[address]*section{}
	for _, s := range slices.Backward(tables) { // the first one wins
		if passesOnSessions(s) {
			sessions[peekFarm(s)] = s
		}
		if takesAllPaths(s) {
			for _, host := range orZero(peekHosts(s)) {
				sites[address{host, peekFarm(s)}] = s
			}
		}
	}
	withoutCopies := slices.DeleteFunc(slices.Clone(tables), func(s *section) bool {
		keep, _ := node.ParseDuration(peekString(s, "keep_copies")) // readRules reports an error
		return !s.Has("keep_copies") || keep > 0
	})
	// A site's route comes before the routes that continue it.
	byWidth := slices.SortedStableFunc(slices.Values(tables), func(a, b *section) int { return len(peekPath(a)) - len(peekPath(b)) })
	for _, s := range byWidth {
		farm := peekFarm(s)
		if farm == "" || s.Has("chain") {
			continue
		}
		site, session := sites[address{cmp.Or(peekHosts(s)...), farm}], sessions[farm]
		if site == nil || site == s || len(without(peekHosts(s), peekHosts(site))) > 0 {
			site = sites[address{"", farm}]
		}
		if session != nil {
			s.ImplyFrom(session, "chain")
		}
		if slices.ContainsFunc(withoutCopies, func(other *section) bool { return mayOverride(s, other) }) {
			continue
		}
		// The route with the session chain, usually setup's, also gives its copies to further sites.
		for _, source := range []*section{session, site} {
			if source == nil || !takesAllPaths(source) || s.Has("keep_copies") {
				continue
			}
			s.ImplyFrom(source, "keep_copies")
			if isSiteRoute(s) {
				s.ImplyFrom(source, "sitemap")
			}
		}
	}
}

// mayOverride reports whether the route s may take requests from the other one.
func mayOverride(s, other *section) bool {
	own, theirs := path.Clean(peekPath(s)), path.Clean(peekPath(other))
	if !other.Has("host") {
		return hasPathPrefix(own, theirs) || (s.Has("host") && hasPathPrefix(theirs, own))
	}
	isShared := func(host string) bool { return slices.Contains(peekHosts(s), host) || strings.HasPrefix(host, "*") }
	return hasPathPrefix(own, theirs) && slices.ContainsFunc(peekHosts(other), isShared)
}
