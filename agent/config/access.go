package config

import (
	"fmt"
	"slices"
	"strings"

	"backhand/gossip/text/document"
	"backhand/proxy"
	"backhand/proxy/route"
)

// Access is the result of analyzing the access rules of all routes together.
type Access struct {
	// Warnings are the lines of [Config.Warnings] about access rules that do not apply as written.
	Warnings []AccessWarning
	// Digests is the result of [proxy.Settings.AccessDigests], or nil if compare_access is false.
	Digests map[string]uint16

	undecided document.Errors // see [Config.CheckNames]
}

// accessKeys are the settings that restrict access.
var accessKeys = []string{"deny", "allow", "client_cert", "rate", "users", "forward_auth"}

// checkAccess analyzes the routes with the proxy's own router, so they must be free of errors.
func (p *parser) checkAccess() {
	if len(p.Errors()) > 0 {
		return
	}
	for i, r := range p.cfg.Route {
		if r.Farm == "" && r.Name == "" && r.Redirect == "" && r.Answer == 0 && r.Rules.IsZero() && r.Chain == nil {
			p.Errorf(p.routeTables[i].Line(), "this route has no farm and no rule: "+
				"add one, or set inherit = false to drop the access rules of the enclosing routes")
			return
		}
	}
	site, err := p.auditedSite()
	if err != nil {
		p.Errorf(1, "%v", err)
		return
	}
	if p.forUpgrade {
		p.adviseOnUpgrade(site)
	}
	p.warnRateOptions()
	for _, b := range p.reportOtherNames(site.Bypasses(), site.DefaultFarm()) {
		p.warnBypass(b)
	}
	for _, o := range site.Openings() {
		p.warnOpening(o)
	}
	hasClients := func(l proxy.Listener) bool { return !l.NoClients }
	onlyHops := len(site.Listeners) > 0 && !slices.ContainsFunc(site.Listeners, hasClients)
	identityConditions := site.IdentityConditions()
	for i := range p.cfg.Route {
		r, s := &p.cfg.Route[i], p.routeTables[i]
		if name := identityConditions[i]; name != "" {
			p.warnAccess(s.LineOf("when"), fmt.Sprintf("route.when reads the identity header %q, which is "+
				"always empty there, because routes are chosen before the user is known", name),
				"remove the condition, and let the authentication service or the application decide")
		}
		if r.Farm == "" && s.Has("chain") {
			r.InheritedFarms = site.Routes.Farms(i)
			if r.InheritedFarms == nil {
				p.Errorf(s.LineOf("chain"), "route.chain has no farm to choose from, because no "+
					`enclosing route names one: add farm = "NAME" to this route`)
			}
		}
		if onlyHops && (slices.ContainsFunc(accessKeys, s.Has) || r.Answer >= 400) {
			p.warnAccess(s.Line(), "this route never applies, because every listener has clients = false "+
				"and requests from other agents skip routes", "move it to the fronts")
		}
	}
	if !p.cfg.Proxy.NoCompareAccess {
		p.cfg.Access.Digests = site.AccessDigests()
	}
}

func describeBypass(b route.Bypass) string {
	settings := "route." + strings.Join(b.Settings, " and route.")
	switch {
	case b.Unproven:
		return settings + " may not apply to requests like " + b.Example
	case len(b.Settings) > 1:
		return settings + " do not apply to " + b.Example
	}
	return settings + " does not apply to " + b.Example
}

func (p *parser) warnBypass(b route.Bypass) {
	s, key := p.routeTables[b.Route], b.Settings[0]
	var cause, fix string
	if b.By < 0 {
		cause = "no route matches and the local origin serves it"
		fix = `add a route with a farm for each host that this agent serves, and a route with path = "/" ` +
			"and answer = 404 for all other requests"
		if b.Destination != "" {
			cause = "no route matches and the local origin serves " + b.Destination + ", which the rule protects"
		}
	} else {
		other := "the route in " + p.Where(p.routeTables[b.By].Line(), s.LineOf(key))
		switch {
		case b.OtherFarm:
			cause = other + " sends it to " + b.Destination + ", which may have the same pages"
			fix = "add a route with the same rule for that URL"
		case b.Destination != "":
			cause = other + " sends it to " + b.Destination + ", which the rule protects for another host or port"
			fix = "add a route with the same rule for that URL"
		case b.Elsewhere:
			cause = other + " serves the same farm for another host or port"
			fix = "extend the rule to that host and port"
		default:
			cause, fix = other+" matches first", "repeat the setting for the host and port of that route"
		}
		if b.ByInherits {
			fix += ", or, if this is intended, add a route for only that URL with inherit = false, which drops all rules that it inherits"
		} else {
			fix += ", or mark that route with inherit = false if this is intended"
		}
	}
	warn := p.warnWithRemedy
	if b.Inheritable {
		warn = p.warnAccess
	}
	warn(s.LineOf(key), describeBypass(b)+", because "+cause, fix)
}

func (p *parser) warnOpening(o route.Opening) {
	if o.FilesRegex != "" {
		line := p.routeTables[o.By].LineOf("files")
		fix := fmt.Sprintf("add path_regex = '%s' to this route", o.FilesRegex)
		if r := p.cfg.Route[o.By]; r.To != "" || r.PathRegex != "" { // path_regex would change to
			fix = fmt.Sprintf("add when = 'path matches `%s`' to this route", o.FilesRegex)
		}
		p.warnAccess(line, fmt.Sprintf("route.files matches any segment of a path, so it also exempts "+
			"%s from the access rules of the route in %s", o.Example, p.Where(p.routeTables[o.Route].Line(), line)), fix)
		return
	}
	line, name := p.routeTables[o.Route].LineOf("request_headers"), o.Header.Name
	cause, place := "no route matches and the local origin serves it", `a route with path = "/"`
	if o.By >= 0 {
		cause, place = "the route in "+p.Where(p.routeTables[o.By].Line(), line)+" serves it", "that route"
	}
	fix := fmt.Sprintf("add request_headers = { %q = %q } to %s", name, o.Header.Value, place)
	if !strings.HasSuffix(name, "*") {
		fix += fmt.Sprintf(`, or use the value "{header.%s}" there if this is intended`, name)
	}
	p.warnAccess(line, fmt.Sprintf("route.request_headers discards the client's %s, but it reaches "+
		"the same farm with %s, because %s", name, o.Example, cause), fix)
}

// AccessWarning is a warning about an access rule.
type AccessWarning struct {
	Text   string // the line in [Config.Warnings]
	Remedy string // the end of Text, which says how to fix the problem
}

func (p *parser) warnWithRemedy(line int, problem, remedy string) {
	p.Warnf(line, "%s: %s", problem, remedy)
}

// warnAccess adds a warning that a running agent also reports as a finding.
func (p *parser) warnAccess(line int, problem, remedy string) {
	p.warnWithRemedy(line, problem, remedy)
	text := p.At(line, "%s: %s", []any{problem, remedy}).String()
	p.cfg.Access.Warnings = append(p.cfg.Access.Warnings, AccessWarning{text, remedy})
}

// warnMisplacedSettings warns about a setting that was appended to a route or listener below a
// table such as [route.response_headers], where TOML makes it a header.
func (p *parser) warnMisplacedSettings() {
	owners := slices.Clone(p.routeTables)
	for _, l := range p.listeners {
		owners = append(owners, l.section)
	}
	for _, s := range owners {
		for _, name := range []string{"request_headers", "response_headers"} {
			if _, known := p.Asked[s.FullKey(name)]; !known || !s.Has(name) || s.Get(name) == nil {
				continue
			}
			if v := s.Get(name); v.Raw != nil || v.IsList {
				continue // reported as an error
			}
			table := s.Section(name)
			for _, key := range table.Keys() {
				_, isSetting := p.Asked[s.FullKey(key)]
				if (!isSetting && key != "include") || table.LineOf(key) == table.Line() {
					continue
				}
				warn := p.warnWithRemedy
				if slices.Contains(accessKeys, key) || key == "answer" {
					warn = p.warnAccess
				}
				place := "above " + p.Where(table.Line(), table.LineOf(key))
				if key == "include" {
					place = "to the top level, before any table,"
				}
				warn(table.LineOf(key),
					fmt.Sprintf("%s is sent as a header, because it is below [%s]", key, table.Name()),
					"move it "+place+" to make it a setting, or capitalize it if a header is meant")
			}
		}
	}
}
