package splits

import (
	"fmt"
	"slices"

	"backhand/agent/internal/cluster"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/proxy"
)

// checkOtherSites rejects a command that would change another site whose route has the same name.
// shares is nil for a reset, and stored is the table's current value.
func checkOtherSites(route string, shares, stored proxy.Split, self node.ID, responses []splitResponse) error {
	var site proxy.Split // the split that the command is for, preferably this host's
	for _, r := range responses {
		file := r.Splits[route]
		if listsFarms(file, shares) && (r.node.ID == self || (site == nil && (shares != nil || file.Allows(stored)))) {
			site = file
		}
	}
	if site == nil {
		return nil
	}
	const remedy = "give the routes of different sites different names and reload, or use --force"
	for _, r := range responses {
		file := r.Splits[route]
		isAffected := file.Allows(stored) || file.Allows(shares) || (shares == nil && r.Applied[route] != nil)
		if isAffected && !isSameSite(site, file) {
			return fmt.Errorf("nothing was changed, because that would also change route %q on %s, "+
				"which has other farms (%s): %s", route, r.node.Name, human.ListClauses(file.Farms()), remedy)
		}
	}
	if stored == nil || slices.ContainsFunc(responses, func(r splitResponse) bool { return r.Splits[route].Allows(stored) }) {
		return nil
	}
	for _, r := range responses {
		if r.err != nil && cluster.MayBeLoadBalancer(r.node) {
			return fmt.Errorf("nothing was changed, because route %q has shares for other farms (%v), "+
				"and %s, which may use them, did not answer: %s", route, stored, r.node.Name, remedy)
		}
	}
	return nil
}
