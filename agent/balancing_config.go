package agent

import (
	"fmt"

	"backhand/agent/config"
)

// balancingConfig caches the part of the configuration that each snapshot has to process. A site
// with thousands of routes usually has few distinct pairs of farm and chain.
type balancingConfig struct{ full, reduced *config.Config }

// reduce returns a copy of cfg with one route for each pair of farm and chain.
func (b *balancingConfig) reduce(cfg *config.Config) *config.Config {
	if b.full == cfg {
		return b.reduced
	}
	b.full, b.reduced = cfg, new(*cfg)
	b.reduced.Route = nil
	seen := map[string]bool{}
	for r := range config.BalancedRoutes(cfg) {
		if key := fmt.Sprintf("%q %q", r.Farm, r.Chain.Text()); !seen[key] {
			seen[key] = true
			b.reduced.Route = append(b.reduced.Route, config.Route{Farm: r.Farm, Chain: r.Chain})
		}
	}
	return b.reduced
}
