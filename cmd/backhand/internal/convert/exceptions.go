package convert

import (
	"cmp"
	"slices"

	"backhand/proxy"
	"backhand/proxy/route"
)

// declareExceptions adds inherit = false to the routes that serve some requests of another route
// without its rules in the source. They would otherwise inherit them, or 'backhand check' would warn.
func (c *converter) declareExceptions() error {
	routes := slices.DeleteFunc(slices.Clone(c.tables), func(t *table) bool { return t.sourceRule == nil })
	for i, t := range routes { // see hostDependentSettings
		c.parsed.Route[i].Users, c.parsed.Route[i].ClientCert = t.get("users"), t.get("client_cert") != ""
	}
	declare := func(open, guarded int) (isNew bool) {
		routes[open].set("inherit", "false", routes[guarded].sources...)
		isNew = !c.parsed.Route[open].NoInherit
		c.parsed.Route[open].NoInherit, c.hasExceptions = true, true
		return isNew
	}
	site, err := c.compileSite()
	if err != nil {
		return err
	}
	for heir, from := range site.Heirs() {
		declare(heir, from)
	}
	// The source responds before it applies further rules, and applies none of a destination.
	if slices.ContainsFunc(routes, canRefuse) {
		for i, t := range routes {
			isRewrite := t.get("to") != "" && !t.sourceRule.viaLocalServer
			responds := cmp.Or(t.get("answer"), t.get("redirect")) != "" && t.get("answer") < "400"
			if isRewrite || (responds && t.get("redirect") != `"https"`) {
				t.set("inherit", "false")
				c.parsed.Route[i].NoInherit, c.hasExceptions = true, true
			}
		}
	}
	for changed := true; changed; { // each audit reports only a few bypasses of a route
		site, err := c.compileSite()
		if err != nil {
			return err
		}
		bypasses := site.Bypasses()
		mustWarn := map[int]bool{-1: true}
		for _, b := range bypasses {
			mustWarn[b.By] = mustWarn[b.By] || !isAsInSource(b, routes)
		}
		changed = false
		for _, b := range bypasses {
			// A route without host is the source's default server, and check demands a decision.
			if !mustWarn[b.By] || (b.OtherName && b.By >= 0) {
				changed = declare(b.By, b.Route) || changed
			}
		}
		for _, b := range bypasses { // that decision also ends the route's other warnings
			if b.By >= 0 && c.parsed.Route[b.By].NoInherit && !b.OtherName && !isAsInSource(b, routes) {
				for _, d := range routes[b.Route].sources {
					d.addNote(Approximated, "its access rules do not apply to "+b.Example+
						": check that this request does not reach the same pages")
				}
			}
		}
	}
	return nil
}

// canRefuse reports whether a route has an access rule, or responds with an error.
func canRefuse(route *table) bool {
	has := func(key string) bool { return route.find(key) != nil }
	return route.get("answer") >= "400" || slices.ContainsFunc([]string{"allow", "deny", "users", "client_cert", authURLKey, "rate"}, has)
}

func (c *converter) compileSite() (*proxy.Settings, error) {
	site, err := c.parsed.Site()
	if err != nil {
		return nil, err
	}
	for at, t := range c.listeners {
		for i := range site.Listeners {
			l := &site.Listeners[i]
			l.TLS = l.TLS || (l.Port == at.Port() && t.usesTLS())
		}
	}
	return site, nil
}

// isAsInSource reports whether the source certainly has the bypass too. The local web server moves
// to a single port and no longer checks passwords or certificates, so a request for another host or
// port may reach a site that it used to protect.
func isAsInSource(b route.Bypass, routes []*table) bool {
	if b.By < 0 || b.Destination != "" {
		return false
	}
	movesToAgent := slices.Contains(b.Settings, "users") || slices.Contains(b.Settings, "client_cert")
	return !(b.Elsewhere && movesToAgent && routes[b.By].sourceRule.viaLocalServer)
}
