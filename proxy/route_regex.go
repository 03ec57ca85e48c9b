package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"backhand/proxy/internal/filter/rewrite"
	"backhand/proxy/internal/urlpath"
)

// The regular expressions of a route become part of its condition, so that precedence and the
// access audit need no rules for them. They run a second time for the captures of a target.

// CheckRegex validates PathRegex, HostRegex and, if it uses them, To or Redirect. With an error it
// returns the name of the setting in the configuration file.
func (r Route) CheckRegex() (setting string, err error) { return (&route{Route: r}).compileRegex() }

// compileRegex extends r.When and sets r.template.
func (r *route) compileRegex() (setting string, err error) {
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
func (r *route) isTemplate(target string) bool {
	return r.PathRegex != "" || strings.Contains(target, "{host.") || strings.Contains(target, "{path.")
}

// requireMatch compiles a pattern and adds it to the route's condition. It returns nil for "".
func (r *route) requireMatch(operand, pattern string) (*regexp.Regexp, error) {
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

// targetKey is a directory on the members of a farm.
type targetKey struct{ farm, dir string }

// indexTargets returns the routes that rewrite paths to a directory other than the root. It returns
// nil if no route needs that for targetGuards.
func indexTargets(routes []*route) map[targetKey][]*route {
	if !slices.ContainsFunc(routes, func(r *route) bool { return r.template != nil && r.Farm != "" }) {
		return nil
	}
	byTarget := map[targetKey][]*route{}
	for _, r := range routes {
		if key := (targetKey{r.Farm, urlpath.Normalize(r.to)}); r.to != "" {
			byTarget[key] = append(byTarget[key], r)
		}
	}
	return byTarget
}

// targetGuards returns the access rules of each other way in which a client of this host and port
// can reach target, to which own has rewritten its request, on the same farm.
func (rs *Routes) targetGuards(own *route, s routeSearch, target urlpath.Path) (guards []matchedRoutes, _ error) {
	if own.Inherit == InheritNothing {
		return nil, nil
	}
	type publicPath struct {
		urlpath.Path
		via *route // rewrites it to the target; nil for the target itself
	}
	paths := []publicPath{{Path: target}}
	plain := urlpath.WithoutParameters(urlpath.NormalizeWithSeparators(target.Raw))
	for _, dir := range append(parentPrefixes(plain), plain) {
		for _, r := range rs.byTarget[targetKey{own.Farm, dir}] {
			switch {
			case r == own || !r.listensOn(s.port) || !r.matchesHost(s.host):
			case r.template == nil:
				paths = append(paths, publicPath{urlpath.Parse(r.prefix + plain[len(dir):]), r})
			case len(r.to) > len(own.to): // the captures chose its directory
				guards = append(guards, rs.withInheritedRules(r, s))
			}
		}
	}
	for _, path := range paths {
		// A route that responds itself or leads elsewhere must not hide the rules behind it.
		s.skip = func(r *route) bool {
			leadsElsewhere := r.template != nil || r.To != "" && r.to != r.prefix
			return r != path.via && (leadsElsewhere || r.isTerminal && r.Farm == "" && !deniesAccess(r))
		}
		found, err := rs.findRoute(nil, s, &path.Path)
		if err != nil {
			return nil, err
		}
		routing, access := found.split()
		if r := routing.terminal(); r == nil || r.Farm == "" || r.Farm == own.Farm {
			guards = append(guards, access)
		}
	}
	return guards, nil
}

// withInheritedRules returns r and the routes whose access rules it inherits for all its requests.
// A template cannot be reversed, so there is no request with which to test conditional routes.
func (rs *Routes) withInheritedRules(r *route, s routeSearch) matchedRoutes {
	if r.Inherit != InheritAccess {
		return matchedRoutes{r}
	}
	s.skip = func(o *route) bool { return o.when != nil || len(o.Files) > 0 }
	s.inheriting = true
	_, inherited := rs.find(nil, s, cmp.Or(r.prefix, "/"), 0).split()
	return append(matchedRoutes{r}, inherited...)
}
