package config

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"backhand/candidacy"
	"backhand/proxy"
)

// mergeRestatedRoutes lets a file change a route of another file, such as the one from setup, by
// stating it again. It returns the routes that stay, and for each that has taken some names of a
// site, that site's route.
func mergeRestatedRoutes(tables []*section) (_ []*section, sites map[*section]*section) {
	type mapping struct{ hosts, path, farm string }
	nameRestatedSites(tables)
	sites = map[*section]*section{}
	groups, dropped := map[mapping][]*section{}, map[*section]bool{}
	for site, parts := range findSiteParts(tables) {
		dropped[site] = divideSite(site, parts, sites)
	}
	for _, s := range tables {
		path, farm := peekPath(s), peekString(s, "farm")
		if !dropped[s] && !hasFurtherCriteria(s) && farm != "" && checkPath(path) == nil {
			m := mapping{strings.Join(peekHosts(s), " "), strings.TrimSuffix(path, "/"), farm}
			groups[m] = append(groups[m], s)
		}
	}
	for _, group := range groups {
		slices.SortStableFunc(group, func(a, b *section) int { return rankFile(a) - rankFile(b) })
		kept := chooseKept(group)
		for _, s := range slices.Backward(group) { // a later one overrides an earlier one
			dropped[s] = s != kept && !hasRules(s) && passOnChain(s, kept)
			if dropped[s] {
				passOn(s, kept, passedKeys...)
			}
		}
	}
	return slices.DeleteFunc(tables, func(s *section) bool { return dropped[s] }), sites
}

// rankFile returns 0 for a route in a file that setup may have written, and 1 for one that overrides
// it. setup writes the main file, and names the file of a further site after its host or farm.
func rankFile(s *section) int {
	name := strings.TrimSuffix(filepath.Base(s.FileOf(s.Line())), ".toml")
	if s.FileOf(s.Line()) == s.FileOf(1) || name == peekFarm(s) || slices.Contains(peekHosts(s), name) {
		return 0
	}
	return 1
}

// nameRestatedSites gives a route for all requests the hosts of its farm's only site, if it would
// otherwise conflict with the route that refuses all other names.
func nameRestatedSites(tables []*section) {
	if !slices.ContainsFunc(tables, refusesOtherNames) {
		return
	}
	sites := map[string][]*section{}
	for _, s := range tables {
		if isSiteRoute(s) {
			sites[peekString(s, "farm")] = append(sites[peekString(s, "farm")], s)
		}
	}
	for _, s := range tables {
		if own := sites[peekString(s, "farm")]; len(own) == 1 && takesAllPaths(s) {
			s.ImplyList("host", own[0].LineOf("host"), peekHosts(own[0]))
		}
	}
}

// findSiteParts returns, for each site's route without rules, the routes for only some of its
// names. It gives the site's farm to those that have nothing but rules, such as a password.
func findSiteParts(tables []*section) map[*section][]*section {
	widest, parts := map[string]*section{}, map[*section][]*section{}
	for _, s := range tables {
		hosts := peekHosts(s)
		for _, host := range hosts {
			if isSiteRoute(s) && !hasRules(s) && len(hosts) > len(peekHosts(widest[host])) {
				widest[host] = s
			}
		}
	}
	for _, s := range tables {
		hosts := peekHosts(s)
		site := widest[cmp.Or(hosts...)]
		if site == nil || !takesAllPaths(s) || len(without(hosts, peekHosts(site))) > 0 {
			continue
		}
		if !s.Has(farmKey(s)) && !respondsItself(s) {
			s.ImplyFrom(site, "farm")
		}
		if len(hosts) < len(peekHosts(site)) {
			parts[site] = append(parts[site], s)
		}
	}
	return parts
}

// divideSite takes the names of the parts from a site's route, and reports whether it has none
// left. If an access rule would guard only some names, it leaves the conflict for the operator.
func divideSite(site *section, parts []*section, sites map[*section]*section) (isEmpty bool) {
	rest, hasAccessRule := peekHosts(site), false
	for _, s := range parts {
		rest = without(rest, peekHosts(s))
		hasAccessRule = hasAccessRule || slices.ContainsFunc(accessKeys, s.Has)
	}
	if hasAccessRule && len(rest) > 0 {
		return false
	}
	for _, s := range parts {
		s.ImplyFrom(site, "inherit")
		if peekFarm(s) == peekFarm(site) {
			passOn(site, s, "chain", "keep_copies", "sitemap")
			sites[s] = site
		}
	}
	line := site.LineOf("host")
	site.Remove("host")
	site.ImplyList("host", line, rest)
	return len(rest) == 0
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(some, s) })
}

// respondsItself reports whether a route answers or redirects all of its requests.
func respondsItself(s *section) bool {
	redirectsAll := s.Has("redirect") && !strings.EqualFold(peekString(s, "redirect"), proxy.RedirectHTTPS)
	return s.Has("answer") || redirectsAll
}

// passedKeys are the settings that a dropped route gives to the one that replaces it.
var passedKeys = []string{"keep_copies", "sitemap", "inherit"}

func passOn(from, to *section, keys ...string) {
	for _, key := range keys {
		to.ImplyFrom(from, key)
	}
}

// chooseKept returns the route that stays of several for the same requests and farm: the one that
// says most or, among the plain ones, the last that has a setting.
func chooseKept(group []*section) *section {
	hasOwnChain := func(s *section) bool { return !hasDefaultChain(s) && !hasSessionChain(s) }
	for _, saysMore := range []func(*section) bool{hasRules, hasOwnChain} {
		if i := slices.IndexFunc(group, saysMore); i >= 0 {
			return group[i]
		}
	}
	for _, s := range slices.Backward(group) {
		if s.Has("keep_copies") || hasSessionChain(s) {
			return s
		}
	}
	return group[0]
}

// passOnChain gives a chain to the route that stays, if that has the default. Examples often spell
// that out, which must not end the sticky sessions. It reports false if the chains conflict.
func passOnChain(from, to *section) (ok bool) {
	if hasDefaultChain(to) && !hasDefaultChain(from) {
		to.Remove("chain")
		to.ImplyFrom(from, "chain")
	}
	return hasDefaultChain(from) || hasSessionChain(from) || slices.Equal(peekChain(from), peekChain(to))
}

// hasRules reports whether s has more than hosts or a path, a farm, a chain and passedKeys.
func hasRules(s *section) bool {
	rest := without(s.Keys(), append([]string{"host", "path", "farm", "chain"}, passedKeys...))
	return len(rest) > 0 || (!s.Has("host") && (s.Has("inherit") || !s.Has("path")))
}

func hasDefaultChain(s *section) bool {
	return !s.Has("chain") || slices.Equal(peekChain(s), []string{candidacy.Auto})
}
