package agent

import (
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/proxy"
)

// presentExplanation redacts e. If cfg includes files, it first adds the file and line of each
// route that e names.
func presentExplanation(cfg *config.Config, e Explanation) Explanation {
	var sources []proxy.Met
	for _, r := range cfg.Route {
		if r.Source == "" {
			continue
		}
		label := r.ProxyRoute().Label()
		source := proxy.Met{Key: "defined in", Value: r.Source, From: "route " + label}
		isOwn := func(m proxy.Met) bool {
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
