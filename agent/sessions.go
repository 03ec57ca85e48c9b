package agent

import (
	"fmt"

	"backhand/agent/config"
)

// sessionWarnings is about routes that are to lead clients back to their member, and never do.
func sessionWarnings(cfg *config.Config) (all []string) {
	for _, r := range cfg.Route {
		for _, step := range r.Chain.FindsNobody() {
			all = append(all, fmt.Sprintf("route %q: %q found no member in the cookies of 100 "+
				"requests, so sessions are not sticky: the application's cookie does not identify "+
				"a member. Add \"addSession\" at the end of the chain and use bySession without a "+
				"cookie name",
				proxyRoute(r).Label(), step))
		}
	}
	return all
}
