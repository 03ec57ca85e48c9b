package rewrite

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"backhand/gossip/text/regex"
	"backhand/proxy/internal/routing/when"
)

// RouteRegex holds the regular expressions of a route, and the settings that they affect.
//
// The regular expressions of a route become part of its condition, so that precedence and the
// access audit need no rules for them. They run a second time for the captures of a target.
type RouteRegex struct {
	PathRegex, HostRegex string
	When, To, Redirect   string
	Template             *Target // To or Redirect if it uses the captures; otherwise nil
}

// Compile extends r.When and sets r.Template. With an error it returns the name of the setting.
func (r *RouteRegex) Compile() (setting string, err error) {
	var patterns Patterns
	patterns.Path, err = r.requireMatch("path", r.PathRegex)
	if err != nil {
		return "path_regex", err
	}
	patterns.Host, err = r.requireMatch("host", r.HostRegex)
	if err != nil {
		return "host_regex", err
	}
	switch {
	case r.To != "" && IsTemplate(r.PathRegex, r.To):
		r.Template, err = ParsePath(r.To, patterns)
		return "to", err
	case r.Redirect != "" && IsTemplate(r.PathRegex, r.Redirect):
		r.Template, err = ParseRedirect(r.Redirect, patterns)
		return "redirect", err
	}
	return "", nil
}

// IsTemplate reports whether the target of a route with the given path_regex is a [Target].
func IsTemplate(pathRegex, target string) bool {
	return pathRegex != "" || strings.Contains(target, "{host.") || strings.Contains(target, "{path.")
}

// requireMatch compiles a pattern and adds it to the route's condition. It returns nil for "".
func (r *RouteRegex) requireMatch(operand, pattern string) (*regexp.Regexp, error) {
	if pattern == "" {
		return nil, nil
	}
	if len(pattern) > when.MaxLength {
		return nil, fmt.Errorf("it has %d bytes: the maximum is %d", len(pattern), when.MaxLength)
	}
	re, err := when.CompileRegexp(pattern)
	if errors.Is(err, regex.ErrTooLarge) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("%w: use RE2 syntax, which has no lookaround or backreferences", err)
	}
	if strings.ContainsAny(pattern, "`\r\n") {
		return nil, errors.New("write a backquote as \\x60, and remove line breaks")
	}
	condition := operand + " matches `" + pattern + "`"
	if r.When != "" {
		condition += " && (" + r.When + "\n)" // it may end with a comment
	}
	r.When = condition
	_, err = when.Compile(condition)
	return re, err
}
