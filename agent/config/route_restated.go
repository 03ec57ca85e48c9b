package config

import (
	"slices"
	"strings"

	"backhand/candidacy"
)

// dropRestatedRoutes removes each bare route if another route sends the same requests to the same
// farm. No setting is lost, and an example with its own route for "/" can be added to a file.
func dropRestatedRoutes(tables []*section) []*section {
	type mapping struct{ path, farm string }
	kept, dropped := map[mapping]*section{}, map[*section]bool{}
	for _, s := range tables {
		if slices.ContainsFunc(criteriaKeys, s.Has) {
			continue
		}
		path, farm := "/", peekString(s, "farm")
		if s.Has("path") {
			path = peekString(s, "path")
		}
		if farm == "" || checkPath(path) != nil {
			continue
		}
		m := mapping{strings.TrimSuffix(path, "/"), farm}
		other := kept[m]
		if other != nil {
			keepSessions(s, other)
			keepSessions(other, s)
		}
		switch {
		case other == nil:
			kept[m] = s
		case isBareRoute(other) && s.Has("keep_copies"):
			kept[m], dropped[other] = s, true
		case isBareRoute(s) && (hasAutoChain(s) || !s.Has("chain") || hasSameSessions(s, other)):
			dropped[s] = true
			passOnKeepCopies(s, other)
		case isBareRoute(other):
			kept[m], dropped[other] = s, true
			passOnKeepCopies(other, s)
		}
	}
	return slices.DeleteFunc(tables, func(s *section) bool { return dropped[s] })
}

// passOnKeepCopies gives the setting of a dropped route to the one that replaces it.
func passOnKeepCopies(from, to *section) {
	if text := peekString(from, "keep_copies"); text != "" {
		to.Imply("keep_copies", from.LineOf("keep_copies"), text)
	}
}

// isBareRoute reports whether s has only a path, a farm and possibly keep_copies and the default
// chain, with or without the pinning of sessions.
func isBareRoute(s *section) bool {
	return s.Has("path") && !slices.ContainsFunc(s.Keys(), func(key string) bool {
		return key != "path" && key != "farm" && key != "keep_copies" &&
			(key != "chain" || (!hasAutoChain(s) && plainSessionChain(s) == nil))
	})
}

func hasAutoChain(s *section) bool {
	v := s.Get("chain")
	return v != nil && len(v.Elements()) == 1 && v.Elements()[0].Raw == candidacy.Auto
}

// peekString returns the string at key, or "". It leaves reporting a wrong type to readRoute.
func peekString(s *section, key string) (text string) {
	if v := s.Get(key); v != nil {
		text, _ = v.Raw.(string)
	}
	return text
}
