package config

import "iter"

// FarmRoutes returns each route once for each of its farms: its own, those of its split or, if it
// only sets a chain, those that it inherits.
func FarmRoutes(cfg *Config) iter.Seq[Route] {
	return func(yield func(Route) bool) {
		for _, r := range cfg.Route {
			for _, r.Farm = range append(r.Farms(), r.InheritedFarms...) {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// BalancedRoutes returns FarmRoutes, and then each route with forward_auth as a route to the farm
// of its service.
func BalancedRoutes(cfg *Config) iter.Seq[Route] {
	return func(yield func(Route) bool) {
		for r := range FarmRoutes(cfg) {
			if !yield(r) {
				return
			}
		}
		for _, r := range cfg.Route {
			if a := r.ForwardAuth; a != nil {
				r.Farm = a.Farm
				r.Split = nil
				r.Chain = a.Chain
				r.WhenEmpty = ""
				if !yield(r) {
					return
				}
			}
		}
	}
}

// ConfiguredFarms returns the distinct farm names in cfg, beginning with those of cfg.Farm.
func ConfiguredFarms(cfg *Config) (names []string) {
	seen := map[string]bool{}
	add := func(name string) {
		if !seen[name] {
			seen[name], names = true, append(names, name)
		}
	}
	for i := range cfg.Farm {
		add(cfg.Farm[i].Name)
	}
	for i := range cfg.Serve {
		add(cfg.Serve[i].Farm)
	}
	for r := range BalancedRoutes(cfg) {
		add(r.Farm)
	}
	return names
}
