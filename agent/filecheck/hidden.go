package filecheck

import (
	"fmt"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/gossip/text/human"
)

// DescribeHiddenRoutes warns about the routes of cfg that take requests from narrower routes of
// old. That surprises, because the host is compared before the path. A new site with its own farm
// is meant to do so, and so is a route that responds itself.
func DescribeHiddenRoutes(old, cfg *config.Config) (warnings []string) {
	const maxWarnings = 8
	type place struct{ host, path string }
	list := func(c *config.Config) (hostless []config.Route, isServed map[place]bool) {
		isServed = map[place]bool{}
		for r := range config.FarmRoutes(c) {
			if len(r.Host) == 0 {
				hostless = append(hostless, r)
			}
			for _, host := range r.Host {
				isServed[place{host, r.Path}] = true
			}
		}
		return hostless, isServed
	}
	before, wasServed := list(old)
	after, isServed := list(cfg)
	// Those that are gone, or have got a host, are not hidden.
	before = slices.DeleteFunc(before, func(r config.Route) bool {
		return !slices.ContainsFunc(after, func(o config.Route) bool { return o.Path == r.Path })
	})
	oldFarms := map[string]string{}
	for _, s := range old.Sites {
		for _, name := range s.Names {
			if !s.IsPart {
				oldFarms[name] = s.Farm
			}
		}
	}
	for _, r := range cfg.Route {
		var hidden []string
		for _, host := range r.Host {
			if r.Farm == "" || r.IsConditional() || len(r.Files) > 0 || wasServed[place{host, r.Path}] {
				continue
			}
			keepsSite := oldFarms[host] != "" || slices.ContainsFunc(before, func(o config.Route) bool { return o.Farm == r.Farm })
			for _, o := range before {
				isBelow := o.Path != r.Path && strings.HasPrefix(o.Path, strings.TrimSuffix(r.Path, "/")+"/")
				label := o.Label()
				if keepsSite && isBelow && !isServed[place{host, o.Path}] && !slices.Contains(hidden, label) {
					hidden = append(hidden, label)
				}
			}
		}
		if len(hidden) > 0 && len(warnings) < maxWarnings {
			warnings = append(warnings, fmt.Sprintf("the new route %s hides the routes %s from its hosts, because those have "+
				"no host: give them the same host, or remove it from the new route", r.Label(), human.ListClauses(hidden)))
		}
	}
	return warnings
}
