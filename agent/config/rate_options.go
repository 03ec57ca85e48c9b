package config

import (
	"slices"
	"strings"

	"backhand/gossip/wire"
	"backhand/proxy"
	"backhand/proxy/route"
)

// readRateOptions reads the settings that modify route.rate.
func (p *parser) readRateOptions(s *section, r *route.Rules) {
	r.RateShared = s.Enum("rate_scope", "agent", "agent", "cluster") == "cluster"
	r.RateHeaders = s.Bool("rate_headers")
	r.RateBy, _ = s.String("rate_by", `"header:X-Api-Key"`)
	if err := proxy.CheckRateBy(r.RateBy); err != nil {
		p.Errorf(s.LineOf("rate_by"), "route.rate_by is %q: %v", r.RateBy, err)
	}
	for _, key := range []string{"rate_scope", "rate_by", "rate_headers"} {
		if s.Has(key) && !s.Has("rate") {
			p.Errorf(s.LineOf(key), `route.%s requires route.rate in the same route: add rate = "10/s"`, key)
		}
	}
}

// warnRateOptions warns about rate limits that would silently count per agent or by address.
func (p *parser) warnRateOptions() {
	var hasUsers bool
	var copied []string
	for _, r := range p.cfg.Route {
		if r.ForwardAuth != nil {
			copied = append(copied, r.ForwardAuth.CopyHeaders...)
		}
		hasUsers = hasUsers || r.Users != "" || len(copied) > 0
	}
	for i, r := range p.cfg.Route {
		s, g := p.routeTables[i], p.cfg.Gossip
		if r.RateShared && (g.KeyFile == "" || g.KeyMode != wire.Enforce) {
			p.Warnf(s.LineOf("rate_scope"), `route.rate_scope is "cluster", but without enforced keys each `+
				`agent counts separately: set gossip.keys with key_mode = "enforce"`)
		}
		source, name, _ := strings.Cut(strings.ToLower(r.RateBy), ":")
		isCopied := func(header string) bool { return strings.EqualFold(header, strings.TrimSpace(name)) }
		switch {
		case source == "user" && !hasUsers:
			p.Warnf(s.LineOf("rate_by"), `route.rate_by is "user", but no route identifies users, so requests `+
				"count by address: add users, or forward_auth with copy_headers")
		case source == "header" && !isCopied("authorization") && slices.ContainsFunc(copied, isCopied):
			p.Warnf(s.LineOf("rate_by"), "route.rate_by is %q, but forward_auth sets that header only later, "+
				`so requests count by address: use rate_by = "user"`, r.RateBy)
		}
	}
}
