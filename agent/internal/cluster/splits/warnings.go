package splits

import (
	"fmt"
	"slices"

	"backhand/agent/config"
	"backhand/agent/internal/cluster/replicated"
	"backhand/gossip/text/human"
	"backhand/proxy/route"
)

// State lets a command predict the effect of a reload on the overrides.
type State struct {
	Routes  []*trackedRoute `json:"routes"`
	Entries splitEntries    `json:"entries"`
}

// State returns a copy of the routes and their overrides.
func (s *Overrides) State() State {
	return State{s.copyRoutes(), s.entries()}
}

// Warnings describes the overrides that reloading cfg would end or apply to another route.
func (s State) Warnings(cfg *config.Config) []string {
	_, warnings := s.applyConfig(cfg)
	return warnings
}

// applyConfig returns the routes of cfg with their overrides, and warnings about the routes that
// lose an override or get another route's.
func (s State) applyConfig(cfg *config.Config) (routes []*trackedRoute, warnings []string) {
	routes = newTrackedRoutes(cfg)
	successors, predecessors := inheritOverrides(s.Routes, routes), map[*trackedRoute]*trackedRoute{}
	for _, r := range routes {
		r.resolve(s.Entries)
	}
	for _, old := range s.Routes {
		r, shares := successors[old], sharesIn(old.Applied)
		predecessors[r] = old
		sendsAllToFarm := func(r config.Route) bool {
			return r.Split == nil && shares[r.Farm] == 100 && r.Label() == old.Name
		}
		if shares != nil && (r == nil || !r.usesShares(shares)) && !slices.ContainsFunc(cfg.Route, sendsAllToFarm) {
			warnings = append(warnings, lostOverrideWarning(cfg, old.Name, old.Applied))
		}
	}
	owners := map[string]*trackedRoute{}
	for _, old := range s.Routes {
		for _, name := range append([]string{old.Name}, old.Former...) {
			owners[name] = old
		}
	}
	for _, r := range routes {
		old, shares := predecessors[r], sharesIn(r.Applied)
		reusesName := old == nil && owners[r.Name] != nil
		if shares != nil && (reusesName || (old != nil && old.Name != r.Name && !old.usesShares(shares))) {
			warnings = append(warnings, fmt.Sprintf("%s: route %s gets the shares %v, which were set "+
				"for another route with that name: give it a name of its own", cfg.Path, r.Name, shares))
		}
	}
	return routes, warnings
}

// usesShares reports whether the given shares are in effect, from an override or from the file.
func (r *trackedRoute) usesShares(shares route.Split) bool {
	current := sharesIn(r.Applied)
	if current == nil {
		current = r.File
	}
	return !slices.ContainsFunc(shares.Farms(), func(farm string) bool { return shares[farm] != current[farm] })
}

func lostOverrideWarning(cfg *config.Config, route string, e replicated.Record) string {
	return fmt.Sprintf("%s: route %s loses the shares %v, set by %q with backhand split: to keep them, "+
		"give the route name = %[2]q and keep their farms in its split; to drop them, run "+
		"backhand split %[5]s --reset", cfg.Path, route, sharesIn(e), e.By, human.ShellWord(route))
}
