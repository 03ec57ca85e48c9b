package component

import (
	"slices"

	"backhand/agent/config"
)

// RouteFarms returns every farm that r names: in farm, to or split, and in forward_auth.
func RouteFarms(r *config.Route) []string {
	farms := r.Farms()
	if r.ForwardAuth != nil {
		farms = append(farms, r.ForwardAuth.Farm)
	}
	return farms
}

// AcceptsClients reports whether any listener of cfg serves clients.
func AcceptsClients(cfg *config.Config) bool {
	return slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool { return !l.NoClients })
}
