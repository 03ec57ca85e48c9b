// Package interop has the parts of an agent that speak with programs that are no agents: [Heartbeat] with Apache's cluster
// modules, and [AgentCheck] with HAProxy.
package interop

import (
	"log/slog"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

// Agent is what both need of their agent.
type Agent struct {
	Config   func() *config.Config
	State    func() node.State
	Origin   func(farm string) *Origin // nil if this host does not serve it
	Announce bool                      // it sees no requests
	Log      *slog.Logger
}

// Origin is the web server of which they tell.
type Origin struct {
	Health  *sampler.Origin
	Meter   *node.Meter
	Workers int // as the file has it
}
