package gossip

import "slices"

// mergeRouteDigests stores the route digests of a part, and drops them after a whole beat without
// any.
func (e *tableEntry) mergeRouteDigests(digests []byte, whole bool) {
	switch {
	case e.detail == nil:
	case len(digests) > 0:
		e.routesRound = e.round
		if !slices.Equal(e.detail.RouteDigests, digests) {
			e.detail.RouteDigests = slices.Clone(digests) // published nodes share the old slice
		}
	case whole && e.routesRound != e.round:
		e.detail.RouteDigests = nil
	}
}
