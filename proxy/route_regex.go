package proxy

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"backhand/proxy/internal/filter/rewrite"
)

// The regular expressions of a route become part of its condition, so that precedence and the
// access audit need no rules for them. They run a second time for the captures of a target.

// CheckRegex validates PathRegex, HostRegex and, if it uses them, To or Redirect. With an error it
// returns the name of the setting in the configuration file.
func (r Route) CheckRegex() (setting string, err error) {
	return (&compiledRoute{Route: r}).compileRegex()
}

// compileRegex extends r.When and sets r.template.
func (r *compiledRoute) compileRegex() (setting string, err error) {
	var patterns rewrite.Patterns
	r.ownCondition = r.When
	if patterns.Path, err = r.requireMatch("path", r.PathRegex); err != nil {
		return "path_regex", err
	}
	if patterns.Host, err = r.requireMatch("host", r.HostRegex); err != nil {
		return "host_regex", err
	}
	switch {
	case r.To != "" && r.isTemplate(r.To):
		r.template, err = rewrite.ParsePath(r.To, patterns)
		return "to", err
	case r.Redirect != "" && r.Redirect != RedirectHTTPS && r.isTemplate(r.Redirect):
		r.template, err = rewrite.ParseRedirect(r.Redirect, patterns)
		return "redirect", err
	}
	return "", nil
}

// isTemplate reports whether package rewrite expands the route's target.
func (r *compiledRoute) isTemplate(target string) bool {
	return r.PathRegex != "" || strings.Contains(target, "{host.") || strings.Contains(target, "{path.")
}

// requireMatch compiles a pattern and adds it to the route's condition. It returns nil for "".
func (r *compiledRoute) requireMatch(operand, pattern string) (*regexp.Regexp, error) {
	if pattern == "" {
		return nil, nil
	}
	re, err := regexp.Compile(pattern)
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
	return re, CheckWhen(condition)
}
