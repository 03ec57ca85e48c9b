package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"backhand/candidacy"
	"backhand/gossip/text/human"
	"backhand/proxy/route"
)

// mergeRestatedRoutes lets a file add to a route of another file, such as the one from setup, by
// stating it again. It returns the routes that stay, and for each that has taken some names of a
// site, that site's route.
func (p *parser) mergeRestatedRoutes(tables []*section) (_ []*section, sites map[*section]*section) {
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
		kept := group[max(slices.IndexFunc(group, hasRules), 0)]
		for _, s := range group {
			if s != kept && !hasRules(s) && p.hasValidChain(s) { // readRoute reports an invalid one
				dropped[s] = true
				p.mergeSettings(s, kept)
			}
		}
	}
	return slices.DeleteFunc(tables, func(s *section) bool { return dropped[s] }), sites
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
	redirectsAll := s.Has("redirect") && !strings.EqualFold(peekString(s, "redirect"), route.RedirectHTTPS)
	return s.Has("answer") || redirectsAll
}

// passedKeys are the settings that a dropped route gives to the one that replaces it.
var passedKeys = []string{"chain", "keep_copies", "sitemap", "inherit"}

func passOn(from, to *section, keys ...string) {
	for _, key := range keys {
		to.ImplyFrom(from, key)
	}
}

// hasRules reports whether s has more than hosts or a path, a farm and passedKeys.
func hasRules(s *section) bool {
	rest := without(s.Keys(), append([]string{"host", "path", "farm"}, passedKeys...))
	return len(rest) > 0 || (!s.Has("host") && !s.Has("path"))
}

// mergeSettings gives the settings of a dropped route to the one that stays. It reports each that the
// two have with different values.
func (p *parser) mergeSettings(from, to *section) {
	for _, key := range passedKeys {
		if !from.Has(key) || !to.Has(key) || p.peekSetting(from, key) == p.peekSetting(to, key) {
			continue
		}
		line, otherLine := from.LineOf(key), to.LineOf(key)
		order := 0
		if key == "chain" {
			order = p.rankChain(from) - p.rankChain(to)
		}
		if order > 0 {
			line, otherLine = otherLine, line
			to.Remove(key)
		}
		other := p.Where(otherLine, line)
		if order != 0 {
			p.Warnf(line, "route.chain has no effect, because the chain in %s is for the same requests: "+
				"remove one of them", other)
		} else {
			p.Errorf(line, "route.%s has another value in %s, which is for the same requests: "+
				"remove one of them", key, other)
		}
	}
	passOn(from, to, passedKeys...)
}

func (p *parser) hasValidChain(s *section) bool {
	_, errs := p.registry.Parse(peekChain(s))
	return errs == nil
}

// peekSetting returns a text that is equal for all spellings of a value.
func (p *parser) peekSetting(s *section, key string) string {
	if key == "chain" {
		steps := peekChain(s)
		if c, errs := p.registry.Parse(steps); errs == nil {
			steps = c.Text()
		}
		return describeSteps(steps)
	}
	if d, err := human.ParseDuration(peekString(s, key)); err == nil {
		return d.String()
	}
	if v := s.Get(key); v != nil {
		return fmt.Sprint(v.Raw)
	}
	return ""
}

func describeSteps(steps []string) string {
	return strings.Join(strings.Fields(strings.Join(steps, " ; ")), " ")
}

// rankChain is higher for a chain that says more. The default says nothing, and the one that setup
// wrote until 1.10 little more.
func (p *parser) rankChain(s *section) int {
	auto := describeSteps(candidacy.DefaultChain())
	switch chain := p.peekSetting(s, "chain"); {
	case chain == auto:
		return 0
	case strings.HasPrefix(chain, "bySession ; "+auto+" ; addSession after=PHPSESSID,JSESSIONID,connect.sid,ASP.NET"):
		return 1
	}
	return 2
}
