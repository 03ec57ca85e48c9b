package config

import (
	"fmt"
	"slices"
	"strings"

	"backhand/proxy/route"
)

// CheckNames returns a *[document.Errors] if a host name that no route lists gets around an access
// rule, and the file does not say whether such a name is a public site. Checks and reloads refuse
// that file. An agent still starts with it and serves those names as before, because a reboot or an
// upgrade must not close a site.
func (c *Config) CheckNames() error { return c.Access.undecided.OrNil() }

// namePlaceholder stands in the advice for the names that a host_regex matches.
const namePlaceholder = "<each name>"

// reportOtherNames reports each route by which unlisted names get around rules, and returns the
// remaining bypasses. originFarm is the farm of the requests that match no route, or "".
func (p *parser) reportOtherNames(bypasses []route.Bypass, originFarm string) (rest []route.Bypass) {
	var first []route.Bypass // for each serving route
	names := map[int][]string{}
	for _, b := range bypasses {
		if !b.OtherName {
			rest = append(rest, b)
			continue
		}
		if names[b.By] == nil {
			first = append(first, b)
		}
		guarded := p.cfg.Route[b.Route]
		if len(guarded.Host) == 0 {
			guarded.Host = []string{namePlaceholder}
		}
		names[b.By] = append(names[b.By], guarded.Host...)
	}
	for _, b := range first {
		line := p.routeTables[b.Route].LineOf(b.Settings[0])
		by := "no route matches and the local origin serves it"
		if b.By >= 0 {
			by = "the route in " + p.Where(p.routeTables[b.By].Line(), line) + " has no host"
		}
		problem := describeBypass(b) + ", because " + by
		remedy := p.describeNameChoice(b, p.withoutServedNames(names[b.By]), originFarm)
		p.warnAccess(line, problem, remedy)
		p.cfg.Access.undecided = append(p.cfg.Access.undecided, p.At(line, "%s: %s", []any{problem, remedy}))
	}
	return rest
}

// withoutServedNames returns the distinct names that have no route of their own for all paths.
func (p *parser) withoutServedNames(names []string) []string {
	isServed := map[string]bool{}
	for _, r := range p.cfg.Route {
		if r.TakesAllPaths() && (r.Farm != "" || r.Responds()) {
			for _, host := range r.Host {
				isServed[host] = true
			}
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return isServed[name] })
}

// describeNameChoice gives the lines for both meanings of b's route without host, or of the local
// origin. names are the guarded ones that it serves.
func (p *parser) describeNameChoice(b route.Bypass, names []string, originFarm string) string {
	by := b.By
	const refusal = `a [[route]] with path = "/" and answer = 404`
	hosts := `host = ["` + strings.Join(names, `", "`) + `"]`
	var closed, open string
	switch {
	case by < 0 && len(names) == 0:
		closed = "add " + refusal
	case by < 0:
		closed = fmt.Sprintf("add a [[route]] with %s and farm = %q, and %s", hosts, originFarm, refusal)
	case len(names) == 0:
		closed = "remove that route"
	default:
		closed = "add " + hosts + " to that route"
	}
	if by >= 0 && len(names) > 0 && p.hasPathsForAnyHost(by) { // they would come after it
		closed += ", and to the other routes without host that have a farm, an answer or a redirect"
	}
	if by >= 0 && originFarm != "" && p.cfg.Route[by].TakesAllPaths() { // the origin would take its place
		closed += ", and add " + refusal
	}
	switch {
	case by < 0:
		open = `add a [[route]] with path = "/" and inherit = false`
	case b.ByInherits: // inherit = false would open a guarded page
		open = "list them in the host of that route too"
	default:
		open = "add inherit = false to that route, which drops all rules that it inherits"
	}
	return "if visitors use no other name, " + closed + "; if other names are a public site, " + open
}

// hasPathsForAnyHost reports whether a route other than the given one serves some paths of all hosts.
func (p *parser) hasPathsForAnyHost(except int) bool {
	for i, r := range p.cfg.Route {
		if i != except && len(r.Host) == 0 && !r.TakesAllPaths() && (r.Farm != "" || r.Responds()) {
			return true
		}
	}
	return false
}
