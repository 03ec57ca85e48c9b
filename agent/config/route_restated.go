package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"backhand/candidacy"
	"backhand/proxy"
)

// dropRestatedRoutes removes each bare route if another route sends the same requests to the same
// farm. No setting is lost, and an example with its own route for "/" can be added to a file.
func dropRestatedRoutes(tables []*section) []*section {
	type mapping struct{ hosts, path, farm string }
	nameRestatedSites(tables)
	releaseRestatedNames(tables)
	kept, dropped := map[mapping]*section{}, map[*section]bool{}
	for _, s := range tables {
		path, farm := peekPath(s), peekString(s, "farm")
		if hasFurtherCriteria(s) || farm == "" || checkPath(path) != nil {
			continue
		}
		m := mapping{strings.Join(peekHosts(s), " "), strings.TrimSuffix(path, "/"), farm}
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
			passOnSettings(other, s)
		case isBareRoute(s) && addsNoChain(s, other):
			dropped[s] = true
			passOnSettings(s, other)
		case isBareRoute(other):
			kept[m], dropped[other] = s, true
			passOnSettings(other, s)
		}
	}
	return slices.DeleteFunc(tables, func(s *section) bool { return dropped[s] })
}

// nameRestatedSites gives a route for all requests the hosts of its farm's only site, if it would
// otherwise conflict with the route that refuses all other names.
func nameRestatedSites(tables []*section) {
	if !slices.ContainsFunc(tables, refusesOtherNames) {
		return
	}
	for _, s := range tables {
		if !takesAllPaths(s) || s.Has("host") {
			continue
		}
		sites := slices.DeleteFunc(slices.Clone(tables), func(site *section) bool {
			return !isSiteRoute(site) || peekString(site, "farm") != peekString(s, "farm")
		})
		if len(sites) == 1 {
			s.ImplyList("host", sites[0].LineOf("host"), peekHosts(sites[0]))
		}
	}
}

// releaseRestatedNames lets a route take some names of a site from setup, as to redirect "www.".
// One that has only rules, such as a password, gets the site's farm.
func releaseRestatedNames(tables []*section) {
	sites := map[string]*section{}
	for _, s := range slices.Backward(tables) { // the first one wins
		if plainSessionChain(s) != nil && isSiteRoute(s) && isBareRoute(s) {
			for _, host := range peekHosts(s) {
				sites[host] = s
			}
		}
	}
	for _, s := range tables {
		if site := sites[cmp.Or(peekHosts(s)...)]; site != nil && site != s && takesAllPaths(s) {
			releaseNames(site, s)
		}
	}
}

func releaseNames(site, to *section) {
	taken, all := peekHosts(to), peekHosts(site)
	rest := slices.DeleteFunc(slices.Clone(all), func(host string) bool { return slices.Contains(taken, host) })
	isSubset := len(taken)+len(rest) == len(all)
	leavesNamesOpen := len(rest) > 0 && slices.ContainsFunc(accessKeys, to.Has)
	if !isSubset || leavesNamesOpen {
		return
	}
	if !to.Has(farmKey(to)) && !respondsItself(to) {
		to.ImplyFrom(site, "farm")
	}
	if len(rest) > 0 {
		line := site.LineOf("host")
		site.Remove("host")
		site.ImplyList("host", line, rest)
		to.ImplyFrom(site, "inherit")
	}
}

// respondsItself reports whether a route answers or redirects all of its requests.
func respondsItself(s *section) bool {
	redirectsAll := s.Has("redirect") && !strings.EqualFold(peekString(s, "redirect"), proxy.RedirectHTTPS)
	return s.Has("answer") || redirectsAll
}

// passedKeys are the settings that a dropped route gives to the one that replaces it.
var passedKeys = []string{"keep_copies", "sitemap", "inherit"}

func passOnSettings(from, to *section) {
	for _, key := range passedKeys {
		to.ImplyFrom(from, key)
	}
}

// isBareRoute reports whether s has no more than a route that setup writes: hosts or a path, a
// farm, passedKeys and the default chain, with or without the pinning of sessions.
func isBareRoute(s *section) bool {
	isExtra := func(key string) bool {
		switch key {
		case "host", "path", "farm":
			return false
		case "chain":
			return !hasAutoChain(s) && plainSessionChain(s) == nil
		case "inherit":
			return !s.Has("host")
		}
		return !slices.Contains(passedKeys, key)
	}
	return (s.Has("path") || s.Has("host")) && !slices.ContainsFunc(s.Keys(), isExtra)
}

// hasFurtherCriteria reports whether a route selects requests by more than their host and path.
func hasFurtherCriteria(s *section) bool {
	return slices.ContainsFunc(criteriaKeys, func(key string) bool { return key != "host" && s.Has(key) })
}

func takesAllPaths(s *section) bool { return peekPath(s) == "/" && !hasFurtherCriteria(s) }

// isSiteRoute reports whether s sends all requests for some hosts to a farm.
func isSiteRoute(s *section) bool { return s.Has("host") && s.Has("farm") && takesAllPaths(s) }

// refusesOtherNames reports whether s answers the requests that no other route serves.
func refusesOtherNames(s *section) bool { return s.Has("answer") && !s.Has("host") && takesAllPaths(s) }

// addsNoChain reports whether the chain of s is missing, the default, or like the other route's.
func addsNoChain(s, other *section) bool {
	return !s.Has("chain") || hasAutoChain(s) || hasSameSessions(s, other)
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

func peekPath(s *section) string {
	if !s.Has("path") {
		return "/"
	}
	return peekString(s, "path")
}

// peekHosts returns the sorted elements of host. An invalid setting has one that no host equals.
func peekHosts(s *section) (hosts []string) {
	if s.IsEmptyList("host") {
		return []string{"?"}
	}
	if v := s.Get("host"); v != nil {
		for _, e := range v.Elements() {
			hosts = append(hosts, strings.ToLower(fmt.Sprint(e.Raw)))
		}
	}
	slices.Sort(hosts)
	return hosts
}
