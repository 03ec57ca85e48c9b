package config

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"backhand/gossip/text/human"
)

// continueCopies gives a route with a farm the keep_copies of its site, unless it would override a
// route that turns copies off.
func continueCopies(tables []*section) {
	type address struct{ host, farm string }
	sites := map[address]*section{}
	for _, s := range slices.Backward(tables) { // the first one wins
		if takesAllPaths(s) {
			for _, host := range orZero(peekHosts(s)) {
				sites[address{host, peekFarm(s)}] = s
			}
		}
	}
	withoutCopies := slices.DeleteFunc(slices.Clone(tables), func(s *section) bool {
		keep, _ := human.ParseDuration(peekString(s, "keep_copies")) // readRules reports an error
		return !s.Has("keep_copies") || keep > 0
	})
	// A site's route comes before the routes that continue it.
	byWidth := slices.SortedStableFunc(slices.Values(tables), func(a, b *section) int { return len(peekPath(a)) - len(peekPath(b)) })
	for _, s := range byWidth {
		farm := peekFarm(s)
		site := sites[address{cmp.Or(peekHosts(s)...), farm}]
		if site == nil || site == s || len(without(peekHosts(s), peekHosts(site))) > 0 {
			site = sites[address{"", farm}]
		}
		overrides := func(other *section) bool { return mayOverride(s, other) }
		if farm == "" || site == nil || s.Has("keep_copies") || slices.ContainsFunc(withoutCopies, overrides) {
			continue
		}
		s.ImplyFrom(site, "keep_copies")
		if isSiteRoute(s) {
			s.ImplyFrom(site, "sitemap")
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
