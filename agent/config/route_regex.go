package config

import (
	"regexp"
	"strings"
)

// readRegex reads route.path_regex and route.host_regex. checkRegex validates them.
func (p *parser) readRegex(s *section, r *Route) {
	read := func(key, example string) string {
		text, ok := s.String(key, example)
		if ok && text == "" {
			p.Errorf(s.LineOf(key), "route.%s is empty: use a regular expression such as %s, or remove it",
				key, example)
		}
		return text
	}
	r.PathRegex, r.HostRegex = read("path_regex", `'^/users/(\d+)$'`), read("host_regex", `'^www\.(.+)$'`)
}

// usesCaptures reports whether target, the route's to or redirect, is left to checkRegex.
func (r *Route) usesCaptures(target string) bool {
	return r.PathRegex != "" || strings.Contains(target, "{host.") || strings.Contains(target, "{path.")
}

// checkRegex validates the route's regular expressions and a target that uses them.
func (p *parser) checkRegex(s *section, r *Route) {
	if key, err := r.CheckRegex(); err != nil {
		p.Errorf(s.LineOf(key), "route.%s: %v", key, err)
	} else if problem := r.unmatchablePathRegex(); problem != "" {
		p.Warnf(s.LineOf("path_regex"), "route.path_regex probably never matches: %s", problem)
	}
}

// anchoredLiteral matches the text with which every match of a pattern begins, and the character
// after it, which may make the last one optional.
var anchoredLiteral = regexp.MustCompile(`^\^([\w/-]+)(.?)`)

// unmatchablePathRegex describes a common error in r.PathRegex and its fix, or returns "".
func (r *Route) unmatchablePathRegex() string {
	start := ""
	if m := anchoredLiteral.FindStringSubmatch(r.PathRegex); m != nil && !strings.Contains(r.PathRegex, "|") {
		start = m[1]
		if strings.ContainsAny(m[2], "?*{") {
			start = start[:len(start)-1]
		}
	}
	switch prefix := strings.TrimSuffix(r.Path, "/"); {
	case strings.HasPrefix(r.PathRegex, "~ ") || strings.HasPrefix(r.PathRegex, "~*"):
		return "remove nginx's ~, and use (?i) to ignore case"
	case strings.Contains(r.PathRegex, `\?`):
		return "the path does not include the query; test that in when"
	case start != "" && start[0] != '/':
		return "the path begins with a slash; write ^/"
	case !strings.HasPrefix(start, prefix) && !strings.HasPrefix(prefix, start):
		return "it must match the whole path, including " + prefix
	}
	return ""
}
