package proxy

import (
	"regexp"
	"strings"

	"backhand/proxy/internal/urlpath"
	"backhand/proxy/internal/when"
)

// These functions express the scope of a route as a condition for [when.Solver].

func hostsCondition(r *route) *when.Condition {
	var hosts []*when.Condition
	for _, h := range r.hosts() {
		hosts = append(hosts, hostCondition(h))
	}
	return when.Any(hosts...)
}

func hostCondition(host string) *when.Condition {
	if host == "" {
		return when.All()
	}
	if suffix, isWildcard := strings.CutPrefix(host, "*"); isWildcard {
		return when.Matches("host", quotePattern(suffix)+"$")
	}
	return when.Matches("host", "^"+quotePattern(host)+"$")
}

func prefixCondition(prefix string) *when.Condition {
	return when.Matches("path", "^"+quotePattern(strings.TrimRight(prefix, "/"))+"(/|$)")
}

func quotePattern(s string) string { return regexp.QuoteMeta(strings.ToValidUTF8(s, "")) }

// pathCondition returns the condition for a route's path, files and when. It ignores path
// parameters, and so holds for more requests than a route that names some.
func pathCondition(r *route) *when.Condition {
	all := []*when.Condition{prefixCondition(urlpath.WithoutParameters(r.prefix))}
	if len(r.files) > 0 && !r.whole {
		var patterns []string
		for _, f := range r.files {
			patterns = append(patterns, urlpath.PatternRegexp(f))
		}
		all = append(all, when.Matches("path", "(^|/)("+strings.Join(patterns, "|")+")(/|$)"))
	}
	if r.when != nil {
		all = append(all, r.when)
	}
	return when.All(all...)
}
