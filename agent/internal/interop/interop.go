// Package interop exchanges load information with other load balancers: [Heartbeat] with Apache's
// cluster modules, and [AgentCheck] with HAProxy.
package interop

import (
	"log/slog"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/gossip/admit"
	"backhand/gossip/node"
)

// Agent holds the parts of the agent that both components need.
type Agent struct {
	Config   func() *config.Config
	State    func() node.State
	Origin   func(farm string) *Origin // nil if this host does not serve the farm
	Announce bool                      // announce-only mode
	Log      *slog.Logger
}

// Origin is the local web server whose load is reported.
type Origin struct {
	Health  *healthcheck.Origin
	Meter   *admit.Meter
	Workers int // configured limit; 0 if unset

	IsDrained bool // by a deployment, which may apply only to this farm
}
