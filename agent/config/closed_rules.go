package config

import "slices"

// ClosedSettings returns the names of the access rules, of the route with the given index, that
// refuse every client because a file was missing, invalid or empty; see [Lenient]. It does not
// cover users, because the proxy rereads those files without a reload.
func (c *Config) ClosedSettings(route int) []string {
	return slices.DeleteFunc(slices.Clone(c.closedSettings[route]), func(setting string) bool {
		return setting == "client_cert" && c.hasClientCA() // Renewed has loaded it since
	})
}

func (c *Config) hasClientCA() bool {
	return slices.ContainsFunc(c.Listen, func(l Listen) bool { return l.ClientCAs != nil })
}

func (p *parser) closeRule(route int, setting string) {
	if p.cfg.closedSettings == nil {
		p.cfg.closedSettings = map[int][]string{}
	}
	p.cfg.closedSettings[route] = append(p.cfg.closedSettings[route], setting)
}

// closeClientCertRules closes every client_cert if no listener's client_ca is usable.
func (p *parser) closeClientCertRules() {
	lacksCA := func(l listener) bool { return l.section.Has("client_ca") && l.conf.ClientCAs == nil }
	if !slices.ContainsFunc(p.listeners, lacksCA) || p.cfg.hasClientCA() {
		return
	}
	for i, r := range p.cfg.Route {
		if r.ClientCert {
			p.closeRule(i, "client_cert")
		}
	}
}
