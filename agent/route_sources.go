package agent

import (
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/agent/internal/report/redact"
	"backhand/proxy"
)

// presentExplanation redacts e. If cfg includes files, it first adds the file and line of each
// route that e names.
func presentExplanation(cfg *config.Config, e proxy.Explanation) proxy.Explanation {
	var sources []proxy.AppliedRule
	for _, r := range cfg.Route {
		if r.Source == "" {
			continue
		}
		label := r.Label()
		source := proxy.AppliedRule{Key: "defined in", Value: r.Source, From: "route " + label}
		isOwn := func(m proxy.AppliedRule) bool {
			return m.From == source.From || strings.HasPrefix(m.From, source.From+", for the ")
		}
		if label == e.Route {
			sources = slices.Insert(sources, 0, source)
		} else if label == e.FarmOf || slices.ContainsFunc(e.Rules, isOwn) {
			sources = append(sources, source)
		}
	}
	e.Rules = append(sources, e.Rules...)
	return redactExplanation(cfg, e)
}

// trimURLQuery removes the query, which may hold a token, from a fallback URL. The proxy uses that
// URL as the name of a member. Other names stay unchanged.
func trimURLQuery(name string) string {
	if before, _, ok := strings.Cut(name, "?"); ok && strings.Contains(before, "://") {
		return before
	}
	return name
}

// redactExplanation is like redact.Value, and also removes the queries of fallback URLs.
func redactExplanation(cfg *config.Config, e proxy.Explanation) proxy.Explanation {
	for _, f := range e.Forwards {
		if shown := trimURLQuery(f.To); shown != f.To {
			e = redact.Strings(e, strings.NewReplacer(f.To, shown).Replace)
		}
	}
	return redact.Value(cfg, e)
}
