package config

import (
	"net/url"
	"path"
	"slices"
	"strings"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// plainSessionChain returns the steps of a route's chain if it is "auto" between bySession and an
// addSession with the option after=. Otherwise it returns nil.
func plainSessionChain(s *section) (steps []string) {
	if v := s.Get("chain"); v != nil {
		for _, e := range v.Elements() {
			text, _ := e.Raw.(string)
			steps = append(steps, text)
		}
	}
	if len(steps) != 3 || !strings.HasPrefix(steps[0], "bySession") || steps[1] != candidacy.Auto ||
		!strings.HasPrefix(steps[2], "addSession") || !strings.Contains(strings.ToLower(steps[2]), " after=") {
		return nil
	}
	return steps
}

// shareSessionChains gives a farm's plain session chain to its routes that have no chain.
// Otherwise a new route, such as one with a rate limit for /login, would log its clients out. A
// route that takes requests from the chain's route also gets its keep_copies, and a whole site its
// sitemap.
func shareSessionChains(tables []*section) {
	sources := map[string]*section{}
	for _, s := range slices.Backward(tables) { // the first one wins
		if plainSessionChain(s) != nil {
			sources[peekFarm(s)] = s
		}
	}
	delete(sources, "")
	withoutCopies := slices.DeleteFunc(slices.Clone(tables), func(s *section) bool {
		keep, _ := node.ParseDuration(peekString(s, "keep_copies")) // readRules reports an error
		return !s.Has("keep_copies") || keep > 0
	})
	for _, s := range tables {
		source := sources[peekFarm(s)]
		if source == nil || s.Has("chain") {
			continue
		}
		s.ImplyList("chain", source.LineOf("chain"), plainSessionChain(source))
		isExcluded := slices.ContainsFunc(withoutCopies, func(other *section) bool { return mayOverride(s, other) })
		if takesAllPaths(source) && !isExcluded {
			if isSiteRoute(s) && !s.Has("keep_copies") {
				s.ImplyFrom(source, "sitemap")
			}
			s.ImplyFrom(source, "keep_copies")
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

// peekFarm returns the farm that a route names in farm or to, or "".
func peekFarm(s *section) string {
	if u, err := url.Parse(peekString(s, "to")); err == nil && u.Host != "" {
		return u.Host
	}
	return peekString(s, "farm")
}

// keepSessions gives s the plain session chain of other, a bare route that it restates, if s has
// the default chain. Examples often spell out that default.
func keepSessions(s, other *section) {
	steps := plainSessionChain(other)
	if steps != nil && isBareRoute(other) && (hasAutoChain(s) || !s.Has("chain")) {
		s.Remove("chain")
		s.ImplyList("chain", other.LineOf("chain"), steps)
	}
}

func hasSameSessions(a, b *section) bool {
	return slices.Equal(plainSessionChain(a), plainSessionChain(b))
}
