package config

import (
	"maps"
	"slices"

	"backhand/proxy"
)

// ForUpgrade adds warnings and [Config.UpgradeNotes] about the defaults that have changed since the
// previous release, for a file that was written for it. Each warning names a line that both
// releases accept, and that keeps the old behavior.
func ForUpgrade() Option { return func(p *parser) { p.forUpgrade = true } }

// adviseOnUpgrade implements ForUpgrade.
func (p *parser) adviseOnUpgrade(site *proxy.Settings) {
	for _, l := range p.listeners {
		if l.conf.NoClients && !l.section.Has("clients") {
			p.Warnf(l.section.Line(), "in 2.0, this listener accepts only requests from other agents: add "+
				"clients = true if visitors, monitors or another proxy connect to it, and otherwise clients = false")
		}
	}
	p.warnNewlyGuardedRoutes(site)
	for i, r := range p.cfg.Route {
		if r.KeepCopies > 0 && r.Sitemap == "" {
			p.Warnf(p.routeTables[i].Line(), "in 2.0, only published pages get copies, which without a sitemap may "+
				`be only /: add its path, such as sitemap = "/sitemap.xml", or send Cache-Control: public`)
		}
	}
	if slices.ContainsFunc(p.cfg.Route, func(r Route) bool { return r.Farm != "" }) {
		p.cfg.UpgradeNotes = frontUpgradeNotes
	}
}

// frontUpgradeNotes describe the changes whose effect no file shows.
var frontUpgradeNotes = []string{
	"2.0 keeps a user with a session cookie such as PHPSESSID on one member, and waits up to 15 s for it: " +
		"if the hosts share their sessions, add sticky = false to the [[farm]] after the upgrade",
	"2.0 reads an upload of unknown length before it forwards it: if one can exceed 1 GiB, or is " +
		"answered while it lasts, add buffer = false to its route",
	"2.0 keeps using members if all their health checks get 404: if you close a site by removing " +
		`its health page, add when_empty = "503" to its route`,
	"2.0 opens /backhand/live and /backhand/ready to all: to hide them, set another status.path",
}

// warnNewlyGuardedRoutes warns about the routes that may get an access rule of another.
func (p *parser) warnNewlyGuardedRoutes(site *proxy.Settings) {
	sources := maps.Collect(site.Heirs()) // the indexes of those routes, by that of the heir
	refuses := func(s *section) bool {
		return slices.ContainsFunc(accessKeys, func(key string) bool { return key != "rate" && s.Has(key) })
	}
	anyGuard := slices.IndexFunc(p.routeTables, refuses)
	nameGuard := slices.IndexFunc(p.routeTables, func(s *section) bool { return refuses(s) && s.Has("host") })
	for i, r := range p.cfg.Route {
		s := p.routeTables[i]
		from, isHeir := sources[i]
		var requests string
		switch {
		case s.Has("inherit"):
			continue
		case isHeir:
			requests = "its requests must also pass"
		case refuses(s):
			continue
		case r.To != "" && anyGuard >= 0:
			from, requests = anyGuard, "the paths to which it leads keep their access rules, such as"
		case r.Farm != "" && len(r.Host) == 0 && nameGuard >= 0:
			from, requests = nameGuard, "its requests for an IP address may have to pass"
		default:
			continue
		}
		p.Warnf(s.Line(), "in 2.0, %s the access rules of the route in %s: add inherit = false to this "+
			"route if it is meant to be open, and otherwise inherit = true", requests, p.Where(p.routeTables[from].Line(), s.Line()))
	}
}
