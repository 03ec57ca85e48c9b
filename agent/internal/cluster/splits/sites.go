package splits

import (
	"fmt"
	"slices"

	"backhand/agent/internal/cluster"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/proxy/route"
)

// checkOtherSites rejects a command that would change another site whose route has the same name.
// shares is nil for a reset, and stored is the table's current value.
func checkOtherSites(routeName string, shares, stored route.Split, self node.ID, responses []splitResponse) error {
	var site route.Split // the split that the command is for, preferably this host's
	for _, r := range responses {
		file := r.Splits[routeName]
		if listsFarms(file, shares) && (r.node.ID == self || (site == nil && (shares != nil || file.Allows(stored)))) {
			site = file
		}
	}
	if site == nil {
		return nil
	}
	const remedy = "give the routes of different sites different names and reload, or use --force"
	for _, r := range responses {
		file := r.Splits[routeName]
		isAffected := file.Allows(stored) || file.Allows(shares) || (shares == nil && r.Applied[routeName] != nil)
		if isAffected && !isSameSite(site, file) {
			return fmt.Errorf("nothing was changed, because that would also change route %q on %s, "+
				"which has other farms (%s): %s", routeName, r.node.Name, human.ListClauses(file.Farms()), remedy)
		}
	}
	if stored == nil || slices.ContainsFunc(responses, func(r splitResponse) bool { return r.Splits[routeName].Allows(stored) }) {
		return nil
	}
	for _, r := range responses {
		if r.err != nil && cluster.MayBeLoadBalancer(r.node) {
			return fmt.Errorf("nothing was changed, because route %q has shares for other farms (%v), "+
				"and %s, which may use them, did not answer: %s", routeName, stored, r.node.Name, remedy)
		}
	}
	return nil
}
