package config

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// These functions look at a route's table before readRoute does.

// hasFurtherCriteria reports whether a route selects requests by more than their host and path.
func hasFurtherCriteria(s *section) bool {
	return slices.ContainsFunc(criteriaKeys, func(key string) bool { return key != "host" && s.Has(key) })
}

func takesAllPaths(s *section) bool { return peekPath(s) == "/" && !hasFurtherCriteria(s) }

// isSiteRoute reports whether s sends all requests for some hosts to a farm.
func isSiteRoute(s *section) bool { return s.Has("host") && s.Has("farm") && takesAllPaths(s) }

// refusesOtherNames reports whether s answers the requests that no other route serves.
func refusesOtherNames(s *section) bool { return s.Has("answer") && !s.Has("host") && takesAllPaths(s) }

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
// s may be nil.
func peekHosts(s *section) (hosts []string) {
	if s == nil {
		return nil
	}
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

// peekFarm returns the farm that a route names in farm or to, or "".
func peekFarm(s *section) string {
	if u, err := url.Parse(peekString(s, "to")); err == nil && u.Host != "" {
		return u.Host
	}
	return peekString(s, "farm")
}

func peekChain(s *section) (steps []string) {
	if v := s.Get("chain"); v != nil {
		for _, e := range v.Elements() {
			steps = append(steps, fmt.Sprint(e.Raw))
		}
	}
	return steps
}
