package config

import (
	"strings"

	"backhand/proxy"
)

// readRegex reads route.path_regex and route.host_regex. checkRegex validates them.
func (p *parser) readRegex(s *section, r *Route) {
	read := func(key, example string) string {
		text, ok := s.String(key, example)
		if ok && text == "" {
			p.Wrong(s.LineOf(key), "route.%s is empty: use a regular expression such as %s, or remove it",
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
	route := proxy.Route{PathRegex: r.PathRegex, HostRegex: r.HostRegex, To: r.To, Redirect: r.Redirect}
	if key, err := route.CheckRegex(); err != nil {
		p.Wrong(s.LineOf(key), "route.%s: %v", key, err)
	}
}

// isConditional reports whether the route has a condition or a regular expression.
func (r *Route) isConditional() bool { return r.When != "" || r.PathRegex != "" || r.HostRegex != "" }
